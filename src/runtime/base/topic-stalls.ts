// Reports one stall per topic, however many messages wait for that topic.
import { OperationStallTracker, type RuntimeStall, type StallReporter } from '../../ports/operation-stall-tracker.js';

/** Why a message cannot proceed. */
export interface StallCause {
  readonly error: Error;
  /** The topic that does not accept the message. Omitted for other broker calls, such as an acknowledgement. */
  readonly topic?: string | undefined;
}

/** The affected handler. Empty if the stall concerns the whole runtime. */
type StallScope = Pick<RuntimeStall, 'handler' | 'subscription'>;

interface TopicStall {
  readonly topic: string | undefined;
  readonly tracker: OperationStallTracker;
  waiterCount: number;
}

export class TopicStalls<Waiter> {
  readonly #reporter: StallReporter;
  readonly #affectedHandler: StallScope;
  readonly #stallByTopic: Map<string | undefined, TopicStall> = new Map();
  readonly #stallByWaiter: Map<Waiter, TopicStall> = new Map();

  constructor(reporter: StallReporter, affectedHandler: StallScope = {}) {
    this.#reporter = reporter;
    this.#affectedHandler = affectedHandler;
  }

  get isEmpty(): boolean {
    return this.#stallByWaiter.size === 0;
  }

  addWaiter(waiter: Waiter, { topic, error }: StallCause): void {
    const group = this.#stallByTopic.get(topic) ?? this.#addTopicStall(topic);
    group.tracker.set(error);
    if (this.#stallByWaiter.get(waiter) === group) return;
    this.removeWaiter(waiter);
    this.#stallByWaiter.set(waiter, group);
    group.waiterCount += 1;
  }

  /** The stall of a topic ends with its last waiter. */
  removeWaiter(waiter: Waiter): void {
    const group = this.#stallByWaiter.get(waiter);
    if (group === undefined) return;
    this.#stallByWaiter.delete(waiter);
    group.waiterCount -= 1;
    if (group.waiterCount > 0) return;
    this.#stallByTopic.delete(group.topic);
    group.tracker.clear();
  }

  /** Deletes every waiter that does not match. */
  keepWaitersWhere(stillWaits: (waiter: Waiter) => boolean): void {
    for (const waiter of this.#stallByWaiter.keys()) if (!stillWaits(waiter)) this.removeWaiter(waiter);
  }

  #addTopicStall(topic: string | undefined): TopicStall {
    const kind = topic === undefined ? 'connection' : 'publish';
    const slot = new OperationStallTracker(this.#reporter, { kind, topic, ...this.#affectedHandler });
    const group: TopicStall = { topic, tracker: slot, waiterCount: 0 };
    this.#stallByTopic.set(topic, group);
    return group;
  }
}
