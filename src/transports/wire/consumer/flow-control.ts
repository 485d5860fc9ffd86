// Decides how many messages each topic of a subscription may request.
//
// An idle subscription needs a permit on every partition, and permits cannot be revoked, so more than `prefetch` messages
// can arrive. On Shared, a surplus that is not being consumed goes back to the broker for other workers. Those topics
// then wait without permits, and take turns as the queue empties.
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import { AdaptivePrefetch } from './adaptive-prefetch.js';
import type { ConsumerSpec } from './subscribe-command.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

const SURPLUS_CHECK_INTERVAL_MS = 1_000;
/** Messages that will be taken within this many intervals are not worth returning. */
const INTERVALS_TO_KEEP = 5;

export class FlowControl {
  readonly #spec: ConsumerSpec;
  readonly #consumers: TopicConsumers;
  readonly #queue: ReceiveQueue;
  readonly #clock: Clock;
  readonly #adaptive: AdaptivePrefetch | undefined;
  /** Topics that get no permits until their turn, longest waiting first. */
  readonly #waiting = new Set<TopicConsumer>();
  #surplusCheck: Timer | undefined;
  #takenSinceCheck = 0;
  #paused = false;

  constructor(spec: ConsumerSpec, consumers: TopicConsumers, queue: ReceiveQueue, clock: Clock) {
    this.#spec = spec;
    this.#consumers = consumers;
    this.#queue = queue;
    this.#clock = clock;
    this.#adaptive = spec.adaptivePrefetch === true && spec.prefetch > 0 ? new AdaptivePrefetch(clock) : undefined;
  }

  setPaused(paused: boolean): void {
    this.#paused = paused;
    this.grantAll();
  }

  readAhead(): void {
    this.#adaptive?.readAhead();
  }

  grant(consumer: TopicConsumer): void {
    consumer.grantUpTo(this.#share);
  }

  grantAll(): void {
    this.#waiting.clear();
    for (const consumer of this.#consumers.values()) this.grant(consumer);
  }

  /** Call when a `receive` starts to wait. */
  starved(): void {
    // Otherwise every topic has permits already, and there may be thousands of topics.
    if (this.#spec.prefetch === 0 || this.#waiting.size > 0) this.grantAll();
  }

  /** Call after messages have entered the queue. */
  arrived(messages: readonly ReceivedMessage[]): void {
    if (this.#adaptive !== undefined) for (const { payload } of messages) this.#adaptive.arrived(payload?.length ?? 0);
    if (this.#surplusCheck === undefined) this.#watchSurplus();
  }

  /** Call after the application has taken a message of `consumer`. */
  taken(consumer: TopicConsumer): void {
    this.#takenSinceCheck += 1;
    if (this.#paused) return;
    const adapted = this.#adaptive?.taken(consumer, this.#consumers.size) ?? 0;
    if (this.#waiting.size === 0) return consumer.grantUpTo(Math.max(this.#share, adapted));
    this.#wait(consumer);
    const [next = consumer] = this.#waiting;
    if (this.#queue.length >= this.#spec.prefetch) return;
    this.#waiting.delete(next);
    this.grant(next);
  }

  /** Call after emptying the queue. */
  close(): void {
    this.#surplusCheck?.cancel();
  }

  /** Each topic's part of `prefetch`, at least 1. With `prefetch` 0, a topic gets one permit while a `receive` waits. */
  get #share(): number {
    const { prefetch } = this.#spec;
    if (this.#paused) return 0;
    if (prefetch === 0) return this.#queue.hasWaiter ? 1 : 0;
    return Math.max(1, Math.floor(prefetch / Math.max(1, this.#consumers.size)));
  }

  #wait(consumer: TopicConsumer): void {
    consumer.grantUpTo(0);
    this.#waiting.add(consumer);
  }

  #watchSurplus(): void {
    const { type, prefetch } = this.#spec;
    if (type !== 'shared' || prefetch === 0 || this.#queue.length <= prefetch) return;
    if (this.#adaptive === undefined && this.#consumers.size === 1) return;
    this.#takenSinceCheck = 0;
    this.#surplusCheck = this.#clock.setTimer(SURPLUS_CHECK_INTERVAL_MS, () => void this.#returnSurplus());
  }

  async #returnSurplus(): Promise<void> {
    for (const consumer of this.#consumers.all()) {
      const keep = this.#paused ? 0 : Math.max(this.#spec.prefetch, this.#takenSinceCheck * INTERVALS_TO_KEEP);
      if (consumer.queued === 0 || this.#queue.length - consumer.queued < keep) continue;
      if (!(await consumer.returnQueued())) continue;
      this.#wait(consumer);
      if (this.#queue.length === 0) this.grantAll();
    }
    this.#surplusCheck = undefined;
    this.#watchSurplus();
  }
}
