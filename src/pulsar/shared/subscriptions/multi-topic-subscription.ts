// Implements the Subscription port for every transport: one receive queue, and one channel per topic or partition.
// A transport's subclass opens the channels and supplies their flow control.
import { isPromise } from '../../../core/base/async/is-promise.js';
import { TransportError, toError } from '../../../core/base/errors.js';
import { ReceiveQueue, invalidAbortSignalError } from '../../../core/client/receive-queue.js';
import { StateListener } from '../../../core/client/state-listener.js';
import {
  findByMessageTopic,
  foreignMessageIdError,
  groupIdsByTopic,
  isMessageIdTarget,
  type PerTopicMap,
  type SeekTarget,
} from '../../../core/client/topic-parts.js';
import { checkMessageIdList, type MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { supportsIndividualRedelivery, type SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { isNonPersistentTopic } from '../../../core/message/topic-name.js';
import type { Subscription, SubscriptionState } from '../../../ports/transport.js';
import type { ChannelFlow, ChannelOwner, TopicChannel } from './topic-channel.js';

export type SubscriptionBasics = Pick<SubscriptionSpec, 'subscription' | 'type' | 'prefetch'>;

/** Observes messages as they enter and leave the receive queue. */
export interface ReceiveQueueObserver {
  /** Called with an entry's unacknowledged messages before any of them is delivered. */
  arrived(messages: readonly ReceivedMessage[]): void;
  /** Called with messages removed from the queue undelivered. The broker will redeliver them. */
  dropped(messages: readonly ReceivedMessage[]): void;
}

export abstract class MultiTopicSubscription<Channel extends TopicChannel = TopicChannel> implements Subscription {
  protected readonly queue = new ReceiveQueue();
  protected queueObserver: ReceiveQueueObserver | undefined;
  protected readonly channelOwner: ChannelOwner = {
    onMessages: (messages) => this.#onMessages(messages),
    dropQueued: (topic, drop) => void this.#dropQueued(topic, drop),
    onStateChanged: (state) => this.onStateChanged(state),
  };
  readonly #spec: SubscriptionBasics;
  readonly #stateListener = new StateListener<SubscriptionState>();
  #isClosed = false;
  #closing = Promise.resolve();

  protected constructor(spec: SubscriptionBasics) {
    this.#spec = spec;
  }

  /** By the full name of the topic or partition. */
  protected abstract get channels(): PerTopicMap<Channel>;
  protected abstract get flow(): ChannelFlow;
  /** Closes the channels and whatever else the subclass has opened. Called once. */
  protected abstract release(): Promise<void> | void;

  receive(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    const problem = invalidAbortSignalError(signal);
    if (problem !== undefined) return Promise.reject(problem);
    if (this.#isClosed || signal.aborted) return Promise.resolve(undefined);
    const message = this.takePrefetched();
    return message === undefined ? this.#receiveNext(signal) : Promise.resolve(message);
  }

  /** Like `receive`, but returns undefined instead of waiting. @internal */
  takePrefetched(): ReceivedMessage | undefined {
    const message = this.queue.take();
    if (message !== undefined) this.flow.onMessageConsumed?.(message.id.topic);
    return message;
  }

  // Not async, so that a channel can give the same promise to many calls.
  acknowledge(ids: readonly MessageId[]): Promise<void> {
    try {
      this.checkOpen();
      checkMessageIdList(ids);
      // Validate all ids before acknowledging any (G-04).
      const only = this.#commonChannelOf(ids);
      if (only !== undefined) return only.acknowledge(ids);
      const unsettled = ids.filter((id) => !this.isKnownToBeAcknowledged(id));
      const byChannel = groupIdsByTopic(unsettled, (id) => this.acknowledgingChannelOf(id));
      return Promise.all([...byChannel].map(([channel, own]) => channel.acknowledge(own))).then(() => undefined);
    } catch (error) {
      return Promise.reject(toError(error));
    }
  }

  async acknowledgeCumulative(id: MessageId): Promise<void> {
    await this.cumulativeChannelOf(id).acknowledgeCumulative(id);
  }

  async redeliver(ids: readonly MessageId[]): Promise<void> {
    const byChannel = this.groupByChannel(ids);
    if (ids.length === 0) return;
    const isIndividual = supportsIndividualRedelivery(this.#spec.type);
    // A non-persistent topic sends nothing again, so the queued messages that a request drops would be lost.
    const channels = (isIndividual ? [...byChannel.keys()] : this.allChannels()).filter(
      ({ topic }) => !isNonPersistentTopic(topic),
    );
    // Check every topic first. Retrying after a partial failure would count some redeliveries twice.
    for (const channel of channels) channel.checkCanSettle();
    const requests = channels.map((channel) =>
      isIndividual ? channel.redeliver(byChannel.get(channel) ?? []) : channel.redeliverAll(),
    );
    const unsent = requests.filter((request): request is Promise<void> => isPromise(request));
    if (unsent.length > 0) await Promise.all(unsent);
  }

  pause(): void {
    this.flow.setPaused(true);
  }

  resume(): void {
    this.flow.setPaused(false);
  }

  async seek(to: SeekTarget): Promise<void> {
    this.checkOpen();
    const channels = isMessageIdTarget(to) ? [this.channelOf(to)] : this.allChannels();
    for (const channel of channels) channel.checkConnected();
    await Promise.all(channels.map((channel) => channel.seek(to)));
  }

  onState(report: (state: SubscriptionState) => void): void {
    this.#stateListener.listen(report, this.channelStates());
  }

  /** Repeated calls share one promise, so that no caller closes the client while a consumer is still closing. */
  close(): Promise<void> {
    if (!this.#isClosed) this.#closing = this.#close();
    return this.#closing;
  }

  protected get isClosed(): boolean {
    return this.#isClosed;
  }

  protected checkOpen(): void {
    if (!this.#isClosed) return;
    const text = `subscription "${this.#spec.subscription}" is closed`;
    throw new TransportError('ALREADY_CLOSED', text, { retriable: false });
  }

  protected allChannels(): readonly Channel[] {
    return [...this.channels.values()];
  }

  /** Omits channels that have never connected. They report their state when they do. */
  protected channelStates(): readonly SubscriptionState[] {
    return this.allChannels()
      .map(({ state }) => state)
      .filter(({ connection }) => connection > 0);
  }

  protected onStateChanged(state: SubscriptionState): void {
    // The broker sends these messages again, on the next connection or to the active consumer.
    const holdsNothing = state.state === 'lost' || (state.state === 'standby' && !isNonPersistentTopic(state.topic));
    const droppedCount = holdsNothing ? this.#dropQueued(state.topic) : 0;
    this.#stateListener.notify(state);
    // A standby stays connected, and needs the permits of those messages when it becomes active again.
    if (droppedCount > 0 && state.state === 'standby') this.flow.grantPermitsToAll();
  }

  /** Returns undefined if the topic of `id` has no channel. */
  protected findChannel(id: MessageId): Channel | undefined {
    this.checkOpen();
    return findByMessageTopic(this.channels, id);
  }

  /** The error for an id whose topic has no channel. */
  protected missingChannelError(id: MessageId): Error {
    return foreignMessageIdError(this.#spec.subscription, id);
  }

  /** Whether `acknowledge` may skip an id, because its channel was removed with nothing left to acknowledge. */
  protected isKnownToBeAcknowledged(_id: MessageId): boolean {
    return false;
  }

  protected channelOf(id: MessageId): Channel {
    const channel = this.findChannel(id);
    if (channel === undefined) throw this.missingChannelError(id);
    return channel;
  }

  /** Like `channelOf`, but also checks that `id` can be acknowledged. */
  protected acknowledgingChannelOf(id: MessageId): Channel {
    const channel = this.channelOf(id);
    channel.checkAckableId?.(id);
    return channel;
  }

  /** Like `channelOf`, but also checks that everything up to `id` can be acknowledged. */
  protected cumulativeChannelOf(id: MessageId): Channel {
    this.checkOpen();
    const { subscription, type } = this.#spec;
    if (supportsIndividualRedelivery(type)) {
      const text = `subscription "${subscription}" is ${type}: cumulative acknowledgement needs exclusive or failover`;
      throw new TransportError('NOT_SUPPORTED', text, { retriable: false });
    }
    const channel = this.acknowledgingChannelOf(id);
    channel.checkCumulativeAck?.(id);
    return channel;
  }

  protected groupByChannel(ids: readonly MessageId[]): Map<Channel, MessageId[]> {
    this.checkOpen();
    return groupIdsByTopic(ids, (id) => this.channelOf(id));
  }

  async #receiveNext(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    const next = this.queue.wait(signal);
    this.flow.onReceiveWaiting();
    if (this.#spec.prefetch > 0) return next;
    const message = await next;
    // Reset the target, so that a reconnecting topic requests nothing. Permits already granted remain.
    this.flow.grantPermitsToAll();
    return message;
  }

  /** Validates ids that all belong to one channel, and returns it. Otherwise returns undefined. */
  #commonChannelOf(ids: readonly MessageId[]): Channel | undefined {
    let only: Channel | undefined;
    for (const id of ids) {
      const channel = this.findChannel(id);
      only ??= channel;
      if (channel === undefined || channel !== only) return undefined;
      channel.checkAckableId?.(id);
    }
    return only;
  }

  #onMessages(messages: readonly ReceivedMessage[]): void {
    const { queue, flow } = this;
    this.queueObserver?.arrived(messages);
    for (const message of messages) queue.push(message);
    flow.onMessagesQueued?.(messages);
    if (!queue.hasWaiter) return;
    const first = queue.take();
    if (first === undefined) return;
    queue.resolveWaiter(first);
    flow.onMessageConsumed?.(first.id.topic);
  }

  #dropQueued(topic: string, drop: (message: ReceivedMessage) => boolean = () => true): number {
    const dropped = this.queue.remove((message) => message.id.topic === topic && drop(message));
    if (dropped.length > 0) this.queueObserver?.dropped(dropped);
    this.flow.onMessagesDropped?.(topic, dropped.length);
    return dropped.length;
  }

  async #close(): Promise<void> {
    this.#isClosed = true;
    this.queue.remove(() => true);
    this.queue.resolveWaiter(undefined);
    this.flow.close?.();
    await this.release();
  }
}
