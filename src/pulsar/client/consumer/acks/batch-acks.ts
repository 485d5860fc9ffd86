// Tracks the unacknowledged messages of each batch. Broker-side tracking is optional and is lost when a topic moves, so
// the whole entry is acknowledged once this consumer has acknowledged all its messages. A batch is kept until the
// broker confirms, so that a lost acknowledgement can be repeated unchanged.
import { evictOldest } from '../../../../core/base/bounded.js';
import { comparePositions, positionKey } from '../../../../core/client/entry-order.js';
import { PulseworkError } from '../../../../core/base/errors.js';
import { EntryMap } from '../../../../core/client/entry-map.js';
import { formatMessageId, type EntryPosition, type MessageId } from '../../../../core/message/message-id.js';
import type { SeekTarget } from '../../../../core/client/topic-parts.js';
import { AckSet, MAX_BATCH_SIZE } from '../../../../core/client/ack-set.js';
import type { MessageIdData } from '../../protocol/message-metadata.js';

/** How many partly acknowledged batches to remember that were returned or delivered to another consumer. */
const MAX_REMEMBERED_NACKED_BATCHES = 1_000;

/** The acknowledgement state of one batch. */
export class BatchAckState {
  readonly position: EntryPosition;
  /** Deliverable messages. A message that the broker withholds may be redelivered if its transaction aborts. */
  deliverableIndexes: AckSet;
  /** Messages that this consumer has not acknowledged. Only this set is sent to the broker. */
  readonly unackedIndexes: AckSet;

  constructor(position: EntryPosition, deliverable: AckSet) {
    this.position = position;
    this.deliverableIndexes = deliverable;
    this.unackedIndexes = new AckSet(deliverable.size);
  }

  acknowledge(index: number): void {
    this.deliverableIndexes.clear(index);
    this.unackedIndexes.clear(index);
  }

  acknowledgeThrough(index: number): void {
    this.deliverableIndexes.clearThrough(index);
    this.unackedIndexes.clearThrough(index);
  }

  /** Builds an id that covers every acknowledgement so far. */
  toMessageIdData(): MessageIdData {
    const { ledgerId, entryId } = this.position;
    if (this.unackedIndexes.isEmpty) return { ledgerId, entryId };
    return { ledgerId, entryId, ackSet: this.unackedIndexes.words(), batchSize: this.unackedIndexes.size };
  }
}

/** The target of an acknowledgement: an entry, or a batch whose state is read at send time. */
export type AckItem = MessageIdData | BatchAckState;

export function ackItemToIdData(item: AckItem): MessageIdData {
  return item instanceof BatchAckState ? item.toMessageIdData() : item;
}

export class BatchAcks {
  readonly #receivedBatches = new EntryMap<BatchAckState>();
  /** Keyed by position, oldest first. */
  readonly #nackedBatches = new Map<string, BatchAckState>();
  /** The `own` sets of partly acknowledged batches from earlier registrations. Keyed by position, oldest first. */
  readonly #ackSetsBeforeReconnect = new Map<string, AckSet>();
  /** Applies to the next registration only: after that, somebody else may have moved the cursor. */
  #seekTarget: MessageId | undefined;

  /**
   * Records an arriving batch. Indexes that this consumer has already acknowledged are not delivered again.
   * @param deliverable the unacknowledged indexes according to the broker.
   * @param compacted the indexes removed by compaction.
   */
  recordReceivedBatch(position: EntryPosition, deliverable: AckSet, compacted?: AckSet): BatchAckState {
    let entry = this.#findBatch(position);
    if (entry?.deliverableIndexes.size === deliverable.size) {
      deliverable.intersect(entry.unackedIndexes.words());
      entry.deliverableIndexes = deliverable;
    } else entry = new BatchAckState(position, deliverable);
    if (this.#ackSetsBeforeReconnect.size > 0) this.#restoreAckState(entry);
    if (compacted !== undefined) entry.unackedIndexes.subtract(compacted);
    if (this.#nackedBatches.size > 0) this.#nackedBatches.delete(positionKey(position));
    this.#receivedBatches.set(position, entry);
    return entry;
  }

  /** @throws PulseworkError MESSAGE_ID_INVALID for a message of a batch whose size is neither given nor known. */
  checkMessageId(id: MessageId): void {
    if (id.batchIndex < 0 || (id.batchSize > id.batchIndex && id.batchSize <= MAX_BATCH_SIZE)) return;
    if (this.#findBatch(id) !== undefined) return;
    const rule = `message id ${formatMessageId(id)} refers to a batched message and needs a valid batchSize, got ${id.batchSize}`;
    throw new PulseworkError('MESSAGE_ID_INVALID', rule);
  }

  /** The size of the message's batch. `id` must have passed `checkMessageId`. */
  batchSizeOf(id: MessageId): number {
    return this.#findBatch(id)?.deliverableIndexes.size ?? id.batchSize;
  }

  /** The batch's ack set in wire format, or undefined for an unknown batch. */
  deliverableAckSetOf(position: EntryPosition): readonly bigint[] | undefined {
    return this.#findBatch(position)?.deliverableIndexes.words();
  }

  /** Returns the item to send to acknowledge `id`, which must have passed `checkMessageId`. */
  acknowledge(id: MessageId): AckItem {
    if (id.batchIndex < 0) return this.#wholeEntryId(id);
    const entry = this.#findOrCreateBatch(id);
    entry.acknowledge(id.batchIndex);
    return entry;
  }

  /**
   * Returns the items for a cumulative acknowledgement, one per command. Inside a batch, the previous entry is
   * acknowledged first, because a broker without batch index tracking ignores a partial acknowledgement.
   */
  acknowledgeThrough(id: MessageId): readonly AckItem[] {
    for (const entry of this.#receivedBatches.values()) {
      if (comparePositions(entry.position, id) < 0) this.#receivedBatches.delete(entry.position);
    }
    if (id.batchIndex < 0) return [this.#wholeEntryId(id)];
    const entry = this.#findOrCreateBatch(id);
    entry.acknowledgeThrough(id.batchIndex);
    if (entry.unackedIndexes.isEmpty) return [entry];
    return [{ ledgerId: id.ledgerId, entryId: id.entryId - 1 }, entry];
  }

  /** Call when the broker has confirmed `item`. */
  onAckConfirmed(item: AckItem): void {
    if (item instanceof BatchAckState && item.deliverableIndexes.isEmpty) this.#removeBatch(item);
  }

  /** Call when an entry is returned to the broker, which may deliver it to another consumer. */
  markNacked(position: EntryPosition): void {
    const entry = this.#receivedBatches.get(position);
    if (entry === undefined) return;
    this.#receivedBatches.delete(position);
    if (entry.unackedIndexes.count < entry.unackedIndexes.size) this.#rememberNacked(entry);
  }

  markAllNacked(): void {
    for (const { position } of this.#receivedBatches.values()) this.markNacked(position);
  }

  /** Call after a seek. A broker without batch index acknowledgement also sends the part of a batch before the target. */
  onSeekCompleted(to: SeekTarget, partition: number): void {
    const isInBatch =
      typeof to === 'object' && !(to instanceof Date) && to.batchIndex > 0 && to.batchIndex < to.batchSize;
    this.#seekTarget = isInBatch ? { ...to, partition } : undefined;
  }

  /** Starts a new registration. */
  resetAfterSubscribe(): void {
    for (const { position, unackedIndexes } of [...this.#nackedBatches.values(), ...this.#receivedBatches.values()]) {
      const earlier = this.#ackSetsBeforeReconnect.get(positionKey(position));
      if (earlier !== undefined) earlier.intersect(unackedIndexes.words());
      else if (unackedIndexes.count < unackedIndexes.size) {
        this.#ackSetsBeforeReconnect.set(positionKey(position), unackedIndexes);
      }
    }
    evictOldest(this.#ackSetsBeforeReconnect, MAX_REMEMBERED_NACKED_BATCHES);
    this.#receivedBatches.clear();
    this.#nackedBatches.clear();
    if (this.#seekTarget !== undefined) {
      this.#findOrCreateBatch(this.#seekTarget).acknowledgeThrough(this.#seekTarget.batchIndex - 1);
    }
    this.#seekTarget = undefined;
  }

  /**
   * A broker without batch index acknowledgement withholds committed messages, but still needs an acknowledgement of the
   * whole entry. Messages that it does redeliver are not restored, because the cursor may have been reset.
   */
  #restoreAckState({ position, deliverableIndexes, unackedIndexes }: BatchAckState): void {
    const earlier = this.#ackSetsBeforeReconnect.get(positionKey(position));
    this.#ackSetsBeforeReconnect.delete(positionKey(position));
    if (earlier?.size !== unackedIndexes.size) return;
    for (let index = 0; index < unackedIndexes.size; index++) {
      if (!earlier.has(index) && !deliverableIndexes.has(index)) unackedIndexes.clear(index);
    }
  }

  #findBatch(position: EntryPosition): BatchAckState | undefined {
    return (
      this.#receivedBatches.get(position) ??
      (this.#nackedBatches.size === 0 ? undefined : this.#nackedBatches.get(positionKey(position)))
    );
  }

  #findOrCreateBatch(id: MessageId): BatchAckState {
    const { ledgerId, entryId, partition } = id;
    return (
      this.#findBatch(id) ??
      this.#rememberNacked(new BatchAckState({ ledgerId, entryId, partition }, new AckSet(id.batchSize)))
    );
  }

  #rememberNacked(entry: BatchAckState): BatchAckState {
    this.#nackedBatches.set(positionKey(entry.position), entry);
    evictOldest(this.#nackedBatches, MAX_REMEMBERED_NACKED_BATCHES);
    return entry;
  }

  #wholeEntryId(id: MessageId): MessageIdData {
    const { ledgerId, entryId } = id;
    return { ledgerId, entryId };
  }

  #removeBatch(entry: BatchAckState): void {
    if (this.#receivedBatches.get(entry.position) === entry) this.#receivedBatches.delete(entry.position);
    if (this.#nackedBatches.size === 0) return;
    if (this.#nackedBatches.get(positionKey(entry.position)) === entry) {
      this.#nackedBatches.delete(positionKey(entry.position));
    }
  }
}
