// Wraps an official client consumer for one topic or partition, and tracks its connection and unsettled messages.
import { toConsumerConfig } from './client-options.js';
import { TransportError, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { supportsIndividualRedelivery, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { isMessageIdTarget, type SeekTarget } from '../../core/client/topic-parts.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { Stall, SubscriptionState } from '../../ports/transport.js';
import type { TopicChannel } from '../shared/subscriptions/topic-channel.js';
import { ReconnectingConsumer } from './reconnecting-consumer.js';
import { NEGATIVE_ACK_DELAY_MS, NegativeAckQueue } from './negative-ack-queue.js';
import type {
  OfficialConsumer,
  OfficialConsumerConfig,
  OfficialMessage,
  OfficialMessageId,
} from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { connectionLostError, notSupportedError, toTransportError } from './official-errors.js';
import { toOfficialEntryId, toMessageId, toInclusiveSeekId } from './official-ids.js';
import { toReceivedMessage } from './received-message.js';
import { UnsettledIds, isBefore } from './unsettled-ids.js';
import { toSchemaConfig } from './official-schema.js';

const SUBSCRIPTION_TYPE_NAMES = {
  exclusive: 'Exclusive',
  failover: 'Failover',
  shared: 'Shared',
  'key-shared': 'KeyShared',
} as const;
const INITIAL_POSITION_NAMES = { earliest: 'Earliest', latest: 'Latest' } as const;

/** Pulsar's default `maxUnackedMessagesPerConsumer`. The addon cannot ask the broker whether it has stopped delivering. */
const DEFAULT_UNACKED_LIMIT = 50_000;

/** The nack queue's key for a full redelivery. Under an entry's key, settling that one entry would cancel the request. */
const ALL_ENTRIES_KEY = 'all';

/** Callbacks from a link to its subscription. */
export interface ConsumerLinkOwner {
  onMessage(message: ReceivedMessage): void;
  /** `lost` also drops the topic's queued messages. */
  onStateChanged(state: SubscriptionState): void;
  /** A `receive()` failed. No further messages may arrive. */
  onReceiveFailed(error: Error): void;
}

interface DisconnectState {
  readonly consumer: OfficialConsumer;
  /** The oldest message that was dropped because it arrived while disconnected. */
  oldestDroppedMessageId: MessageId | undefined;
}

export class ConsumerLink implements TopicChannel {
  readonly topic: string;
  readonly #addonConnection: OfficialConnection;
  readonly #consumer: ReconnectingConsumer;
  readonly #owner: ConsumerLinkOwner;
  readonly #redeliversIndividually: boolean;
  readonly #unsettledIds = new UnsettledIds();
  readonly #nackQueue: NegativeAckQueue;
  readonly #preservesOrder: boolean;
  readonly #unreadableEntryStall: OperationStallTracker;
  readonly #disconnectedStall: OperationStallTracker;
  readonly #unackedLimitStall: OperationStallTracker;
  #hasReceivedSinceStallCheck = false;
  #connectionGeneration = 1;
  #connected = true;
  /** Set behind an unreadable entry that later messages must not overtake. */
  #isBlockedByUnreadableEntry = false;
  /** The target of the last seek, if it is inside a batch. The broker sends the whole batch. */
  #seekTargetInBatch: MessageId | undefined;
  #seekChain: Promise<unknown> = Promise.resolve();
  /** Messages that arrived during a seek. */
  #receivedDuringSeek: OfficialMessage[] | undefined;
  /** Set from a disconnect until the first message after it. */
  #disconnectState: DisconnectState | undefined;
  #closing: Promise<void> | undefined;

  private constructor(
    addonConnection: OfficialConnection,
    owner: ConsumerLinkOwner,
    spec: SubscriptionSpec,
    { config, consumer }: { config: OfficialConsumerConfig; consumer: OfficialConsumer },
  ) {
    const { topic, subscription } = config;
    this.topic = topic;
    this.#addonConnection = addonConnection;
    this.#consumer = new ReconnectingConsumer(addonConnection, config, consumer, {
      onMessage: (message) => this.#onMessage(message),
      onReceiveFailed: (error) => owner.onReceiveFailed(error),
      onReplacementStartedOrDone: () => this.#setConnected(this.#consumer.isConnected),
    });
    this.#preservesOrder = spec.type !== 'shared';
    const slot = (kind: Stall['kind']): OperationStallTracker =>
      new OperationStallTracker(addonConnection.reporter, { kind, topic, subscription });
    this.#unreadableEntryStall = slot('unreadable-entry');
    this.#disconnectedStall = slot('connection');
    this.#unackedLimitStall = slot('unacked-limit');
    this.#owner = owner;
    this.#redeliversIndividually = supportsIndividualRedelivery(spec.type);
    this.#nackQueue = new NegativeAckQueue(addonConnection.options.clock, (entry, id) => this.#nack(entry, id));
  }

  /**
   * @param queueSize the client's receiver queue size, at least 1.
   * @throws TransportError
   */
  static async open(
    topic: string,
    spec: SubscriptionSpec,
    queueSize: number,
    { official, owner }: { official: OfficialConnection; owner: ConsumerLinkOwner },
  ): Promise<ConsumerLink> {
    const config: OfficialConsumerConfig = {
      topic,
      subscription: spec.subscription,
      subscriptionType: SUBSCRIPTION_TYPE_NAMES[spec.type],
      subscriptionInitialPosition: INITIAL_POSITION_NAMES[spec.initialPosition],
      receiverQueueSize: queueSize,
      consumerName: spec.consumerName,
      ...toSchemaConfig(spec.schema),
      nAckRedeliverTimeoutMs: NEGATIVE_ACK_DELAY_MS,
      // The client's ack timeout would redeliver a message that is still being handled.
      ackTimeoutMs: 0,
      // Otherwise a batch can only be acknowledged as a whole, and one failure redelivers all of it.
      batchIndexAckEnabled: true,
      // By default the client skips an encrypted entry without telling the application.
      cryptoFailureAction: 'CONSUME',
      // The client silently drops incomplete chunked messages beyond this number, by default 10.
      maxPendingChunkedMessage: 1_000,
      ...toConsumerConfig(spec),
    };
    return new ConsumerLink(official, owner, spec, { config, consumer: await official.subscribe(config) });
  }

  get state(): SubscriptionState {
    return { topic: this.topic, connection: this.#connectionGeneration, state: this.#connected ? 'connected' : 'lost' };
  }

  get holdsMessages(): boolean {
    return this.#unsettledIds.findAnyUnsettledId() !== undefined;
  }

  /** Requests one message, unless a request is pending. It cannot be cancelled, so a late message is queued. */
  requestMessage(): void {
    if (!this.#isBlockedByUnreadableEntry) this.#consumer.requestMessage();
  }

  /** Polls the connection state, because the client has no event for it. */
  pollConnection(): void {
    if (this.#closed) return;
    const connected = this.#consumer.isConnected;
    const hasReconnected = connected && !this.#connected && this.#receivedDuringSeek === undefined;
    // Without the client's log, a rejected reconnect looks like a successful one.
    if (hasReconnected && !this.#addonConnection.clientLog.isLogHandlerInstalled) {
      this.#consumer.replaceConsumer(this.#consumer.disconnectReason);
    } else this.#setConnected(connected);
  }

  /** Called periodically. */
  reportStalls(): void {
    if (this.#connected) this.#disconnectedStall.clear();
    else this.#disconnectedStall.set(this.#consumer.disconnectReason);
    const count =
      this.#redeliversIndividually && !this.#hasReceivedSinceStallCheck ? this.#unsettledIds.countUnacknowledged() : 0;
    this.#hasReceivedSinceStallCheck = false;
    if (count < DEFAULT_UNACKED_LIMIT) return this.#unackedLimitStall.clear();
    const text = `the consumer of "${this.topic}" holds ${count} unacknowledged messages, and by default the broker stops delivering at ${DEFAULT_UNACKED_LIMIT}; use a retry topic for long delays`;
    this.#unackedLimitStall.set(new TransportError('BROKER_ERROR', text, { retriable: true }));
  }

  /**
   * The client silently drops acknowledgements while disconnected.
   * @throws TransportError CONNECTION_LOST (retriable).
   */
  checkConnected(): void {
    this.pollConnection();
    if (!this.#connected) throw connectionLostError(`the consumer of "${this.topic}"`);
  }

  checkCanSettle(): void {
    this.checkConnected();
  }

  /** @throws TransportError NOT_SUPPORTED for a message of a batch that this consumer has not received. */
  checkAckableId(id: MessageId): void {
    if (id.batchIndex < 0 || this.#unsettledIds.findOfficialId(id) !== undefined) return;
    throw notSupportedError(
      `message ${id.batchIndex} of the batch ${id.ledgerId}:${id.entryId} was not received by this consumer, so "pulsar-client" cannot acknowledge it individually`,
    );
  }

  /**
   * Resolves once the client has queued the acknowledgements. They are sent within 100 ms or on close.
   * @throws TransportError
   */
  async acknowledge(ids: readonly MessageId[]): Promise<void> {
    this.checkConnected();
    await Promise.all(ids.map((id) => this.#acknowledgeOne(id)));
  }

  async #acknowledgeOne(id: MessageId): Promise<void> {
    const known = this.#unsettledIds.findOfficialId(id);
    const official = known ?? toOfficialEntryId(this.#addonConnection.module, id);
    await this.#translateAckErrors('acknowledging', this.#consumer.consumer.acknowledgeId(official));
    // The message stays unsettled if the call failed, or if a new copy arrived meanwhile.
    if (this.#unsettledIds.findOfficialId(id) !== known) return;
    if (this.#unsettledIds.markAcknowledged(id)) this.#nackQueue.cancelNack(UnsettledIds.entryKey(id));
  }

  async acknowledgeCumulative(id: MessageId): Promise<void> {
    this.checkConnected();
    const official = this.#unsettledIds.findOfficialId(id) ?? toOfficialEntryId(this.#addonConnection.module, id);
    await this.#translateAckErrors(
      'acknowledging cumulatively',
      this.#consumer.consumer.acknowledgeCumulativeId(official),
    );
    this.#unsettledIds.markAcknowledgedUpTo(id);
  }

  /** Resolves once the client has the request. Ignores settled and unknown messages. */
  async redeliver(ids: readonly MessageId[]): Promise<void> {
    const requests = new Set<Promise<void>>();
    for (const id of ids) {
      const official = this.#unsettledIds.findUnsettledIdInEntry(id);
      if (official !== undefined) requests.add(this.#nackQueue.add(UnsettledIds.entryKey(id), official));
    }
    await Promise.all(requests);
  }

  /** On Exclusive and Failover one request sends everything again. */
  async redeliverAll(): Promise<void> {
    const any = this.#unsettledIds.findAnyUnsettledId();
    if (any !== undefined) await this.#nackQueue.add(ALL_ENTRIES_KEY, any);
  }

  /** Serializes seeks, because the client rejects concurrent ones. A failed seek changes nothing. */
  seek(to: SeekTarget): Promise<void> {
    const seeking = this.#seekChain.then(() => this.#seek(to));
    this.#seekChain = seeking.catch(() => undefined);
    return seeking;
  }

  /** Flushes acknowledgements and returns unsettled messages to the broker. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  get #closed(): boolean {
    return this.#closing !== undefined;
  }

  async #close(): Promise<void> {
    this.#nackQueue.close();
    for (const stall of [this.#unreadableEntryStall, this.#disconnectedStall, this.#unackedLimitStall]) stall.clear();
    await this.#consumer.close();
  }

  #setConnected(connected: boolean): void {
    if (connected === this.#connected) return;
    this.#connected = connected;
    if (connected) this.#connectionGeneration += 1;
    else this.#onConnectionLost();
    this.#owner.onStateChanged(this.state);
  }

  async #seek(to: SeekTarget): Promise<void> {
    const seeking = this.#callClientSeek(to);
    this.#receivedDuringSeek = [];
    try {
      await this.#addonConnection.rejectOnDestroy(seeking);
      if (this.#closed) return;
      this.#unsettledIds.clear();
      this.#disconnectState = undefined;
      this.#resetForFullRedelivery();
      this.#seekTargetInBatch = isMessageIdTarget(to) && to.batchIndex > 0 ? to : undefined;
      // A seek always reconnects, even if polling missed it.
      this.#owner.onStateChanged({ ...this.state, state: 'lost' });
      this.#connected = true;
      this.#connectionGeneration += 1;
      this.#owner.onStateChanged(this.state);
    } catch (error) {
      throw toTransportError(`seeking on "${this.topic}"`, error);
    } finally {
      // Deliver the held messages. They may be from the new connection, and would not be sent again.
      const held = this.#receivedDuringSeek;
      this.#receivedDuringSeek = undefined;
      if (!this.#closed) for (const message of held) this.#onMessage(message);
    }
  }

  #onMessage(message: OfficialMessage): void {
    if (this.#receivedDuringSeek !== undefined) return void this.#receivedDuringSeek.push(message);
    this.pollConnection();
    let received: ReceivedMessage;
    try {
      const official = message.getMessageId();
      const id = toMessageId(official, () => this.topic);
      if (this.#dropIfFromLostConnection(id)) return this.requestMessage();
      if (message.getEncryptionContext?.()?.isDecryptionFailed === true) return this.#onEncryptedEntry(id);
      if (this.#isBeforeSeekTargetInBatch(id)) {
        // Otherwise the batch would never be acknowledged completely. If this fails, the message is redelivered.
        this.#consumer.consumer.acknowledgeId(official).catch(() => undefined);
        return this.requestMessage();
      }
      this.#unsettledIds.markReceived(id, official);
      // A message of a batch may have been waiting in the client's queue, so it does not show that the entry was redelivered.
      if (id.batchIndex < 0) this.#nackQueue.cancelNack(UnsettledIds.entryKey(id));
      received = toReceivedMessage(message, id, this.#connectionGeneration);
    } catch (error) {
      // A message without an id cannot be delivered or settled.
      this.#owner.onReceiveFailed(toError(error));
      return;
    }
    this.#hasReceivedSinceStallCheck = true;
    this.#owner.onMessage(received);
  }

  /**
   * A message from a lost connection is redelivered on the next one. On a busy machine it can also arrive after the
   * reconnect, and would then overtake the redelivery of older messages. The client does not say which connection a
   * message came from, so only a new consumer is certain to restore the order.
   */
  #dropIfFromLostConnection(id: MessageId): boolean {
    const gap = this.#disconnectState;
    if (gap === undefined) return !this.#connected;
    const followsDropped = gap.oldestDroppedMessageId !== undefined && isBefore(gap.oldestDroppedMessageId, id);
    if (!this.#connected) {
      if (!followsDropped) gap.oldestDroppedMessageId = id;
      return true;
    }
    this.#disconnectState = undefined;
    const mayOvertake =
      gap.consumer === this.#consumer.consumer && (followsDropped || this.#unsettledIds.hasUnsettledBefore(id));
    if (mayOvertake) this.#consumer.replaceConsumer(connectionLostError(`the consumer of "${this.topic}"`));
    return mayOvertake;
  }

  #isBeforeSeekTargetInBatch({ ledgerId, entryId, batchIndex }: MessageId): boolean {
    const start = this.#seekTargetInBatch;
    return (
      start?.ledgerId === ledgerId && start.entryId === entryId && batchIndex >= 0 && batchIndex < start.batchIndex
    );
  }

  /** The entry stays unacknowledged. A dead letter would lack the metadata that is needed to decrypt it. */
  #onEncryptedEntry(id: MessageId): void {
    const remedy = 'consume it with a client that has the key, or skip it, then unload the topic';
    this.#unreadableEntryStall.set(
      notSupportedError(
        `entry ${UnsettledIds.entryKey(id)} of "${this.topic}" is encrypted and cannot be read; ${remedy}`,
      ),
    );
    this.#isBlockedByUnreadableEntry = this.#preservesOrder;
    this.requestMessage();
  }

  /** The broker sends everything again, including an unreadable entry that is still there. */
  #resetForFullRedelivery(): void {
    this.#nackQueue.clear();
    this.#isBlockedByUnreadableEntry = false;
    this.#unreadableEntryStall.clear();
  }

  #nack(entry: string, id: OfficialMessageId): void {
    if (this.#closed) return;
    // The client would request only the last chunk and then wait for the others forever. A new consumer gets all of them.
    if (this.#redeliversIndividually && toMessageId(id, () => this.topic).firstChunk !== undefined) {
      return this.#consumer.replaceConsumer(connectionLostError(`the consumer of "${this.topic}"`));
    }
    this.#consumer.consumer.negativeAcknowledgeId(id);
    if (this.#redeliversIndividually) this.#unsettledIds.markNacked(entry);
    else this.#unsettledIds.markAllNacked();
  }

  #onConnectionLost(): void {
    this.#unsettledIds.onConnectionLost();
    const { consumer } = this.#consumer;
    if (this.#preservesOrder && this.#disconnectState?.consumer !== consumer) {
      this.#disconnectState = { consumer, oldestDroppedMessageId: undefined };
    }
    if (this.#receivedDuringSeek !== undefined) this.#receivedDuringSeek = [];
    this.#resetForFullRedelivery();
  }

  #callClientSeek(to: SeekTarget): Promise<unknown> {
    const { module } = this.#addonConnection;
    if (to instanceof Date) return this.#consumer.consumer.seekTimestamp(Math.max(0, to.getTime()));
    if (to === 'earliest') return this.#consumer.consumer.seek(module.MessageId.earliest());
    if (to === 'latest') return this.#consumer.consumer.seek(module.MessageId.latest());
    return this.#consumer.consumer.seek(toInclusiveSeekId(module, to));
  }

  async #translateAckErrors(what: string, settling: Promise<unknown>): Promise<void> {
    try {
      await settling;
    } catch (error) {
      throw toTransportError(`${what} on "${this.topic}"`, error);
    }
  }
}
