// Wraps an official client consumer for one topic or partition, and tracks its connection and unsettled messages.
import { consumerSettings } from './client-options.js';
import { TransportError, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { redeliversSingly, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { seeksMessage, type SeekTarget } from '../../core/client/topic-parts.js';
import { StallSlot } from '../../ports/stall-slot.js';
import type { Stall, SubscriptionState } from '../../ports/transport.js';
import { ConsumerKeeper } from './consumer-keeper.js';
import { NEGATIVE_ACK_DELAY_MS, NegativeAckQueue } from './negative-ack-queue.js';
import type {
  OfficialConsumer,
  OfficialConsumerConfig,
  OfficialMessage,
  OfficialMessageId,
} from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { connectionLost, notSupported, transportError } from './official-errors.js';
import { officialIdOf, portIdOf, seekIdOf } from './official-ids.js';
import { receivedMessageOf } from './received-message.js';
import { UnsettledIds, isBefore } from './unsettled-ids.js';
import { schemaConfig } from './official-schema.js';

const TYPES = { exclusive: 'Exclusive', failover: 'Failover', shared: 'Shared', 'key-shared': 'KeyShared' } as const;
const POSITIONS = { earliest: 'Earliest', latest: 'Latest' } as const;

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
  readonly #official: OfficialConnection;
  readonly #keeper: ConsumerKeeper;
  readonly #owner: LinkOwner;
  readonly #redeliversIndividually: boolean;
  readonly #ids = new UnsettledIds();
  readonly #nacks: NegativeAckQueue;
  readonly #ordered: boolean;
  readonly #unreadable: StallSlot;
  readonly #disconnected: StallSlot;
  readonly #unackedLimit: StallSlot;
  #arrivedSinceReport = false;
  #connection = 1;
  #connected = true;
  /** Set behind an unreadable entry that later messages must not overtake. */
  #halted = false;
  /** The target of the last seek, if it is inside a batch. The broker sends the whole batch. */
  #seekStart: MessageId | undefined;
  #seeking: Promise<unknown> = Promise.resolve();
  /** Messages that arrived during a seek. */
  #receivedDuringSeek: OfficialMessage[] | undefined;
  /** Set from a disconnect until the first message after it. */
  #gap: ConnectionGap | undefined;
  #closing: Promise<void> | undefined;

  private constructor(
    official: OfficialConnection,
    owner: LinkOwner,
    spec: SubscriptionSpec,
    { config, consumer }: { config: OfficialConsumerConfig; consumer: OfficialConsumer },
  ) {
    const { topic, subscription } = config;
    this.topic = topic;
    this.#official = official;
    this.#keeper = new ConsumerKeeper(official, config, consumer, {
      arrived: (message) => this.#arrived(message),
      failed: (error) => owner.failed(error),
      changed: () => this.#setConnected(this.#keeper.isConnected),
    });
    this.#ordered = spec.type !== 'shared';
    const slot = (kind: Stall['kind']): StallSlot => new StallSlot(official.reports, { kind, topic, subscription });
    this.#unreadable = slot('unreadable-entry');
    this.#disconnected = slot('connection');
    this.#unackedLimit = slot('unacked-limit');
    this.#owner = owner;
    this.#redeliversIndividually = redeliversSingly(spec.type);
    this.#nacks = new NegativeAckQueue(official.options.clock, (entry, id) => this.#nack(entry, id));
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
      subscriptionType: TYPES[spec.type],
      subscriptionInitialPosition: POSITIONS[spec.initialPosition],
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
    return { topic: this.topic, connection: this.#connection, state: this.#connected ? 'connected' : 'lost' };
  }

  /** Requests one message, unless a request is pending. It cannot be cancelled, so a late message is queued. */
  requestMessage(): void {
    if (!this.#halted) this.#keeper.requestMessage();
  }

  /** Polls the connection state, because the client has no event for it. */
  pollConnection(): void {
    if (this.#closed) return;
    const connected = this.#keeper.isConnected;
    const hasReconnected = connected && !this.#connected && this.#receivedDuringSeek === undefined;
    // Without the client's log, a rejected reconnect looks like a successful one.
    if (hasReconnected && !this.#official.log.isReading) this.#keeper.replace(this.#keeper.outage);
    else this.#setConnected(connected);
  }

  /** Called periodically. */
  reportStalls(): void {
    if (this.#connected) this.#disconnected.clear();
    else this.#disconnected.set(this.#keeper.outage);
    const count = this.#redeliversIndividually && !this.#arrivedSinceReport ? this.#ids.countUnacknowledged() : 0;
    this.#arrivedSinceReport = false;
    if (count < DEFAULT_UNACKED_LIMIT) return this.#unackedLimit.clear();
    const text = `the consumer of "${this.topic}" holds ${count} unacknowledged messages, and by default the broker stops delivering at ${DEFAULT_UNACKED_LIMIT}; use a retry topic for long delays`;
    this.#unackedLimit.set(new TransportError('BROKER_ERROR', text, { retriable: true }));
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
    if (id.batchIndex < 0 || this.#ids.find(id) !== undefined) return;
    throw notSupported(
      `message ${id.batchIndex} of the batch ${id.ledgerId}:${id.entryId} was not received by this consumer, so "pulsar-client" cannot acknowledge it individually`,
    );
  }

  /**
   * Resolves once the client has queued the acknowledgement. It is sent within 100 ms or on close.
   * @throws TransportError
   */
  async acknowledge(id: MessageId): Promise<void> {
    const known = this.#ids.find(id);
    const official = known ?? officialIdOf(this.#official.module, id);
    await this.#settle('acknowledging', this.#keeper.consumer.acknowledgeId(official));
    // The message stays unsettled if the call failed, or if a new copy arrived meanwhile.
    if (this.#ids.find(id) !== known) return;
    if (this.#ids.acknowledged(id)) this.#nacks.forget(UnsettledIds.keyOf(id));
  }

  async acknowledgeCumulative(id: MessageId): Promise<void> {
    const official = this.#ids.find(id) ?? officialIdOf(this.#official.module, id);
    await this.#settle('acknowledging cumulatively', this.#keeper.consumer.acknowledgeCumulativeId(official));
    this.#ids.acknowledgedUpTo(id);
  }

  /** Resolves once the client has the request. Ignores settled and unknown messages. */
  async redeliver(ids: readonly MessageId[]): Promise<void> {
    const requests = new Set<Promise<void>>();
    for (const id of ids) {
      const official = this.#ids.unsettledOf(id);
      if (official !== undefined) requests.add(this.#nacks.add(UnsettledIds.keyOf(id), official));
    }
    await Promise.all(requests);
  }

  /** On Exclusive and Failover one request sends everything again. */
  async redeliverAll(): Promise<void> {
    const any = this.#ids.anyUnsettled();
    if (any !== undefined) await this.#nacks.add(...any);
  }

  /** Serializes seeks, because the client rejects concurrent ones. A failed seek changes nothing. */
  seek(to: SeekTarget): Promise<void> {
    const seeking = this.#seeking.then(() => this.#seek(to));
    this.#seeking = seeking.catch(() => undefined);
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
    for (const stall of [this.#unreadable, this.#disconnected, this.#unackedLimit]) stall.clear();
    await this.#keeper.close();
  }

  #setConnected(connected: boolean): void {
    if (connected === this.#connected) return;
    this.#connected = connected;
    if (connected) this.#connection += 1;
    else this.#onConnectionLost();
    this.#owner.stateChanged(this.state);
  }

  async #seek(to: SeekTarget): Promise<void> {
    const seeking = this.#seekTo(to);
    this.#receivedDuringSeek = [];
    try {
      await this.#official.unlessDestroyed(seeking);
      if (this.#closed) return;
      this.#ids.clear();
      this.#gap = undefined;
      this.#restart();
      this.#seekStart = seeksMessage(to) && to.batchIndex > 0 ? to : undefined;
      // A seek always reconnects, even if polling missed it.
      this.#owner.stateChanged({ ...this.state, state: 'lost' });
      this.#connected = true;
      this.#connection += 1;
      this.#owner.stateChanged(this.state);
    } catch (error) {
      throw transportError(`seeking on "${this.topic}"`, error);
    } finally {
      // Deliver the held messages. They may be from the new connection, and would not be sent again.
      const held = this.#receivedDuringSeek;
      this.#receivedDuringSeek = undefined;
      if (!this.#closed) for (const message of held) this.#arrived(message);
    }
  }

  #arrived(message: OfficialMessage): void {
    if (this.#receivedDuringSeek !== undefined) return void this.#receivedDuringSeek.push(message);
    this.pollConnection();
    let received: ReceivedMessage;
    try {
      const official = message.getMessageId();
      const id = portIdOf(official, () => this.topic);
      if (this.#dropsAtReconnect(id)) return this.requestMessage();
      if (message.getEncryptionContext?.()?.isDecryptionFailed === true) return this.#encrypted(id);
      if (this.#isBeforeSeekStart(id)) {
        // Otherwise the batch would never be acknowledged completely. If this fails, the message is redelivered.
        this.#keeper.consumer.acknowledgeId(official).catch(() => undefined);
        return this.requestMessage();
      }
      this.#ids.received(id, official);
      // A message of a batch may have been waiting in the client's queue, so it does not show that the entry was redelivered.
      if (id.batchIndex < 0) this.#nacks.forget(UnsettledIds.keyOf(id));
      received = receivedMessageOf(message, id, this.#connection);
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
    const gap = this.#gap;
    if (gap === undefined) return !this.#connected;
    const followsDropped = gap.oldestDropped !== undefined && isBefore(gap.oldestDropped, id);
    if (!this.#connected) {
      if (!followsDropped) gap.oldestDropped = id;
      return true;
    }
    this.#gap = undefined;
    const mayOvertake = gap.consumer === this.#keeper.consumer && (followsDropped || this.#ids.hasUnsettledBefore(id));
    if (mayOvertake) this.#keeper.replace(connectionLost(`the consumer of "${this.topic}"`));
    return mayOvertake;
  }

  #isBeforeSeekStart({ ledgerId, entryId, batchIndex }: MessageId): boolean {
    const start = this.#seekStart;
    return (
      start?.ledgerId === ledgerId && start.entryId === entryId && batchIndex >= 0 && batchIndex < start.batchIndex
    );
  }

  /** The entry stays unacknowledged. A dead letter would lack the metadata that is needed to decrypt it. */
  #encrypted(id: MessageId): void {
    const remedy = 'consume it with a client that has the key, or skip it, then unload the topic';
    this.#unreadable.set(
      notSupported(`entry ${UnsettledIds.keyOf(id)} of "${this.topic}" is encrypted and cannot be read; ${remedy}`),
    );
    this.#halted = this.#ordered;
    this.requestMessage();
  }

  /** The broker sends everything again, including an unreadable entry that is still there. */
  #restart(): void {
    this.#nacks.clear();
    this.#halted = false;
    this.#unreadable.clear();
    this.#owner.dropQueued(this.topic);
  }

  #nack(entry: string, id: OfficialMessageId): void {
    if (this.#closed) return;
    // The client would request only the last chunk and then wait for the others forever. A new consumer gets all of them.
    if (this.#redeliversIndividually && portIdOf(id, () => this.topic).firstChunk !== undefined)
      return this.#keeper.replace(connectionLost(`the consumer of "${this.topic}"`));
    this.#keeper.consumer.negativeAcknowledgeId(id);
    if (this.#redeliversIndividually) this.#ids.nacked(entry);
    else this.#ids.clear();
  }

  #onConnectionLost(): void {
    this.#ids.connectionLost();
    const { consumer } = this.#keeper;
    if (this.#ordered && this.#gap?.consumer !== consumer) this.#gap = { consumer, oldestDropped: undefined };
    if (this.#receivedDuringSeek !== undefined) this.#receivedDuringSeek = [];
    this.#restart();
  }

  #seekTo(to: SeekTarget): Promise<unknown> {
    const { module } = this.#official;
    if (to instanceof Date) return this.#keeper.consumer.seekTimestamp(Math.max(0, to.getTime()));
    if (to === 'earliest') return this.#keeper.consumer.seek(module.MessageId.earliest());
    if (to === 'latest') return this.#keeper.consumer.seek(module.MessageId.latest());
    return this.#keeper.consumer.seek(seekIdOf(module, to));
  }

  async #settle(what: string, settling: Promise<unknown>): Promise<void> {
    try {
      await settling;
    } catch (error) {
      throw transportError(`${what} on "${this.topic}"`, error);
    }
  }
}
