// Divides a subscription's prefetch among its topics, for the transports that grant permits themselves. An idle
// subscription needs a permit on every partition, so more than `prefetch` messages can arrive.
import { PermitRationing, type PrefetchWorker } from '../../../core/client/permit-rationing.js';
import type { ReceiveQueue } from '../../../core/client/receive-queue.js';
import type { PerTopicMap } from '../../../core/client/topic-parts.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { Clock } from '../../../ports/clock.js';
import type { ChannelFlow } from './topic-channel.js';

export interface PermitChannel {
  /** Whether older segments must be drained before this one may request messages. */
  readonly isWaitingForOlderSegments?: boolean;
  /** Grants permits so that `target` messages are queued or in flight. */
  grantPermitsUpTo(target: number): void;
  /** Records messages that left the receive queue, whether delivered or dropped. */
  recordDequeued(messages: number): void;
}

export class PermitFlow<Channel extends PermitChannel> implements ChannelFlow {
  readonly #prefetch: number;
  readonly #channels: PerTopicMap<Channel>;
  readonly #queue: ReceiveQueue;
  readonly #rationing: PermitRationing<Channel>;
  #isPaused = false;

  constructor(prefetch: number, channels: PerTopicMap<Channel>, queue: ReceiveQueue, clock: Clock) {
    this.#prefetch = prefetch;
    this.#channels = channels;
    this.#queue = queue;
    this.#rationing = new PermitRationing({
      clock,
      isReceiveWaiting: () => queue.hasWaiter && !this.#isPaused,
      topicCount: () => channels.size,
      grantPermits: (channel, limit) => channel.grantPermitsUpTo(Math.min(limit, this.#prefetchPerTopic)),
    });
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  setPaused(paused: boolean): void {
    this.#isPaused = paused;
    this.grantPermitsToAll();
  }

  /** Lets `worker` ration the permits while it is slow. */
  attach(worker: PrefetchWorker): void {
    this.#rationing.worker = worker;
  }

  grantPermits(channel: Channel): void {
    this.#updatePermits(channel);
    this.#rationing.grantIfReceiveWaiting();
  }

  grantPermitsToAll(): void {
    for (const channel of this.#channels.values()) this.#updatePermits(channel);
    this.#rationing.grantIfReceiveWaiting();
  }

  onReceiveWaiting(): void {
    // Otherwise most topics have permits already, and there may be thousands of topics.
    if (this.#prefetch === 0) this.grantPermitsToAll();
    else this.#rationing.grantIfReceiveWaiting();
  }

  onMessagesQueued(_messages: readonly ReceivedMessage[]): void {
    this.#rationing.worker?.onMessagesQueued();
  }

  onMessageConsumed(topic: string): void {
    const channel = this.#channels.get(topic);
    if (channel === undefined) return;
    channel.recordDequeued(1);
    if (!this.#isPaused) this.#updatePermits(channel, this.adaptPrefetch(channel));
  }

  onMessagesDropped(topic: string, count: number): void {
    this.#channels.get(topic)?.recordDequeued(count);
  }

  close(): void {
    this.#rationing.close();
  }

  /** The number of messages to divide among the topics. */
  protected get totalPrefetch(): number {
    return this.#prefetch;
  }

  /** Called for each message that is taken. Returns a prefetch for its topic, which applies if it exceeds the topic's part. */
  protected adaptPrefetch(_channel: Channel): number {
    return 0;
  }

  #updatePermits(channel: Channel, adapted = 0): void {
    if (channel.isWaitingForOlderSegments === true) return;
    channel.grantPermitsUpTo(
      this.#rationing.shouldWithholdPermits(channel) ? 0 : Math.max(this.#prefetchPerTopic, adapted),
    );
  }

  /** Each topic's part of `prefetch`, at least 1. With `prefetch` 0, a topic gets one permit while a `receive` waits. */
  get #prefetchPerTopic(): number {
    if (this.#isPaused) return 0;
    if (this.#prefetch === 0) return this.#queue.hasWaiter ? 1 : 0;
    return Math.max(1, Math.floor(this.totalPrefetch / Math.max(1, this.#channels.size)));
  }
}
