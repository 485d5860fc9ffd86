// The embedded channel of one topic or partition. Reconnects after a disconnect, and retries while the subscription is busy.
import { TransportError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { SeekTarget } from '../../core/client/topic-parts.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { BacklogExtent } from '../../ports/backlog-browsing.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { SubscriptionState, TransportObserver } from '../../ports/transport.js';
import type { ConsumerRequest } from '../broker/topics/broker-requests.js';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import type { ExtendedChannel } from '../shared/subscriptions/extended-subscription.js';
import type { PermitChannel } from '../shared/subscriptions/permit-flow.js';
import { isInEntriesOf, type ChannelOwner } from '../shared/subscriptions/topic-channel.js';
import type { OpenTransaction } from '../shared/transactions/open-transaction.js';
import { ChunkedMessages } from './chunked-messages.js';
import { TopicLink, type TopicLinkOwner } from './topic-link.js';
import { runInMicrotask } from '../../core/base/async/microtask.js';
import { Alarm } from '../../core/base/async/timers.js';

/** The delay between reconnect attempts when another consumer took over the subscription after a disconnect. */
const RECONNECT_DELAY_MS = 1_000;

export interface AttachmentOwner extends ChannelOwner {
  /** Grants the attachment the permits that it is due. */
  grantPermits(attachment: TopicAttachment): void;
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

export class TopicAttachment implements ExtendedChannel, PermitChannel, TopicLinkOwner {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly chunkedMessages: ChunkedMessages;
  readonly unackedLimitStall: OperationStallTracker;
  readonly #broker: EmbeddedBroker;
  readonly #subscribeRequest: ConsumerRequest;
  readonly #orderedNegativeAck: boolean;
  readonly #owner: AttachmentOwner;
  /** Undefined while it is not connected. */
  #link: TopicLink | undefined;
  #connectionGeneration = 0;
  #state: SubscriptionState['state'] = 'lost';
  readonly #nextReconnect: Alarm;
  #seekTarget: MessageId | undefined;
  #closed = false;

  constructor(
    broker: EmbeddedBroker,
    { subscribeRequest, orderedNegativeAck, deliverUnreadable, observer }: AttachmentSettings,
    owner: AttachmentOwner,
  ) {
    this.topic = subscribeRequest.topic;
    this.#broker = broker;
    this.#nextReconnect = new Alarm(broker.clock, () => this.reconnect());
    this.#subscribeRequest = subscribeRequest;
    this.#orderedNegativeAck = orderedNegativeAck;
    this.#owner = owner;
    const { topic } = this;
    this.unackedLimitStall = new OperationStallTracker(observer, {
      kind: 'unacked-limit',
      topic,
      subscription: subscribeRequest.subscription,
    });
    this.chunkedMessages = new ChunkedMessages({
      topic,
      clock: broker.clock,
      logger: observer.logger,
      deliverUnreadable: deliverUnreadable ? (message) => this.#link?.enqueueMessage(message) : undefined,
      canReceive: () => this.#link?.hasPermits === true,
      discard: (ids) => this.#callLinkInMicrotask((link) => void link.acknowledge(ids)?.catch(() => undefined)),
      redeliver: (ids) =>
        this.#callLinkInMicrotask(() =>
          supportsIndividualRedelivery(subscribeRequest.type) ? this.redeliver(ids) : this.redeliverAll(),
        ),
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

  get hasReachedEnd(): boolean {
    return this.#link?.hasReachedEndOfTopic === true;
  }

  /** @throws TransportError CONNECTION_LOST. */
  checkConnected(): TopicLink {
    if (this.#link !== undefined) return this.#link;
    const text = `subscription "${this.#subscribeRequest.subscription}" lost its connection to ${this.topic} and is waiting to reconnect`;
    throw new TransportError('CONNECTION_LOST', text, { retriable: true });
  }

  /** A seek reconnects within its call, so a connected attachment can always settle. */
  checkCanSettle(): TopicLink {
    return this.checkConnected();
  }

  checkCumulativeAck(id: MessageId): void {
    this.chunkedMessages.unreadableEntries.checkCumulativeAck(id);
  }

  grantPermitsUpTo(target: number): void {
    if (target > 0) this.#link?.grantPermitsUpTo(target);
  }

  recordDequeued(messages: number): void {
    this.#link?.onDequeued(messages);
  }

  async acknowledge(ids: readonly MessageId[]): Promise<void> {
    const stored = this.checkConnected().acknowledge(ids);
    if (stored !== undefined) await stored;
  }

  async acknowledgeCumulative(id: MessageId): Promise<void> {
    await this.checkConnected().acknowledgeCumulative(id);
  }

  acknowledgeInTransaction(
    transaction: OpenTransaction,
    ids: readonly MessageId[],
    sending: () => void,
  ): Promise<void> {
    return this.checkConnected().acknowledgeInTransaction(transaction, ids, sending);
  }

  acknowledgeCumulativeInTransaction(transaction: OpenTransaction, id: MessageId, sending: () => void): Promise<void> {
    return this.checkConnected().acknowledgeCumulativeInTransaction(transaction, id, sending);
  }

  redeliver(ids: readonly MessageId[]): void {
    this.#owner.dropQueued(this.topic, isInEntriesOf(ids));
    this.checkConnected().redeliver(ids);
    this.#owner.grantPermits(this);
  }

  redeliverAll(): void {
    this.#owner.dropQueued(this.topic);
    this.checkConnected().redeliverAll();
    this.#owner.grantPermits(this);
  }

  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    // Only ordered subscriptions send the nack to the broker (K-40).
    this.#link?.negativeAcknowledgeOrdered(this.#orderedNegativeAck ? nacked : [], returned);
    this.#owner.dropQueued(this.topic, isInEntriesOf(returned));
    this.#owner.grantPermits(this);
  }

  async seek(to: SeekTarget): Promise<void> {
    this.checkConnected().seek(to);
    this.reconnect();
    await this.#broker.written();
  }

  async fetchBacklogExtent(): Promise<BacklogExtent> {
    const entries = this.#broker.stats(this.topic).subscriptions.get(this.#subscribeRequest.subscription)?.backlog;
    return { last: this.checkConnected().consumerHandle.lastMessage(), entries };
  }

  fetchMarkDeletePosition(): Promise<Pick<MessageId, 'ledgerId' | 'entryId'> | undefined> {
    return Promise.resolve(this.checkConnected().consumerHandle.positions().markDelete);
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
    this.#owner.grantPermits(this);
  }

  /** Reconnects because the broker closed the consumer or is about to. */
  reconnect(): void {
    this.#closeLink();
    if (!this.#closed) this.#setState('lost');
    // A state listener may have closed the subscription just now.
    if (this.#closed) return;
    try {
      if (this.#owner.isSubscribedTo(this.topic)) this.connect();
    } catch {
      // Another consumer connected first. The state stays `lost`.
    }
    if (this.#link !== undefined) this.reportConnected();
    else this.#nextReconnect.set(RECONNECT_DELAY_MS);
  }

  close(): void {
    this.#closed = true;
    this.#closeLink();
  }

  onMessages(link: TopicLink, messages: readonly ReceivedMessage[]): void {
    if (link !== this.#link) return;
    if (messages[0] === undefined) this.#owner.grantPermits(this);
    else this.chunkedMessages.unreadableEntries.onEntryReceived(messages[0].id);
    this.#owner.onMessages(messages);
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
    this.#nextReconnect.cancel();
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
    this.#owner.onStateChanged(this.state);
  }
}
