// One connection of a subscription to a topic or partition: its consumer, permits, deliveries and settlements.
import { catchIfPromise } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { ConsumerSink, DeliveredEntry } from '../broker/dispatch/broker-consumer.js';
import { BytePool } from '../broker/base/byte-pool.js';
import type { Stored } from '../../ports/broker-store.js';
import type { ConsumerHandle } from '../broker/clients/consumer-handle.js';
import type { ChunkOrigin } from '../broker/log/entry.js';
import { isNonPersistentTopic, partitionOf } from '../../core/message/topic-name.js';
import type { SeekTarget } from '../../core/client/topic-parts.js';
import { transactionKey } from '../../core/message/transaction-id.js';
import { unackedLimitError, type UnackedScope } from '../../core/client/unacked-limit.js';
import type { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { OpenTransaction } from '../shared/transactions/open-transaction.js';
import { BatchAckTracker } from './batch-ack-tracker.js';
import type { ChunkedMessages } from './chunked-messages.js';

// Messages and ids are copies of these objects, with every field overwritten. Many are alive at once, so V8 would move a
// plain literal's objects to the old generation, which makes every later garbage collection several times slower.
const MESSAGE_ID_TEMPLATE: MessageId = {
  ledgerId: 0,
  entryId: 0,
  partition: 0,
  batchIndex: 0,
  batchSize: 0,
  topic: '',
};
const MESSAGE_TEMPLATE: ReceivedMessage = {
  id: MESSAGE_ID_TEMPLATE,
  payload: null,
  key: undefined,
  orderingKey: undefined,
  schema: undefined,
  properties: {},
  eventTimeMs: undefined,
  deliverAtMs: undefined,
  publishTimeMs: 0,
  redeliveryCount: 0,
  producerName: undefined,
  connection: 0,
};

/** Callbacks from a link to its subscription. */
export interface TopicLinkOwner {
  /** Per-topic state that survives reconnects. */
  readonly chunkedMessages: ChunkedMessages;
  readonly unackedLimitStall: OperationStallTracker;
  /** Also called without messages after a non-final chunk, so that permits are replenished. */
  onMessages(link: TopicLink, messages: readonly ReceivedMessage[]): void;
  onActiveConsumerChanged(link: TopicLink): void;
  afterSeek(to: SeekTarget): void;
  onDisconnected(link: TopicLink): void;
}

export class TopicLink implements ConsumerSink {
  /** Full name, with its partition. */
  readonly topic: string;
  /** Failover only. Undefined until the broker reports whether this consumer is active. */
  isActiveConsumer: boolean | undefined;
  /** Whether the topic was terminated and the subscription has acknowledged all of it. */
  hasReachedEndOfTopic = false;
  readonly #owner: TopicLinkOwner;
  readonly #connectionGeneration: number;
  readonly #partition: number;
  readonly #bytePool = new BytePool();
  #consumerHandle: ConsumerHandle | undefined;
  /** Undefined if the broker tracks batches itself, and on a non-persistent topic, whose batches share one position. */
  #batchAckTracker: BatchAckTracker | undefined;
  /** The number of messages in the receive queue. */
  #queuedMessageCount = 0;
  /** Permits granted minus messages received. A batch can make this negative (S-11). */
  #availablePermits = 0;
  readonly #reachedUnackedLimits = new Set<UnackedScope>();

  constructor(topic: string, connectionGeneration: number, owner: TopicLinkOwner) {
    this.topic = topic;
    this.#connectionGeneration = connectionGeneration;
    this.#owner = owner;
    this.#partition = partitionOf(topic);
  }

  get consumerHandle(): ConsumerHandle {
    if (this.#consumerHandle === undefined) throw new Error(`the consumer of ${this.topic} is not connected yet`);
    return this.#consumerHandle;
  }

  /** @param seekTarget of the seek that ended the previous connection. Earlier messages of its batch are skipped. */
  onConnected(handle: ConsumerHandle, seekTarget?: MessageId): void {
    this.#consumerHandle = handle;
    if (!handle.batchIndexAck && !isNonPersistentTopic(this.topic)) this.#batchAckTracker = new BatchAckTracker();
    if (seekTarget !== undefined) {
      this.#batchAckTracker?.acknowledgeThrough({ ...seekTarget, batchIndex: seekTarget.batchIndex - 1 });
    }
  }

  /** Whether the broker may send more now. */
  get hasPermits(): boolean {
    return this.#availablePermits > 0 && this.#reachedUnackedLimits.size === 0;
  }

  /** Returns undefined if the ack is already stored. Like the methods below, covers all chunks of a message. */
  acknowledge(given: readonly MessageId[]): Stored {
    const ids = this.#batchAckTracker === undefined ? given : [...given, ...this.#batchAckTracker.acknowledge(given)];
    const { chunkedMessages } = this.#owner;
    const messages = chunkedMessages.findChunkedMessages(ids);
    if (messages.length === 0) return this.consumerHandle.acknowledge(ids);
    const stored = this.consumerHandle.acknowledge(chunkedMessages.expandToChunkIds(ids));
    if (stored !== undefined) return stored.then(() => chunkedMessages.onAcksConfirmed(messages));
    chunkedMessages.onAcksConfirmed(messages);
    return undefined;
  }

  /**
   * Acknowledges the messages atomically in `transaction`, including all of their chunks.
   * @param sending Called just before the request to the broker.
   * @throws TransportError TRANSACTION_CONFLICT, TRANSACTION_ENDED, BROKER_ERROR.
   */
  async acknowledgeInTransaction(
    transaction: OpenTransaction,
    ids: readonly MessageId[],
    sending: () => void,
  ): Promise<void> {
    transaction.checkAcceptsOperations();
    const { chunkedMessages } = this.#owner;
    const messages = chunkedMessages.findChunkedMessages(ids);
    const entries = messages.flatMap((message) => message.entries);
    const single = ids.filter((id) => chunkedMessages.findChunkedMessages([id]).length === 0);
    sending();
    await this.consumerHandle.acknowledgeIn(transactionKey(transaction.id), [
      ...single,
      ...chunkedMessages.toMessageIds(entries),
    ]);
    const committed = (): void => {
      chunkedMessages.onAcksConfirmed(messages);
      // If this fails, the batch is redelivered.
      catchIfPromise(this.#acknowledgeCompletedBatches(single));
    };
    transaction.addOutcomeListener({ onCommitted: committed, onAborted: () => undefined });
  }

  /** @throws TransportError NOT_SUPPORTED on Shared and Key_Shared. */
  acknowledgeCumulative(id: MessageId): Stored {
    const [completed] = this.#batchAckTracker?.acknowledgeThrough(id) ?? [];
    const stored = this.consumerHandle.acknowledgeCumulative(completed ?? id);
    this.#owner.chunkedMessages.acks.onCumulativeAck(id);
    return stored;
  }

  /** Like `acknowledgeInTransaction`, for all messages up to and including `id`. */
  async acknowledgeCumulativeInTransaction(
    transaction: OpenTransaction,
    id: MessageId,
    sending: () => void,
  ): Promise<void> {
    transaction.checkAcceptsOperations();
    sending();
    await this.consumerHandle.acknowledgeCumulativeIn(transactionKey(transaction.id), id);
    const committed = (): void => {
      this.#owner.chunkedMessages.acks.onCumulativeAck(id);
      const batch = Array.from({ length: id.batchIndex + 1 }, (_, batchIndex) => ({ ...id, batchIndex }));
      catchIfPromise(this.#acknowledgeCompletedBatches(batch));
    };
    transaction.addOutcomeListener({ onCommitted: committed, onAborted: () => undefined });
  }

  redeliver(ids: readonly MessageId[]): void {
    this.consumerHandle.redeliver(this.#owner.chunkedMessages.releaseForRedelivery(ids));
  }

  redeliverAll(): void {
    this.#owner.chunkedMessages.discardIncompleteChunks();
    this.consumerHandle.redeliverAll();
  }

  /** Chunked messages do not block their key (K-43). Their redelivery is requested when the retry is due. */
  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    const { chunkedMessages } = this.#owner;
    const whole = nacked.filter((id) => chunkedMessages.findChunkedMessages([id]).length === 0);
    this.consumerHandle.negativeAcknowledgeOrdered(whole, chunkedMessages.releaseForRedelivery(returned));
  }

  seek(to: SeekTarget): void {
    this.consumerHandle.seek(this.#owner.chunkedMessages.resolveSeekTarget(to));
    this.#owner.afterSeek(to);
  }

  /** Call when this many of the link's messages leave the receive queue. */
  onDequeued(messages: number): void {
    this.#queuedMessageCount -= messages;
    if (this.#reachedUnackedLimits.size > 0) this.#reportUnackedLimit();
  }

  /**
   * Grants permits to keep `target` messages queued or in flight, in groups of half the target like Pulsar's clients
   * (S-10). Only a batch can exceed the target.
   */
  grantPermitsUpTo(target: number): void {
    const missing = target - this.#queuedMessageCount - this.#availablePermits;
    if (missing < 1 || missing < Math.floor(target / 2)) return;
    this.#availablePermits += missing;
    this.consumerHandle.flow(missing);
  }

  deliver(delivered: DeliveredEntry): void {
    const { entry, unacked } = delivered;
    if (entry.chunk !== undefined) return this.#deliverChunk(delivered, entry.chunk);
    const messages: ReceivedMessage[] = [];
    const left = this.#batchAckTracker?.unackedIndexesOf(delivered);
    for (let index = 0; index < entry.messageCount; index++) {
      if (unacked?.has(index) !== false && left?.has(index) !== false) {
        messages.push(this.#toReceivedMessage(delivered, index));
      }
    }
    this.#availablePermits -= unacked?.count ?? entry.messageCount;
    this.#queuedMessageCount += messages.length;
    this.#owner.onMessages(this, messages);
  }

  /** Queues a message whose entries arrived earlier. */
  enqueueMessage(message: ReceivedMessage): void {
    this.#queuedMessageCount += 1;
    this.#owner.onMessages(this, [message]);
  }

  unackedLimit(scope: UnackedScope, reached: boolean): void {
    if (reached) this.#reachedUnackedLimits.add(scope);
    else this.#reachedUnackedLimits.delete(scope);
    this.#reportUnackedLimit();
  }

  /** A consumer that is still working through its queue is not stalled. */
  #reportUnackedLimit(): void {
    const [scope] = this.#reachedUnackedLimits;
    const { unackedLimitStall } = this.#owner;
    if (scope === undefined) return unackedLimitStall.clear();
    const setting = scope === 'consumer' ? 'maxUnackedPerConsumer' : 'maxUnackedPerSubscription';
    if (this.#queuedMessageCount === 0) unackedLimitStall.set(unackedLimitError(scope, this.topic, setting));
  }

  activeChanged(active: boolean): void {
    this.isActiveConsumer = active;
    this.#owner.onActiveConsumerChanged(this);
  }

  disconnected(): void {
    this.#owner.onDisconnected(this);
  }

  endOfTopic(): void {
    this.hasReachedEndOfTopic = true;
  }

  async #acknowledgeCompletedBatches(ids: readonly MessageId[]): Promise<void> {
    const completed = this.#batchAckTracker?.acknowledge(ids) ?? [];
    if (completed.length > 0) await this.consumerHandle.acknowledge(completed);
  }

  /** Only the last chunk takes up space in the receive queue. */
  #deliverChunk(delivered: DeliveredEntry, chunk: ChunkOrigin): void {
    const whole = this.#owner.chunkedMessages.addChunk(this.#toReceivedMessage(delivered, 0), chunk);
    this.#availablePermits -= 1;
    if (whole !== undefined) this.#queuedMessageCount += 1;
    this.#owner.onMessages(this, whole === undefined ? [] : [whole]);
  }

  #toReceivedMessage(delivered: DeliveredEntry, index: number): ReceivedMessage {
    const { entry, ledgerId, entryId, redeliveryCount } = delivered;
    const { batchSize } = entry;
    const message = entry.messageAt(index);
    const payload = message.payload;
    return {
      ...MESSAGE_TEMPLATE,
      id: {
        ...MESSAGE_ID_TEMPLATE,
        ledgerId,
        entryId,
        partition: this.#partition,
        batchIndex: batchSize === 0 ? -1 : index,
        batchSize,
        topic: this.topic,
      },
      // Copy the bytes, so that a handler that modifies them does not affect redeliveries.
      payload: payload === null ? null : this.#bytePool.copy(payload),
      key: message.key instanceof Uint8Array ? this.#bytePool.copy(message.key) : message.key,
      orderingKey: message.orderingKey && this.#bytePool.copy(message.orderingKey),
      schema: message.schema,
      properties: message.properties,
      eventTimeMs: message.eventTimeMs,
      deliverAtMs: message.deliverAtMs,
      publishTimeMs: entry.publishTimeMs,
      redeliveryCount,
      producerName: entry.producerName,
      connection: this.#connectionGeneration,
    };
  }
}
