// One connection of a subscription to a topic or partition: its consumer, permits, deliveries and settlements.
import { catchIfPromise } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { ConsumerSink, DeliveredEntry } from '../../broker/dispatch/broker-consumer.js';
import { BytePool } from '../../broker/base/byte-pool.js';
import type { Stored } from '../../ports/broker-store.js';
import type { ConsumerHandle } from '../../broker/clients/consumer-handle.js';
import type { ChunkOrigin } from '../../broker/log/entry.js';
import { partitionOf } from '../../core/message/topic-name.js';
import type { SeekTarget } from '../../core/client/topic-parts.js';
import { transactionKey } from '../../core/message/transaction-id.js';
import { unackedLimitError, type UnackedScope } from '../../core/client/unacked-limit.js';
import type { StallSlot } from '../../ports/stall-slot.js';
import type { OpenTransaction } from '../../transactions/open-transaction.js';
import { BatchProgress } from './batch-progress.js';
import type { ChunkedMessages } from './chunked-messages.js';

// Messages and ids are copies of these objects, with every field overwritten. Many are alive at once, so V8 would move a
// plain literal's objects to the old generation, which makes every later garbage collection several times slower.
const ID_SHAPE: MessageId = { ledgerId: 0, entryId: 0, partition: 0, batchIndex: 0, batchSize: 0, topic: '' };
const MESSAGE_SHAPE: ReceivedMessage = {
  id: ID_SHAPE,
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
export interface LinkOwner {
  /** Per-topic state that survives reconnects. */
  readonly chunks: ChunkedMessages;
  readonly unackedStall: StallSlot;
  /** Also called without messages after a non-final chunk, so that permits are replenished. */
  onMessages(link: TopicLink, messages: readonly ReceivedMessage[]): void;
  activeChanged(link: TopicLink): void;
  afterSeek(to: SeekTarget): void;
  onDisconnected(link: TopicLink): void;
}

export class TopicLink implements ConsumerSink {
  /** Full name, with its partition. */
  readonly topic: string;
  /** Failover only. Undefined until the broker reports whether this consumer is active. */
  isActiveConsumer: boolean | undefined;
  /** Whether the topic was terminated and the subscription has acknowledged all of it. */
  hasReachedEnd = false;
  readonly #owner: LinkOwner;
  readonly #connectionGeneration: number;
  readonly #partition: number;
  readonly #pool = new BytePool();
  #handle: ConsumerHandle | undefined;
  /** Undefined if the broker tracks batches itself. */
  #batches: BatchProgress | undefined;
  /** The number of messages in the receive queue. */
  #queuedCount = 0;
  /** Permits granted minus messages received. A batch can make this negative (S-11). */
  #permits = 0;
  readonly #limitsReached = new Set<UnackedScope>();

  constructor(topic: string, connectionGeneration: number, owner: LinkOwner) {
    this.topic = topic;
    this.#connectionGeneration = connectionGeneration;
    this.#owner = owner;
    this.#partition = partitionOf(topic);
  }

  get handle(): ConsumerHandle {
    if (this.#handle === undefined) throw new Error(`the consumer of ${this.topic} is not connected yet`);
    return this.#handle;
  }

  /** @param seekTarget of the seek that ended the previous connection. Earlier messages of its batch are skipped. */
  onConnected(handle: ConsumerHandle, seekTarget?: MessageId): void {
    this.#handle = handle;
    if (!handle.batchIndexAck) this.#batches = new BatchProgress();
    if (seekTarget !== undefined)
      this.#batches?.acknowledgeThrough({ ...seekTarget, batchIndex: seekTarget.batchIndex - 1 });
  }

  /** Whether the broker may send more now. */
  get hasPermits(): boolean {
    return this.#permits > 0 && this.#limitsReached.size === 0;
  }

  /** Returns undefined if the ack is already stored. Like the methods below, covers all chunks of a message. */
  acknowledge(given: readonly MessageId[]): Stored {
    const ids = this.#batches === undefined ? given : [...given, ...this.#batches.acknowledge(given)];
    const { chunks } = this.#owner;
    const messages = chunks.findChunkedMessages(ids);
    if (messages.length === 0) return this.handle.acknowledge(ids);
    const stored = this.handle.acknowledge(chunks.entriesOf(ids));
    if (stored !== undefined) return stored.then(() => chunks.onAcksConfirmed(messages));
    chunks.onAcksConfirmed(messages);
    return undefined;
  }

  /**
   * Acknowledges the messages atomically in `transaction`, including all of their chunks.
   * @param sending Called just before the request to the broker.
   * @throws TransportError TRANSACTION_CONFLICT, TRANSACTION_ENDED, BROKER_ERROR.
   */
  async acknowledgeIn(transaction: OpenTransaction, ids: readonly MessageId[], sending: () => void): Promise<void> {
    transaction.checkAcceptsOperations();
    const { chunks } = this.#owner;
    const messages = chunks.findChunkedMessages(ids);
    const entries = messages.flatMap((message) => message.entries);
    const single = ids.filter((id) => chunks.findChunkedMessages([id]).length === 0);
    sending();
    await this.handle.acknowledgeIn(transactionKey(transaction.id), [...single, ...chunks.idsOf(entries)]);
    const committed = (): void => {
      chunks.onAcksConfirmed(messages);
      // If this fails, the batch is redelivered.
      catchIfPromise(this.#completeBatches(single));
    };
    transaction.join({ committed, aborted: () => undefined });
  }

  /** @throws TransportError NOT_SUPPORTED on Shared and Key_Shared. */
  acknowledgeCumulative(id: MessageId): Stored {
    const [completed] = this.#batches?.acknowledgeThrough(id) ?? [];
    const stored = this.handle.acknowledgeCumulative(completed ?? id);
    this.#owner.chunks.acks.onCumulativeAck(id);
    return stored;
  }

  /** Like `acknowledgeIn`, for all messages up to and including `id`. */
  async acknowledgeCumulativeIn(transaction: OpenTransaction, id: MessageId, sending: () => void): Promise<void> {
    transaction.checkAcceptsOperations();
    sending();
    await this.handle.acknowledgeCumulativeIn(transactionKey(transaction.id), id);
    const committed = (): void => {
      this.#owner.chunks.acks.onCumulativeAck(id);
      const batch = Array.from({ length: id.batchIndex + 1 }, (_, batchIndex) => ({ ...id, batchIndex }));
      catchIfPromise(this.#completeBatches(batch));
    };
    transaction.join({ committed, aborted: () => undefined });
  }

  redeliver(ids: readonly MessageId[]): void {
    this.handle.redeliver(this.#owner.chunks.releaseForRedelivery(ids));
  }

  redeliverAll(): void {
    this.#owner.chunks.discardIncompleteChunks();
    this.handle.redeliverAll();
  }

  /** Chunked messages do not block their key (K-43). Their redelivery is requested when the retry is due. */
  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    const { chunks } = this.#owner;
    const whole = nacked.filter((id) => chunks.findChunkedMessages([id]).length === 0);
    this.handle.negativeAcknowledgeOrdered(whole, chunks.releaseForRedelivery(returned));
  }

  seek(to: SeekTarget): void {
    this.handle.seek(this.#owner.chunks.seekTarget(to));
    this.#owner.afterSeek(to);
  }

  /** Call when this many of the link's messages leave the receive queue. */
  onDequeued(messages: number): void {
    this.#queuedCount -= messages;
    if (this.#limitsReached.size > 0) this.#reportUnackedLimit();
  }

  /**
   * Grants permits to keep `target` messages queued or in flight, in groups of half the target like Pulsar's clients
   * (S-10). Only a batch can exceed the target.
   */
  grantPermitsUpTo(target: number): void {
    const missing = target - this.#queuedCount - this.#permits;
    if (missing < 1 || missing < Math.floor(target / 2)) return;
    this.#permits += missing;
    this.handle.flow(missing);
  }

  deliver(delivered: DeliveredEntry): void {
    const { entry, unacked } = delivered;
    if (entry.chunk !== undefined) return this.#deliverChunk(delivered, entry.chunk);
    const messages: ReceivedMessage[] = [];
    const left = this.#batches?.unacknowledged(delivered);
    for (let index = 0; index < entry.messageCount; index++) {
      if (unacked?.has(index) !== false && left?.has(index) !== false)
        messages.push(this.#toReceivedMessage(delivered, index));
    }
    this.#permits -= unacked?.count ?? entry.messageCount;
    this.#queuedCount += messages.length;
    this.#owner.onMessages(this, messages);
  }

  /** Queues a message whose entries arrived earlier. */
  enqueueMessage(message: ReceivedMessage): void {
    this.#queuedCount += 1;
    this.#owner.onMessages(this, [message]);
  }

  unackedLimit(scope: UnackedScope, reached: boolean): void {
    if (reached) this.#limitsReached.add(scope);
    else this.#limitsReached.delete(scope);
    this.#reportUnackedLimit();
  }

  /** A consumer that is still working through its queue is not stalled. */
  #reportUnackedLimit(): void {
    const [scope] = this.#limitsReached;
    const { unackedStall } = this.#owner;
    if (scope === undefined) return unackedStall.clear();
    const setting = scope === 'consumer' ? 'maxUnackedPerConsumer' : 'maxUnackedPerSubscription';
    if (this.#queuedCount === 0) unackedStall.set(unackedLimitError(scope, this.topic, setting));
  }

  activeChanged(active: boolean): void {
    this.isActiveConsumer = active;
    this.#owner.activeChanged(this);
  }

  disconnected(): void {
    this.#owner.onDisconnected(this);
  }

  endOfTopic(): void {
    this.hasReachedEnd = true;
  }

  async #completeBatches(ids: readonly MessageId[]): Promise<void> {
    const completed = this.#batches?.acknowledge(ids) ?? [];
    if (completed.length > 0) await this.handle.acknowledge(completed);
  }

  /** Only the last chunk takes up space in the receive queue. */
  #deliverChunk(delivered: DeliveredEntry, chunk: ChunkOrigin): void {
    const whole = this.#owner.chunks.addChunk(this.#toReceivedMessage(delivered, 0), chunk);
    this.#permits -= 1;
    if (whole !== undefined) this.#queuedCount += 1;
    this.#owner.onMessages(this, whole === undefined ? [] : [whole]);
  }

  #toReceivedMessage(delivered: DeliveredEntry, index: number): ReceivedMessage {
    const { entry, ledgerId, entryId, redeliveryCount } = delivered;
    const { batchSize } = entry;
    const message = entry.messageAt(index);
    const payload = message.payload;
    return {
      ...MESSAGE_SHAPE,
      id: {
        ...ID_SHAPE,
        ledgerId,
        entryId,
        partition: this.#partition,
        batchIndex: batchSize === 0 ? -1 : index,
        batchSize,
        topic: this.topic,
      },
      // Copy the bytes, so that a handler that modifies them does not affect redeliveries.
      payload: payload === null ? null : this.#pool.copy(payload),
      key: message.key instanceof Uint8Array ? this.#pool.copy(message.key) : message.key,
      orderingKey: message.orderingKey && this.#pool.copy(message.orderingKey),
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
