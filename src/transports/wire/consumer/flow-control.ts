// Decides how many messages each topic of a subscription may request, and returns messages that a worker will not start.
// An idle subscription needs a permit on every partition, so more than `prefetch` messages can arrive.
import { PermitRationing, type PrefetchWorker } from '../../../core/client/permit-rationing.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import { groupedByPart } from '../../../core/client/topic-parts.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { Clock } from '../../../ports/clock.js';
import type { PrefetchControl } from '../../../ports/prefetch-control.js';
import { AdaptivePrefetch } from './adaptive-prefetch.js';
import { StandaloneSurplus } from './standalone-surplus.js';
import type { ConsumerSpec } from './subscribe-command.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

/** Unused permits above this multiple of `prefetch` are worth a new consumer. */
const OVER_REQUESTED_FACTOR = 2;

export class FlowControl implements PrefetchControl {
  readonly returnsTransparently = false;
  readonly #spec: ConsumerSpec;
  readonly #consumers: TopicConsumers;
  readonly #queue: ReceiveQueue;
  readonly #adaptive: AdaptivePrefetch | undefined;
  readonly #rationing: PermitRationing<TopicConsumer>;
  /** Acts as the worker until a runtime attaches. */
  readonly #standalone: StandaloneSurplus | undefined;
  #takenCount = 0;
  #paused = false;

  constructor(spec: ConsumerSpec, consumers: TopicConsumers, queue: ReceiveQueue, clock: Clock) {
    this.#spec = spec;
    this.#consumers = consumers;
    this.#queue = queue;
    this.#adaptive = spec.adaptivePrefetch === true && spec.prefetch > 0 ? new AdaptivePrefetch(clock) : undefined;
    this.#rationing = new PermitRationing({
      clock,
      isStarved: () => queue.hasWaiter && !this.#paused,
      topicCount: () => consumers.size,
      grant: (consumer, limit) => consumer.grantUpTo(Math.min(limit, this.#prefetchPerTopic)),
    });
    if (spec.type !== 'shared' || spec.prefetch === 0) return;
    this.#rationing.worker = this.#standalone = new StandaloneSurplus({
      prefetch: spec.prefetch,
      isAdaptive: this.#adaptive !== undefined,
      consumers,
      queue,
      clock,
      isPaused: () => this.#paused,
      takenCount: () => this.#takenCount,
      replace: ({ topic }, isAllowed) => this.replaceConsumer(topic, isAllowed),
    });
  }

  setPaused(paused: boolean): void {
    this.#paused = paused;
    this.grantAll();
  }

  readAhead(): void {
    this.#adaptive?.readAhead();
  }

  grant(consumer: TopicConsumer): void {
    this.#grantOrWithhold(consumer);
    this.#rationing.grantIfStarved();
  }

  grantAll(): void {
    for (const consumer of this.#consumers.values()) this.#grantOrWithhold(consumer);
    this.#rationing.grantIfStarved();
  }

  /** Call when a `receive` starts to wait. */
  starved(): void {
    // Otherwise most topics have permits already, and there may be thousands of topics.
    if (this.#spec.prefetch === 0) this.grantAll();
    else this.#rationing.grantIfStarved();
  }

  /** Call after messages have entered the queue. */
  arrived(messages: readonly ReceivedMessage[]): void {
    if (this.#adaptive !== undefined) for (const { payload } of messages) this.#adaptive.arrived(payload?.length ?? 0);
    this.#rationing.worker?.messagesQueued();
  }

  /** Call after the application has taken a message of `consumer`. */
  taken(consumer: TopicConsumer): void {
    this.#takenCount++;
    if (!this.#paused) this.#grantOrWithhold(consumer, this.#adaptive?.taken(consumer, this.#consumers.size));
  }

  close(): void {
    this.#rationing.close();
    this.#standalone?.close();
  }

  attach(worker: PrefetchWorker): void {
    this.#standalone?.close();
    this.#rationing.worker = worker;
  }

  queued(): readonly ReceivedMessage[] {
    return this.#queue.filter(() => true);
  }

  overRequestedTopics(): readonly string[] {
    const limit = OVER_REQUESTED_FACTOR * Math.max(1, this.#spec.prefetch);
    return this.#consumers.all().flatMap(({ topic, unusedPermits }) => (unusedPermits > limit ? [topic] : []));
  }

  returnEntries(ids: readonly MessageId[]): void {
    for (const [consumer, entries] of groupedByPart(ids, ({ topic }) => this.#consumers.get(topic))) {
      if (consumer?.canSettle !== true) continue; // The broker redelivers everything anyway.
      consumer.grantUpTo(0);
      consumer.redeliver(entries);
      this.grant(consumer);
    }
  }

  async replaceConsumer(topic: string, isAllowed: () => boolean): Promise<boolean> {
    const consumer = this.#consumers.get(topic);
    if (consumer === undefined || !(await consumer.replace(isAllowed))) return false;
    this.grant(consumer);
    return true;
  }

  closeConsumer(topic: string): void {
    void this.#consumers.get(topic)?.close();
    this.#queue.remove(({ id }) => id.topic === topic);
  }

  #grantOrWithhold(consumer: TopicConsumer, adapted = 0): void {
    if (consumer.isWithheld) return;
    consumer.grantUpTo(this.#rationing.withholds(consumer) ? 0 : Math.max(this.#prefetchPerTopic, adapted));
  }

  /** Each topic's part of `prefetch`, at least 1. With `prefetch` 0, a topic gets one permit while a `receive` waits. */
  get #prefetchPerTopic(): number {
    const { prefetch } = this.#spec;
    if (this.#paused) return 0;
    if (prefetch === 0) return this.#queue.hasWaiter ? 1 : 0;
    const total = this.#adaptive === undefined ? prefetch : Math.min(prefetch, this.#adaptive.memoryLimit);
    return Math.max(1, Math.floor(total / Math.max(1, this.#consumers.size)));
  }
}
