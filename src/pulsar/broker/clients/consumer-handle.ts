// The client's handle to a connected consumer. After a seek or unload disconnects it, calls fail with CONNECTION_LOST
// and permits are ignored.
import { alreadyClosed, notSupported } from '../base/broker-errors.js';
import { PulseworkError, TransportError, describeValue } from '../../../core/base/errors.js';
import {
  checkMessageId,
  checkMessageIdList,
  formatMessageId,
  type MessageId,
} from '../../../core/message/message-id.js';
import { isMessageIdTarget } from '../../../core/client/topic-parts.js';
import type { BrokerConsumer } from '../dispatch/broker-consumer.js';
import type { Stored } from '../../../ports/broker-store.js';
import type { ConsumerConnection } from './consumer-connection.js';
import type { BrokerTopic } from '../topics/broker-topic.js';
import { whenAllStored, type TopicSubscription } from '../topics/topic-subscription.js';
import type { EntryId, MessagePosition } from '../log/entry.js';
import { alreadyAcknowledgedError } from '../transactions/pending-ack-errors.js';

/** @advanced */
export class ConsumerHandle {
  /** Full name of the topic, with its partition. */
  readonly topic: string;
  readonly #topic: BrokerTopic;
  readonly #subscription: TopicSubscription;
  readonly #consumer: BrokerConsumer;
  readonly #connection: ConsumerConnection;
  #closed = false;

  constructor(
    topic: BrokerTopic,
    subscription: TopicSubscription,
    consumer: BrokerConsumer,
    connection: ConsumerConnection,
  ) {
    this.topic = topic.name;
    this.#topic = topic;
    this.#subscription = subscription;
    this.#consumer = consumer;
    this.#connection = connection;
  }

  /** If false, the client has to track batches and acknowledge each one as a whole. */
  get batchIndexAck(): boolean {
    return this.#subscription.batchIndexAck;
  }

  /** The topic's last stored entry, without a batch index. Undefined if there is none. */
  lastMessage(): MessageId | undefined {
    this.#checkConnected();
    return this.#topic.lastMessage();
  }

  /** Returns the number of messages in a producer batch, or 0 if the entry is unknown or not a batch. */
  batchSizeOf({ ledgerId, entryId }: EntryId): number {
    const { log } = this.#topic;
    return log.entryAt(log.positionOf(ledgerId, entryId) ?? -1)?.batchSize ?? 0;
  }

  /** Whether this is an acknowledged message of a batch that still has unacknowledged messages. */
  isAcknowledgedInBatch({ ledgerId, entryId, batchIndex }: MessageId): boolean {
    const position = this.#topic.log.positionOf(ledgerId, entryId) ?? -1;
    return batchIndex >= 0 && this.#subscription.cursor.unackedOf(position)?.has(batchIndex) === false;
  }

  /** Returns the topic's last deliverable entry and the mark-delete position. An entry id of -1 means none. */
  positions(): { readonly lastReadable: EntryId; readonly markDelete: EntryId } {
    const { log } = this.#topic;
    let end = log.readEnd;
    while (end > log.first && log.entryAt(end - 1) === undefined) end -= 1;
    const markDelete = log.entryIdBefore(this.#subscription.cursor.markDelete + 1);
    return { lastReadable: log.entryIdBefore(end), markDelete };
  }

  /** Lets the broker send this many more messages. @throws PulseworkError CONFIGURATION_INVALID unless positive. */
  flow(permits: number): void {
    if (!Number.isSafeInteger(permits) || permits < 1) {
      const rule = `permits must be a positive integer, got ${describeValue(permits)}`;
      throw new PulseworkError('CONFIGURATION_INVALID', rule);
    }
    this.#checkOpen();
    // Ignore permits for a consumer that the broker closed, as a broken connection would.
    if (!this.#consumer.connected) return;
    this.#consumer.grantPermits(permits);
    this.#subscription.reconcileTransactions();
    this.#topic.transactions.reconcileIfDue();
    this.#subscription.wake();
  }

  /** Acknowledges messages. Returns undefined if no write is pending. Ignores unknown or acknowledged ids. */
  acknowledge(ids: readonly MessageId[]): Stored {
    this.#checkConnected();
    const stored: Stored[] = [];
    for (const place of this.#positionsOf(ids)) {
      const one = this.#subscription.acknowledge(this.#consumer, place);
      if (one !== undefined) stored.push(one);
    }
    this.#subscription.wake();
    return this.#connection.receipt(whenAllStored(stored));
  }

  /**
   * Acknowledges all messages or none in the transaction with this key. They are withheld while it is open,
   * acknowledged on commit and redelivered on abort. After a store error the result is unknown, so
   * abort.
   * @throws TransportError TRANSACTION_CONFLICT; TRANSACTION_ENDED; NOT_ALLOWED if transactions are disabled;
   * BROKER_ERROR (retriable).
   */
  async acknowledgeIn(transaction: string, ids: readonly MessageId[]): Promise<void> {
    this.#checkConnected();
    checkMessageIdList(ids);
    const places = ids.map((id) => this.#transactionalAckPosition(transaction, id));
    await this.#connection.receipt(this.#subscription.acknowledgeIn(transaction, places));
  }

  /**
   * Acknowledges cumulatively in a transaction.
   * @throws TransportError as for cumulative and transactional acknowledgements.
   */
  async acknowledgeCumulativeIn(transaction: string, id: MessageId): Promise<void> {
    this.checkCumulative();
    const place = this.#transactionalAckPosition(transaction, id);
    await this.#connection.receipt(this.#subscription.acknowledgeUpToIn(transaction, place));
  }

  /** @throws TransportError NOT_SUPPORTED on Shared and Key_Shared. */
  acknowledgeCumulative(id: MessageId): Stored {
    this.checkCumulative();
    const place = this.#positionOf(id);
    if (place === undefined) return undefined;
    return this.#connection.receipt(this.#subscription.acknowledgeUpTo(this.#consumer, place));
  }

  /** @throws TransportError NOT_SUPPORTED on Shared and Key_Shared. */
  checkCumulative(): void {
    this.#checkConnected();
    const { type, name } = this.#subscription;
    if (type !== 'shared' && type !== 'key-shared') return;
    const rule = `cumulative acknowledgement needs an exclusive or failover subscription; "${name}" is ${type}`;
    throw notSupported(rule);
  }

  /** Redelivers whole entries, ignoring ids not pending here. Exclusive and Failover redeliver everything. */
  redeliver(ids: readonly MessageId[]): void {
    this.#checkConnected();
    const positions = new Set(this.#positionsOf(ids).map(({ position }) => position));
    this.#subscription.redeliver(this.#consumer, positions);
  }

  /**
   * `nacked` entries stay pending, and ordered Key_Shared blocks their keys until they are acknowledged. `returned`
   * entries are redelivered with an unchanged count (PIP-493). Applies to whole entries and ignores ids
   * not pending on this consumer.
   * @throws PulseworkError MESSAGE_ID_INVALID for an entry in both arrays.
   */
  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    this.#checkOpen();
    const failed = new Set(this.#positionsOf(nacked).map(({ position }) => position));
    const given = new Set(this.#positionsOf(returned).map(({ position }) => position));
    const both = returned.find((id) => failed.has(this.#positionOf(id)?.position ?? -1));
    if (both !== undefined) {
      const rule = `entry ${formatMessageId({ ...both, batchIndex: -1 })} cannot be both negatively acknowledged and returned in one request`;
      throw new PulseworkError('MESSAGE_ID_INVALID', rule);
    }
    // This command has no response. After a disconnect, everything is redelivered anyway.
    if (!this.#consumer.connected) return;
    this.#connection.onOrderedNack(returned);
    this.#subscription.negativeAcknowledgeOrdered(this.#consumer, failed, given);
  }

  /** Redelivers all unacknowledged messages of this consumer, including prefetched ones. */
  redeliverAll(): void {
    this.#checkConnected();
    this.#subscription.redeliver(this.#consumer, [...this.#consumer.pending.keys()]);
  }

  /**
   * Resets the subscription to the target and disconnects consumers, including this one.
   * @throws PulseworkError MESSAGE_ID_INVALID for an invalid target.
   */
  seek(to: MessageId | Date | 'earliest' | 'latest'): void {
    this.#checkConnected();
    isMessageIdTarget(to);
    // A non-persistent topic has no history to seek in.
    if (this.#topic.isVolatile) return;
    this.#subscription.seek(this.#resolveSeekPosition(to));
  }

  /**
   * Deletes the subscription and its backlog, and closes this consumer.
   * @throws TransportError BROKER_ERROR, retriable, unless this is the only connected consumer.
   */
  unsubscribe(): void {
    this.#checkConnected();
    const { consumers, name } = this.#subscription;
    if (consumers.length !== 1 || consumers[0] !== this.#consumer) {
      const text = 'Unconnected or shared consumer attempting to unsubscribe';
      throw new TransportError('BROKER_ERROR', `${this.#describeConsumer()}: ${text}`, { retriable: true });
    }
    this.close();
    this.#topic.deleteSubscription(name);
  }

  /** Closes the consumer. Its unacknowledged messages are redelivered with unchanged redelivery counts. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#subscription.disconnect(this.#consumer);
    this.#connection.closed();
  }

  /** A trimmed entry was acknowledged by every subscription (T-10). */
  #transactionalAckPosition(transaction: string, id: MessageId): MessagePosition {
    const place = this.#positionOf(id);
    if (place !== undefined) return place;
    throw alreadyAcknowledgedError({ topic: this.topic, subscription: this.#subscription.name, transaction }, id);
  }

  #resolveSeekPosition(to: MessageId | Date | 'earliest' | 'latest'): MessagePosition {
    const { log } = this.#topic;
    if (to === 'earliest') return { position: log.first, batchIndex: -1 };
    if (to === 'latest') return { position: log.end, batchIndex: -1 };
    if (to instanceof Date) return { position: log.positionAt(to.getTime()), batchIndex: -1 };
    return this.#positionOf(to) ?? { position: log.nearestPositionOf(to.ledgerId, to.entryId), batchIndex: -1 };
  }

  /** Validates all ids first, so that one invalid id fails the whole call. */
  #positionsOf(ids: readonly MessageId[]): readonly MessagePosition[] {
    checkMessageIdList(ids);
    return ids.map((id) => this.#positionOf(id)).filter((place) => place !== undefined);
  }

  #positionOf(id: MessageId): MessagePosition | undefined {
    checkMessageId(id);
    const position = this.#topic.log.positionOf(id.ledgerId, id.entryId);
    return position === undefined ? undefined : { position, batchIndex: id.batchIndex };
  }

  #checkOpen(): void {
    if (this.#closed) throw alreadyClosed(this.#describeConsumer());
  }

  #checkConnected(): void {
    this.#checkOpen();
    if (this.#consumer.connected) return;
    const text = `${this.#describeConsumer()} was disconnected by the broker and must subscribe again`;
    throw new TransportError('CONNECTION_LOST', text, { retriable: true });
  }

  #describeConsumer(): string {
    return `consumer "${this.#consumer.name}" of subscription "${this.#subscription.name}"`;
  }
}
