// Grants permits only for free handler slots while a worker is slow, so that it prefetches nothing. A topic whose
// message is taken gets no new permit until a `receive` has to wait. The topics then take turns.

/** The worker that receives from a subscription. */
export interface PrefetchWorker {
  /** How many more messages the worker can start now. Undefined while it is fast enough to prefetch. */
  freeSlots(): number | undefined;
  /** Called after messages have entered the receive queue. */
  messagesQueued(): void;
}

export interface PermitRationingOptions<Topic> {
  readonly clock: { setTimer(delayMs: number, run: () => void): { cancel(): void } };
  /** Whether a `receive` is waiting and the subscription is not paused. */
  readonly isStarved: () => boolean;
  readonly topicCount: () => number;
  /** Grants the topic its part of `prefetch`, but at most `limit`. */
  readonly grant: (topic: Topic, limit: number) => void;
}

/** How long the topics whose turn it is have to deliver. They may be empty, so all others then get a permit too. */
const TOPIC_TURN_MS = 50;

export class PermitRationing<Topic> {
  worker: PrefetchWorker | undefined;
  readonly #options: PermitRationingOptions<Topic>;
  /** Topics that wait for permits, longest waiting first. */
  readonly #topicsAwaitingPermits = new Set<Topic>();
  #turnTimer: { cancel(): void } | undefined;

  constructor(options: PermitRationingOptions<Topic>) {
    this.#options = options;
  }

  /** Call before granting permits. @returns true if the topic must wait for its turn instead. */
  shouldWithholdPermits(topic: Topic): boolean {
    if (this.worker?.freeSlots() !== undefined) {
      this.#topicsAwaitingPermits.add(topic);
      return true;
    }
    if (this.#topicsAwaitingPermits.size > 0) this.#grant(Infinity, Infinity);
    return false;
  }

  /** Call when a `receive` starts to wait, and after `shouldWithholdPermits` if one may be waiting already. */
  grantIfStarved(): void {
    const { clock, isStarved, topicCount } = this.#options;
    if (this.#topicsAwaitingPermits.size === 0 || !isStarved()) return;
    const slots = this.worker?.freeSlots() ?? Infinity;
    if (slots === 0) return;
    this.#grant(slots, Math.max(1, Math.floor(slots / topicCount())));
    this.#turnTimer?.cancel();
    if (this.#topicsAwaitingPermits.size > 0)
      this.#turnTimer = clock.setTimer(TOPIC_TURN_MS, () => isStarved() && this.#grant(Infinity, 1));
  }

  close(): void {
    this.#turnTimer?.cancel();
    this.#topicsAwaitingPermits.clear();
  }

  #grant(topics: number, limit: number): void {
    for (const topic of [...this.#topicsAwaitingPermits].slice(0, topics)) {
      this.#topicsAwaitingPermits.delete(topic);
      this.#options.grant(topic, limit);
    }
  }
}
