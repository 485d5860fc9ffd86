// Keeps a subscription connected to one topic or partition. Reconnects after a disconnect and retries while it is busy.
import { TransportError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { SeekTarget } from '../../core/client/topic-parts.js';
import type { Timer } from '../../ports/clock.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { SubscriptionState, TransportObserver } from '../../ports/transport.js';
import type { ConsumerRequest } from '../../broker/topics/broker-requests.js';
import type { EmbeddedBroker } from '../../broker/embedded-broker.js';
import { ChunkedMessages } from './chunked-messages.js';
import { TopicLink, type TopicLinkOwner } from './topic-link.js';
import { runInMicrotask } from '../../core/base/microtask.js';

/** The delay between reconnect attempts when another consumer took over the subscription after a disconnect. */
const RECONNECT_DELAY_MS = 1_000;

export interface AttachmentCallbacks {
  onMessages(attachment: TopicAttachment, messages: readonly ReceivedMessage[]): void;
  /** Requests redelivery without raising redelivery counts. Exclusive and Failover redeliver everything. */
  redeliver(attachment: TopicAttachment, ids: readonly MessageId[]): void;
  /** Drops queued messages, because they will not be settled on the next connection. */
  onConnectionLost(attachment: TopicAttachment): void;
  onConnected(attachment: TopicAttachment): void;
  onStateChanged(state: SubscriptionState): void;
  /** Whether to keep reading the topic. A pattern subscription must not recreate a deleted topic. */
  isSubscribedTo(topic: string): boolean;
}

export interface AttachmentSettings {
  readonly subscribeRequest: ConsumerRequest;
  /** Whether ordered nacks are both requested and supported by the broker. */
  readonly orderedNegativeAck: boolean;
  readonly deliverUnreadable: boolean;
  readonly observer: TransportObserver;
}

export class TopicAttachment implements TopicLinkOwner {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly chunkedMessages: ChunkedMessages;
  readonly unackedLimitStall: OperationStallTracker;
  readonly #broker: EmbeddedBroker;
  readonly #subscribeRequest: ConsumerRequest;
  readonly #orderedNegativeAck: boolean;
  readonly #callbacks: AttachmentCallbacks;
  /** Undefined while it is not connected. */
  #link: TopicLink | undefined;
  #connectionGeneration = 0;
  #state: SubscriptionState['state'] = 'lost';
  #reconnectTimer: Timer | undefined;
  #seekTarget: MessageId | undefined;
  #closed = false;

  constructor(
    broker: EmbeddedBroker,
    { subscribeRequest, orderedNegativeAck, deliverUnreadable, observer }: AttachmentSettings,
    callbacks: AttachmentCallbacks,
  ) {
    this.topic = subscribeRequest.topic;
    this.#broker = broker;
    this.#subscribeRequest = subscribeRequest;
    this.#orderedNegativeAck = orderedNegativeAck;
    this.#callbacks = callbacks;
    const { topic } = this;
    this.unackedLimitStall = new OperationStallTracker(observer, {
      kind: 'unacked-limit',
      topic,
      subscription: subscribeRequest.subscription,
    });
    this.chunkedMessages = new ChunkedMessages({
      ...{ topic, clock: broker.clock, logger: observer.logger },
      deliverUnreadable: deliverUnreadable ? (message) => this.#link?.enqueueMessage(message) : undefined,
      canReceive: () => this.#link?.hasPermits === true,
      discard: (ids) => this.#callLinkInMicrotask((link) => void link.acknowledge(ids)?.catch(() => undefined)),
      redeliver: (ids) => this.#callLinkInMicrotask(() => callbacks.redeliver(this, ids)),
      requeueAtBroker:
        subscribeRequest.type === 'key-shared'
          ? (ids) => this.#callLinkInMicrotask((link) => link.negativeAcknowledgeOrdered([], ids))
          : undefined,
    });
  }

  get state(): SubscriptionState {
    const { topic } = this;
    const state = { topic, connection: this.#connectionGeneration, state: this.#state };
    return this.#orderedNegativeAck ? { ...state, orderedNegativeAck: true } : state;
  }

  /** Undefined while it is not connected. */
  get link(): TopicLink | undefined {
    return this.#link;
  }

  get hasReachedEndOfTopic(): boolean {
    return this.#link?.hasReachedEndOfTopic === true;
  }

  /** @throws TransportError CONNECTION_LOST. */
  requireConnectedLink(): TopicLink {
    if (this.#link !== undefined) return this.#link;
    const text = `subscription "${this.#subscribeRequest.subscription}" lost its connection to ${this.topic} and is waiting to reconnect`;
    throw new TransportError('CONNECTION_LOST', text, { retriable: true });
  }

  /** @throws TransportError CONSUMER_BUSY, TOPIC_NOT_FOUND. */
  connect(): void {
    const link = new TopicLink(this.topic, this.#connectionGeneration + 1, this);
    link.onConnected(this.#broker.subscribe(this.#subscribeRequest, link), this.#seekTarget);
    this.#seekTarget = undefined;
    this.#link = link;
    this.chunkedMessages.acks.onSubscribed();
    this.#connectionGeneration += 1;
  }

  /** Reports the connection that `connect` established. */
  reportConnected(): void {
    this.#setState('connected');
    this.#callbacks.onConnected(this);
  }

  /** Reconnects because the broker closed the consumer or is about to. */
  reconnect(): void {
    if (this.#closed) return;
    this.#closeLink();
    this.#callbacks.onConnectionLost(this);
    this.#setState('lost');
    try {
      if (this.#callbacks.isSubscribedTo(this.topic)) this.connect();
    } catch {
      // Another consumer connected first. The state stays `onConnectionLost`.
    }
    if (this.link !== undefined) this.reportConnected();
    else this.#reconnectTimer = this.#broker.clock.setTimer(RECONNECT_DELAY_MS, () => this.reconnect());
  }

  close(): void {
    this.#closed = true;
    this.#closeLink();
  }

  onMessages(link: TopicLink, messages: readonly ReceivedMessage[]): void {
    if (link !== this.#link) return;
    if (messages[0] !== undefined) this.chunkedMessages.unreadableEntries.onEntryReceived(messages[0].id);
    this.#callbacks.onMessages(this, messages);
  }

  afterSeek(to: SeekTarget): void {
    this.#seekTarget = typeof to === 'object' && !(to instanceof Date) ? to : undefined;
  }

  onActiveConsumerChanged(link: TopicLink): void {
    if (link !== this.#link) return;
    // The remaining chunks go to the new active consumer.
    if (link.isActiveConsumer !== true) this.chunkedMessages.discardIncompleteChunks();
    this.#setState(link.isActiveConsumer === true ? 'active' : 'standby');
  }

  onDisconnected(link: TopicLink): void {
    if (link === this.#link) this.reconnect();
  }

  #closeLink(): void {
    this.#reconnectTimer?.cancel();
    this.chunkedMessages.discardIncompleteChunks();
    this.#link?.consumerHandle.close();
    this.#link = undefined;
    this.unackedLimitStall.clear();
  }

  /** Handling the delivery calls the broker, which is still dispatching. */
  #callLinkInMicrotask(call: (link: TopicLink) => void): void {
    const link = this.#link;
    runInMicrotask(() => {
      if (link === undefined || link !== this.#link) return;
      try {
        call(link);
      } catch {
        // The broker closed the consumer in the meantime and will redeliver its messages.
      }
    });
  }

  #setState(state: SubscriptionState['state']): void {
    if (this.#state === state && state !== 'connected') return;
    this.#state = state;
    this.#callbacks.onStateChanged(this.state);
  }
}
