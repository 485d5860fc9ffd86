// Grants permits only for free handler slots while a worker is slow, so that it prefetches nothing. A topic whose
// message is taken gets no new permit until a `receive` has to wait. The topics then take turns.
import { Alarm, type Timers } from '../base/async/timers.js';

/** The worker that receives from a subscription. */
export interface PrefetchWorker {
  /** How many more messages the worker can start now. Undefined while it is fast enough to prefetch. */
  freeHandlerSlotCount(): number | undefined;
  /** Called after messages have entered the receive queue. */
  onMessagesQueued(): void;
}

export interface PermitRationingOptions<Topic> {
  readonly clock: Timers;
  /** Whether a `receive` is waiting and the subscription is not paused. */
  readonly isReceiveWaiting: () => boolean;
  readonly topicCount: () => number;
  /** Grants the topic its part of `prefetch`, but at most `limit`. */
  readonly grantPermits: (topic: Topic, limit: number) => void;
}

/** How long the topics whose turn it is have to deliver. They may be empty, so all others then get a permit too. */
const GRANT_ALL_TOPICS_DELAY_MS = 50;

export class PermitRationing<Topic> {
  worker: PrefetchWorker | undefined;
  readonly #options: PermitRationingOptions<Topic>;
  /** Topics that wait for permits, longest waiting first. */
  readonly #topicsAwaitingPermits = new Set<Topic>();
  readonly #grantAllTopicsAlarm: Alarm;

  constructor(options: PermitRationingOptions<Topic>) {
    this.#options = options;
    this.#grantAllTopicsAlarm = new Alarm(options.clock, () => {
      if (options.isReceiveWaiting()) this.#grantToWaitingTopics(Infinity, 1);
    });
  }

  /** Call before granting permits. @returns true if the topic must wait for its turn instead. */
  shouldWithholdPermits(topic: Topic): boolean {
    if (this.worker?.freeHandlerSlotCount() !== undefined) {
      this.#topicsAwaitingPermits.add(topic);
      return true;
    }
    if (this.#topicsAwaitingPermits.size > 0) this.#grantToWaitingTopics(Infinity, Infinity);
    return false;
  }

  /** Call when a `receive` starts to wait, and after `shouldWithholdPermits` if one may be waiting already. */
  grantIfReceiveWaiting(): void {
    const { isReceiveWaiting, topicCount } = this.#options;
    if (this.#topicsAwaitingPermits.size === 0 || !isReceiveWaiting()) return;
    const slots = this.worker?.freeHandlerSlotCount() ?? Infinity;
    if (slots === 0) return;
    this.#grantToWaitingTopics(slots, Math.max(1, Math.floor(slots / topicCount())));
    if (this.#topicsAwaitingPermits.size > 0) this.#grantAllTopicsAlarm.set(GRANT_ALL_TOPICS_DELAY_MS);
    else this.#grantAllTopicsAlarm.cancel();
  }

  close(): void {
    this.#grantAllTopicsAlarm.cancel();
    this.#topicsAwaitingPermits.clear();
  }

  #grantToWaitingTopics(topics: number, limit: number): void {
    for (const topic of [...this.#topicsAwaitingPermits].slice(0, topics)) {
      this.#topicsAwaitingPermits.delete(topic);
      this.#options.grantPermits(topic, limit);
    }
  }
}
