// Wraps an official client consumer for one topic or partition, and tracks its connection and unsettled messages.
import { consumerSettings } from './client-options.js';
import { TransportError, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { supportsIndividualRedelivery, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { isMessageIdTarget, type SeekTarget } from '../../core/client/topic-parts.js';
import { StallSlot } from '../../ports/stall-slot.js';
import type { Stall, SubscriptionState } from '../../ports/transport.js';
import { ReconnectingConsumer } from './consumer-keeper.js';
import { NEGATIVE_ACK_DELAY_MS, NegativeAckQueue } from './negative-ack-queue.js';
import type {
  OfficialConsumer,
  OfficialConsumerConfig,
  OfficialMessage,
  OfficialMessageId,
} from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { connectionLost, notSupported, transportError } from './official-errors.js';
import { officialIdOf, toMessageId, seekIdOf } from './official-ids.js';
import { receivedMessageOf } from './received-message.js';
import { UnsettledIds, isBefore } from './unsettled-ids.js';
import { schemaConfig } from './official-schema.js';

const SUBSCRIPTION_TYPE_NAMES = {
  exclusive: 'Exclusive',
  failover: 'Failover',
  shared: 'Shared',
  'key-shared': 'KeyShared',
} as const;
const INITIAL_POSITION_NAMES = { earliest: 'Earliest', latest: 'Latest' } as const;

/** Pulsar's default `maxUnackedMessagesPerConsumer`. The addon cannot ask the broker whether it has stopped delivering. */
const DEFAULT_UNACKED_LIMIT = 50_000;

/** Callbacks from a link to its subscription. */
export interface LinkOwner {
  arrived(message: ReceivedMessage): void;
  /** Drops the topic's queued messages, which will be redelivered or are no longer wanted. */
  dropQueued(topic: string): void;
  stateChanged(state: SubscriptionState): void;
  /** A `receive()` failed. No further messages may arrive. */
  failed(error: Error): void;
}

interface ConnectionGap {
  readonly consumer: OfficialConsumer;
  /** The oldest message that was dropped because it arrived while disconnected. */
  oldestDropped: MessageId | undefined;
}

export class ConsumerLink {
  readonly topic: string;
  readonly #addonConnection: OfficialConnection;
  readonly #consumer: ReconnectingConsumer;
  readonly #owner: LinkOwner;
  readonly #redeliversIndividually: boolean;
  readonly #unsettledIds = new UnsettledIds();
  readonly #nacks: NegativeAckQueue;
  readonly #preservesOrder: boolean;
  readonly #unreadableStall: StallSlot;
  readonly #disconnectedStall: StallSlot;
  readonly #unackedLimitStall: StallSlot;
  #arrivedSinceReport = false;
  #connectionGeneration = 1;
  #connected = true;
  /** Set behind an unreadable entry that later messages must not overtake. */
  #isHaltedByUnreadable = false;
  /** The target of the last seek, if it is inside a batch. The broker sends the whole batch. */
  #seekStart: MessageId | undefined;
  #seekChain: Promise<unknown> = Promise.resolve();
  /** Messages that arrived during a seek. */
  #receivedDuringSeek: OfficialMessage[] | undefined;
  /** Set from a disconnect until the first message after it. */
  #connectionGap: ConnectionGap | undefined;
  #closing: Promise<void> | undefined;

  private constructor(
    addonConnection: OfficialConnection,
    owner: LinkOwner,
    spec: SubscriptionSpec,
    { config, consumer }: { config: OfficialConsumerConfig; consumer: OfficialConsumer },
  ) {
    const { topic, subscription } = config;
    this.topic = topic;
    this.#addonConnection = addonConnection;
    this.#consumer = new ReconnectingConsumer(addonConnection, config, consumer, {
      onMessage: (message) => this.#onMessage(message),
      onReceiveFailed: (error) => owner.failed(error),
      onConsumerChanged: () => this.#setConnected(this.#consumer.isConnected),
    });
    this.#preservesOrder = spec.type !== 'shared';
    const slot = (kind: Stall['kind']): StallSlot =>
      new StallSlot(addonConnection.reports, { kind, topic, subscription });
    this.#unreadableStall = slot('unreadable-entry');
    this.#disconnectedStall = slot('connection');
    this.#unackedLimitStall = slot('unacked-limit');
    this.#owner = owner;
    this.#redeliversIndividually = supportsIndividualRedelivery(spec.type);
    this.#nacks = new NegativeAckQueue(addonConnection.options.clock, (entry, id) => this.#nack(entry, id));
  }

  /**
   * @param queueSize the client's receiver queue size, at least 1.
   * @throws TransportError
   */
  static async open(
    topic: string,
    spec: SubscriptionSpec,
    queueSize: number,
    { official, owner }: { official: OfficialConnection; owner: LinkOwner },
  ): Promise<ConsumerLink> {
    const config: OfficialConsumerConfig = {
      topic,
      subscription: spec.subscription,
      subscriptionType: SUBSCRIPTION_TYPE_NAMES[spec.type],
      subscriptionInitialPosition: INITIAL_POSITION_NAMES[spec.initialPosition],
      receiverQueueSize: queueSize,
      consumerName: spec.consumerName,
      ...schemaConfig(spec.schema),
      nAckRedeliverTimeoutMs: NEGATIVE_ACK_DELAY_MS,
      // The client's ack timeout would redeliver a message that is still being handled.
      ackTimeoutMs: 0,
      // Otherwise a batch can only be acknowledged as a whole, and one failure redelivers all of it.
      batchIndexAckEnabled: true,
      // By default the client skips an encrypted entry without telling the application.
      cryptoFailureAction: 'CONSUME',
      // The client silently drops incomplete chunked messages beyond this number, by default 10.
      maxPendingChunkedMessage: 1_000,
      ...consumerSettings(spec),
    };
    return new ConsumerLink(official, owner, spec, { config, consumer: await official.subscribe(config) });
  }

  get state(): SubscriptionState {
    return { topic: this.topic, connection: this.#connectionGeneration, state: this.#connected ? 'connected' : 'lost' };
  }

  /** Requests one message, unless a request is pending. It cannot be cancelled, so a late message is queued. */
  requestMessage(): void {
    if (!this.#isHaltedByUnreadable) this.#consumer.requestMessage();
  }

  /** Polls the connection state, because the client has no event for it. */
  pollConnection(): void {
    if (this.#closed) return;
    const connected = this.#consumer.isConnected;
    const hasReconnected = connected && !this.#connected && this.#receivedDuringSeek === undefined;
    // Without the client's log, a rejected reconnect looks like a successful one.
    if (hasReconnected && !this.#addonConnection.log.isReading) this.#consumer.replace(this.#consumer.disconnectReason);
    else this.#setConnected(connected);
  }

  /** Called periodically. */
  reportStalls(): void {
    if (this.#connected) this.#disconnectedStall.clear();
    else this.#disconnectedStall.set(this.#consumer.disconnectReason);
    const count =
      this.#redeliversIndividually && !this.#arrivedSinceReport ? this.#unsettledIds.countUnacknowledged() : 0;
    this.#arrivedSinceReport = false;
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
    if (!this.#connected) throw connectionLost(`the consumer of "${this.topic}"`);
  }

  /** @throws TransportError NOT_SUPPORTED for a message of a batch that this consumer has not received. */
  checkId(id: MessageId): void {
    if (id.batchIndex < 0 || this.#unsettledIds.find(id) !== undefined) return;
    throw notSupported(
      `message ${id.batchIndex} of the batch ${id.ledgerId}:${id.entryId} was not received by this consumer, so "pulsar-client" cannot acknowledge it individually`,
    );
  }

  /**
   * Resolves once the client has queued the acknowledgement. It is sent within 100 ms or on close.
   * @throws TransportError
   */
  async acknowledge(id: MessageId): Promise<void> {
    const known = this.#unsettledIds.find(id);
    const official = known ?? officialIdOf(this.#addonConnection.module, id);
    await this.#settle('acknowledging', this.#consumer.consumer.acknowledgeId(official));
    // The message stays unsettled if the call failed, or if a new copy arrived meanwhile.
    if (this.#unsettledIds.find(id) !== known) return;
    if (this.#unsettledIds.acknowledged(id)) this.#nacks.forget(UnsettledIds.keyOf(id));
  }

  async acknowledgeCumulative(id: MessageId): Promise<void> {
    const official = this.#unsettledIds.find(id) ?? officialIdOf(this.#addonConnection.module, id);
    await this.#settle('acknowledging cumulatively', this.#consumer.consumer.acknowledgeCumulativeId(official));
    this.#unsettledIds.acknowledgedUpTo(id);
  }

  /** Resolves once the client has the request. Ignores settled and unknown messages. */
  async redeliver(ids: readonly MessageId[]): Promise<void> {
    const requests = new Set<Promise<void>>();
    for (const id of ids) {
      const official = this.#unsettledIds.unsettledOf(id);
      if (official !== undefined) requests.add(this.#nacks.add(UnsettledIds.keyOf(id), official));
    }
    await Promise.all(requests);
  }

  /** On Exclusive and Failover one request sends everything again. */
  async redeliverAll(): Promise<void> {
    const any = this.#unsettledIds.anyUnsettled();
    if (any !== undefined) await this.#nacks.add(...any);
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
    this.#nacks.close();
    for (const stall of [this.#unreadableStall, this.#disconnectedStall, this.#unackedLimitStall]) stall.clear();
    await this.#consumer.close();
  }

  #setConnected(connected: boolean): void {
    if (connected === this.#connected) return;
    this.#connected = connected;
    if (connected) this.#connectionGeneration += 1;
    else this.#onConnectionLost();
    this.#owner.stateChanged(this.state);
  }

  async #seek(to: SeekTarget): Promise<void> {
    const seeking = this.#seekTo(to);
    this.#receivedDuringSeek = [];
    try {
      await this.#addonConnection.rejectOnDestroy(seeking);
      if (this.#closed) return;
      this.#unsettledIds.clear();
      this.#connectionGap = undefined;
      this.#restart();
      this.#seekStart = isMessageIdTarget(to) && to.batchIndex > 0 ? to : undefined;
      // A seek always reconnects, even if polling missed it.
      this.#owner.stateChanged({ ...this.state, state: 'lost' });
      this.#connected = true;
      this.#connectionGeneration += 1;
      this.#owner.stateChanged(this.state);
    } catch (error) {
      throw transportError(`seeking on "${this.topic}"`, error);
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
      if (this.#dropsAtReconnect(id)) return this.requestMessage();
      if (message.getEncryptionContext?.()?.isDecryptionFailed === true) return this.#onEncryptedEntry(id);
      if (this.#isBeforeSeekStart(id)) {
        // Otherwise the batch would never be acknowledged completely. If this fails, the message is redelivered.
        this.#consumer.consumer.acknowledgeId(official).catch(() => undefined);
        return this.requestMessage();
      }
      this.#unsettledIds.received(id, official);
      // A message of a batch may have been waiting in the client's queue, so it does not show that the entry was redelivered.
      if (id.batchIndex < 0) this.#nacks.forget(UnsettledIds.keyOf(id));
      received = receivedMessageOf(message, id, this.#connectionGeneration);
    } catch (error) {
      // A message without an id cannot be delivered or settled.
      this.#owner.failed(toError(error));
      return;
    }
    this.#arrivedSinceReport = true;
    this.#owner.arrived(received);
  }

  /**
   * A message from a lost connection is redelivered on the next one. On a busy machine it can also arrive after the
   * reconnect, and would then overtake the redelivery of older messages. The client does not say which connection a
   * message came from, so only a new consumer is certain to restore the order.
   */
  #dropsAtReconnect(id: MessageId): boolean {
    const gap = this.#connectionGap;
    if (gap === undefined) return !this.#connected;
    const followsDropped = gap.oldestDropped !== undefined && isBefore(gap.oldestDropped, id);
    if (!this.#connected) {
      if (!followsDropped) gap.oldestDropped = id;
      return true;
    }
    this.#connectionGap = undefined;
    const mayOvertake =
      gap.consumer === this.#consumer.consumer && (followsDropped || this.#unsettledIds.hasUnsettledBefore(id));
    if (mayOvertake) this.#consumer.replace(connectionLost(`the consumer of "${this.topic}"`));
    return mayOvertake;
  }

  #isBeforeSeekStart({ ledgerId, entryId, batchIndex }: MessageId): boolean {
    const start = this.#seekStart;
    return (
      start?.ledgerId === ledgerId && start.entryId === entryId && batchIndex >= 0 && batchIndex < start.batchIndex
    );
  }

  /** The entry stays unacknowledged. A dead letter would lack the metadata that is needed to decrypt it. */
  #onEncryptedEntry(id: MessageId): void {
    const remedy = 'consume it with a client that has the key, or skip it, then unload the topic';
    this.#unreadableStall.set(
      notSupported(`entry ${UnsettledIds.keyOf(id)} of "${this.topic}" is encrypted and cannot be read; ${remedy}`),
    );
    this.#isHaltedByUnreadable = this.#preservesOrder;
    this.requestMessage();
  }

  /** The broker sends everything again, including an unreadable entry that is still there. */
  #restart(): void {
    this.#nacks.clear();
    this.#isHaltedByUnreadable = false;
    this.#unreadableStall.clear();
    this.#owner.dropQueued(this.topic);
  }

  #nack(entry: string, id: OfficialMessageId): void {
    if (this.#closed) return;
    // The client would request only the last chunk and then wait for the others forever. A new consumer gets all of them.
    if (this.#redeliversIndividually && toMessageId(id, () => this.topic).firstChunk !== undefined)
      return this.#consumer.replace(connectionLost(`the consumer of "${this.topic}"`));
    this.#consumer.consumer.negativeAcknowledgeId(id);
    if (this.#redeliversIndividually) this.#unsettledIds.nacked(entry);
    else this.#unsettledIds.clear();
  }

  #onConnectionLost(): void {
    this.#unsettledIds.connectionLost();
    const { consumer } = this.#consumer;
    if (this.#preservesOrder && this.#connectionGap?.consumer !== consumer)
      this.#connectionGap = { consumer, oldestDropped: undefined };
    if (this.#receivedDuringSeek !== undefined) this.#receivedDuringSeek = [];
    this.#restart();
  }

  #seekTo(to: SeekTarget): Promise<unknown> {
    const { module } = this.#addonConnection;
    if (to instanceof Date) return this.#consumer.consumer.seekTimestamp(Math.max(0, to.getTime()));
    if (to === 'earliest') return this.#consumer.consumer.seek(module.MessageId.earliest());
    if (to === 'latest') return this.#consumer.consumer.seek(module.MessageId.latest());
    return this.#consumer.consumer.seek(seekIdOf(module, to));
  }

  async #settle(what: string, settling: Promise<unknown>): Promise<void> {
    try {
      await settling;
    } catch (error) {
      throw transportError(`${what} on "${this.topic}"`, error);
    }
  }
}
