// Adapts a wire subscription's prefetch to its worker, and returns messages that the worker will not start.
import type { PrefetchWorker } from '../../../core/client/permit-rationing.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import { groupIdsByTopic } from '../../../core/client/topic-parts.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { Clock } from '../../../ports/clock.js';
import type { PrefetchControl, TopicHold } from '../../../ports/prefetch-control.js';
import { PermitFlow } from '../../shared/subscriptions/permit-flow.js';
import { AdaptivePrefetch } from './dispatch/adaptive-prefetch.js';
import { SurplusPrefetchMonitor } from './surplus-prefetch-monitor.js';
import type { ConsumerSpec } from './subscribe-command.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

/** Unused permits above this multiple of `prefetch` are worth a new consumer. */
const MAX_UNUSED_PERMITS_PER_PREFETCH = 2;

export class FlowControl extends PermitFlow<TopicConsumer> implements PrefetchControl {
  readonly returnKeepsCountsAndOrder = false;
  readonly #spec: ConsumerSpec;
  readonly #consumers: TopicConsumers;
  readonly #queue: ReceiveQueue;
  readonly #adaptivePrefetch: AdaptivePrefetch | undefined;
  /** Acts as the worker until a runtime attaches. */
  readonly #surplusPrefetchMonitor: SurplusPrefetchMonitor | undefined;
  #consumedMessageCount = 0;

  constructor(spec: ConsumerSpec, consumers: TopicConsumers, queue: ReceiveQueue, clock: Clock) {
    super(spec.prefetch, consumers, queue, clock);
    this.#spec = spec;
    this.#consumers = consumers;
    this.#queue = queue;
    this.#adaptivePrefetch =
      spec.adaptivePrefetch === true && spec.prefetch > 0 ? new AdaptivePrefetch(clock) : undefined;
    if (spec.type !== 'shared' || spec.prefetch === 0) return;
    this.#surplusPrefetchMonitor = new SurplusPrefetchMonitor({
      prefetch: spec.prefetch,
      isPrefetchAdaptive: this.#adaptivePrefetch !== undefined,
      consumers,
      queue,
      clock,
      isPaused: () => this.isPaused,
      consumedCount: () => this.#consumedMessageCount,
      replaceConsumer: ({ topic }, isAllowed) => this.replaceConsumer(topic, isAllowed),
    });
    super.attach(this.#surplusPrefetchMonitor);
  }

  useMaxPrefetch(): void {
    this.#adaptivePrefetch?.useMaxPrefetch();
  }

  override onMessagesQueued(messages: readonly ReceivedMessage[]): void {
    if (this.#adaptivePrefetch !== undefined) {
      for (const { payload } of messages) this.#adaptivePrefetch.recordMessageSize(payload?.length ?? 0);
    }
    super.onMessagesQueued(messages);
  }

  override onMessageConsumed(topic: string): void {
    this.#consumedMessageCount++;
    super.onMessageConsumed(topic);
  }

  override close(): void {
    super.close();
    this.#surplusPrefetchMonitor?.close();
  }

  override attach(worker: PrefetchWorker): void {
    this.#surplusPrefetchMonitor?.close();
    super.attach(worker);
  }

  queuedMessages(): readonly ReceivedMessage[] {
    return this.#queue.filter(() => true);
  }

  overRequestedTopics(): readonly string[] {
    const limit = MAX_UNUSED_PERMITS_PER_PREFETCH * Math.max(1, this.#spec.prefetch);
    return this.#consumers.all().flatMap(({ topic, unusedPermits }) => (unusedPermits > limit ? [topic] : []));
  }

  returnEntriesToBroker(ids: readonly MessageId[]): void {
    for (const [consumer, entries] of groupIdsByTopic(ids, ({ topic }) => this.#consumers.get(topic))) {
      if (consumer?.canSettle !== true) continue; // The broker redelivers everything anyway.
      consumer.grantPermitsUpTo(0);
      consumer.redeliver(entries);
      this.grantPermits(consumer);
    }
  }

  async replaceConsumer(topic: string, isAllowed: () => boolean): Promise<boolean> {
    const consumer = this.#consumers.get(topic);
    if (consumer === undefined || !(await consumer.resubscribeWithNewConsumerId(isAllowed))) return false;
    this.grantPermits(consumer);
    return true;
  }

  holdTopic(topic: string): TopicHold | undefined {
    return this.#consumers.get(topic)?.hold();
  }

  closeConsumer(topic: string): void {
    void this.#consumers.get(topic)?.close();
    this.#queue.remove(({ id }) => id.topic === topic);
  }

  protected override get totalPrefetch(): number {
    const { prefetch } = this.#spec;
    return this.#adaptivePrefetch === undefined
      ? prefetch
      : Math.min(prefetch, this.#adaptivePrefetch.maxMessagesInMemory);
  }

  protected override adaptPrefetch(consumer: TopicConsumer): number {
    return this.#adaptivePrefetch?.recordConsumed(consumer, this.#consumers.size) ?? 0;
  }
}
