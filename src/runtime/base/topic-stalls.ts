// Reports one stall per topic, however many messages wait for that topic.
import { StallSlot, type RuntimeStall, type StallReporter } from '../../ports/stall-slot.js';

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
  readonly slot: StallSlot;
  waiterCount: number;
}

export class TopicStalls<Waiter> {
  readonly #reporter: StallReporter;
  readonly #scope: StallScope;
  readonly #byTopic: Map<string | undefined, TopicStall> = new Map();
  readonly #byWaiter: Map<Waiter, TopicStall> = new Map();

  constructor(reporter: StallReporter, scope: StallScope = {}) {
    this.#reporter = reporter;
    this.#scope = scope;
  }

  get isEmpty(): boolean {
    return this.#byWaiter.size === 0;
  }

  set(waiter: Waiter, { topic, error }: StallCause): void {
    const group = this.#byTopic.get(topic) ?? this.#addTopicStall(topic);
    group.slot.set(error);
    if (this.#byWaiter.get(waiter) === group) return;
    this.delete(waiter);
    this.#byWaiter.set(waiter, group);
    group.waiterCount += 1;
  }

  /** The stall of a topic ends with its last waiter. */
  delete(waiter: Waiter): void {
    const group = this.#byWaiter.get(waiter);
    if (group === undefined) return;
    this.#byWaiter.delete(waiter);
    group.waiterCount -= 1;
    if (group.waiterCount > 0) return;
    this.#byTopic.delete(group.topic);
    group.slot.clear();
  }

  /** Deletes every waiter that does not match. */
  retain(stillWaits: (waiter: Waiter) => boolean): void {
    for (const waiter of this.#byWaiter.keys()) if (!stillWaits(waiter)) this.delete(waiter);
  }

  #addTopicStall(topic: string | undefined): TopicStall {
    const kind = topic === undefined ? 'connection' : 'publish';
    const slot = new StallSlot(this.#reporter, { kind, topic, ...this.#scope });
    const group: TopicStall = { topic, slot, waiterCount: 0 };
    this.#byTopic.set(topic, group);
    return group;
  }
}
