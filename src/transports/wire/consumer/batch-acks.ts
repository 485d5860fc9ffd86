// Tracks the unacknowledged messages of each batch. Broker-side tracking is optional and is lost when a topic moves, so
// the whole entry is acknowledged once this consumer has acknowledged all its messages. A batch is kept until the
// broker confirms, so that a lost acknowledgement can be repeated unchanged.
import { evictOldest } from '../../../core/base/bounded.js';
import { comparePositions, positionKey } from '../../../core/client/entry-order.js';
import { PulseworkError } from '../../../core/base/errors.js';
import { EntryMap } from '../../../core/client/entry-map.js';
import { formatMessageId, type EntryPosition, type MessageId } from '../../../core/message/message-id.js';
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import { AckSet, MAX_BATCH_SIZE } from '../../../core/client/ack-set.js';
import type { MessageIdData } from '../protocol/message-metadata.js';

/** How many partly acknowledged batches to remember that were returned or delivered to another consumer. */
const MAX_RETURNED_BATCHES = 1_000;

/** The acknowledgement state of one batch. */
export class BatchEntry {
  readonly position: EntryPosition;
  /** Deliverable messages. A message that the broker withholds may be redelivered if its transaction aborts. */
  deliverable: AckSet;
  /** Messages that this consumer has not acknowledged. Only this set is sent to the broker. */
  readonly unacknowledged: AckSet;

  constructor(position: EntryPosition, deliverable: AckSet) {
    this.position = position;
    this.deliverable = deliverable;
    this.unacknowledged = new AckSet(deliverable.size);
  }

  acknowledge(index: number): void {
    this.deliverable.clear(index);
    this.unacknowledged.clear(index);
  }

  acknowledgeThrough(index: number): void {
    this.deliverable.clearThrough(index);
    this.unacknowledged.clearThrough(index);
  }

  /** Builds an id that covers every acknowledgement so far. */
  idData(): MessageIdData {
    const { ledgerId, entryId } = this.position;
    if (this.unacknowledged.isEmpty) return { ledgerId, entryId };
    return { ledgerId, entryId, ackSet: this.unacknowledged.words(), batchSize: this.unacknowledged.size };
  }
}

/** The target of an acknowledgement: an entry, or a batch whose state is read at send time. */
export type AckItem = MessageIdData | BatchEntry;

export function idDataOf(item: AckItem): MessageIdData {
  return item instanceof BatchEntry ? item.idData() : item;
}

export class BatchAcks {
  readonly #current = new EntryMap<BatchEntry>();
  /** Keyed by position, oldest first. */
  readonly #returned = new Map<string, BatchEntry>();
  /** The `own` sets of partly acknowledged batches from earlier registrations. Keyed by position, oldest first. */
  readonly #fromEarlierRegistrations = new Map<string, AckSet>();
  /** Applies to the next registration only: after that, somebody else may have moved the cursor. */
  #seekTarget: MessageId | undefined;

  /**
   * Records an arriving batch. Indexes that this consumer has already acknowledged are not delivered again.
   * @param deliverable the unacknowledged indexes according to the broker.
   * @param compacted the indexes removed by compaction.
   */
  arrived(position: EntryPosition, deliverable: AckSet, compacted?: AckSet): BatchEntry {
    let entry = this.#find(position);
    if (entry?.deliverable.size === deliverable.size) {
      deliverable.intersect(entry.unacknowledged.words());
      entry.deliverable = deliverable;
    } else entry = new BatchEntry(position, deliverable);
    if (this.#fromEarlierRegistrations.size > 0) this.#restore(entry);
    if (compacted !== undefined) entry.unacknowledged.subtract(compacted);
    if (this.#returned.size > 0) this.#returned.delete(positionKey(position));
    this.#current.set(position, entry);
    return entry;
  }

  /** @throws PulseworkError MESSAGE_ID_INVALID for a message of a batch whose size is neither given nor known. */
  check(id: MessageId): void {
    if (id.batchIndex < 0 || (id.batchSize > id.batchIndex && id.batchSize <= MAX_BATCH_SIZE)) return;
    if (this.#find(id) !== undefined) return;
    const rule = `message id ${formatMessageId(id)} refers to a batched message and needs a valid batchSize, got ${id.batchSize}`;
    throw new PulseworkError('MESSAGE_ID_INVALID', rule);
  }

  /** The size of the message's batch. `id` must have passed `check`. */
  sizeOf(id: MessageId): number {
    return this.#find(id)?.deliverable.size ?? id.batchSize;
  }

  /** The batch's ack set in wire format, or undefined for an unknown batch. */
  deliverableOf(position: EntryPosition): readonly bigint[] | undefined {
    return this.#find(position)?.deliverable.words();
  }

  /** Returns the item to send to acknowledge `id`, which must have passed `check`. */
  acknowledge(id: MessageId): AckItem {
    if (id.batchIndex < 0) return this.#wholeEntryId(id);
    const entry = this.#findOrCreate(id);
    entry.acknowledge(id.batchIndex);
    return entry;
  }

  /**
   * Returns the items for a cumulative acknowledgement, one per command. Inside a batch, the previous entry is
   * acknowledged first, because a broker without batch index tracking ignores a partial acknowledgement.
   */
  acknowledgeThrough(id: MessageId): readonly AckItem[] {
    for (const entry of this.#current.values())
      if (comparePositions(entry.position, id) < 0) this.#current.delete(entry.position);
    if (id.batchIndex < 0) return [this.#wholeEntryId(id)];
    const entry = this.#findOrCreate(id);
    entry.acknowledgeThrough(id.batchIndex);
    if (entry.unacknowledged.isEmpty) return [entry];
    return [{ ledgerId: id.ledgerId, entryId: id.entryId - 1 }, entry];
  }

  /** Call when the broker has confirmed `item`. */
  confirmed(item: AckItem): void {
    if (item instanceof BatchEntry && item.deliverable.isEmpty) this.#forget(item);
  }

  /** Call when an entry is returned to the broker, which may deliver it to another consumer. */
  markReturned(position: EntryPosition): void {
    const entry = this.#current.get(position);
    if (entry === undefined) return;
    this.#current.delete(position);
    if (entry.unacknowledged.count < entry.unacknowledged.size) this.#rememberReturned(entry);
  }

  markAllReturned(): void {
    for (const { position } of this.#current.values()) this.markReturned(position);
  }

  /** Call after a seek. A broker without batch index acknowledgement also sends the part of a batch before the target. */
  seekCompleted(to: SeekTarget, partition: number): void {
    const isInBatch =
      typeof to === 'object' && !(to instanceof Date) && to.batchIndex > 0 && to.batchIndex < to.batchSize;
    this.#seekTarget = isInBatch ? { ...to, partition } : undefined;
  }

  /** Starts a new registration. */
  clear(): void {
    for (const { position, unacknowledged } of [...this.#returned.values(), ...this.#current.values()]) {
      const earlier = this.#fromEarlierRegistrations.get(positionKey(position));
      if (earlier !== undefined) earlier.intersect(unacknowledged.words());
      else if (unacknowledged.count < unacknowledged.size)
        this.#fromEarlierRegistrations.set(positionKey(position), unacknowledged);
    }
    evictOldest(this.#fromEarlierRegistrations, MAX_RETURNED_BATCHES);
    this.#current.clear();
    this.#returned.clear();
    if (this.#seekTarget !== undefined)
      this.#findOrCreate(this.#seekTarget).acknowledgeThrough(this.#seekTarget.batchIndex - 1);
    this.#seekTarget = undefined;
  }

  /**
   * A broker without batch index acknowledgement withholds committed messages, but still needs an acknowledgement of the
   * whole entry. Messages that it does redeliver are not restored, because the cursor may have been reset.
   */
  #restore({ position, deliverable, unacknowledged }: BatchEntry): void {
    const earlier = this.#fromEarlierRegistrations.get(positionKey(position));
    this.#fromEarlierRegistrations.delete(positionKey(position));
    if (earlier?.size !== unacknowledged.size) return;
    for (let index = 0; index < unacknowledged.size; index++)
      if (!earlier.has(index) && !deliverable.has(index)) unacknowledged.clear(index);
  }

  #find(position: EntryPosition): BatchEntry | undefined {
    return (
      this.#current.get(position) ?? (this.#returned.size === 0 ? undefined : this.#returned.get(positionKey(position)))
    );
  }

  #findOrCreate(id: MessageId): BatchEntry {
    const { ledgerId, entryId, partition } = id;
    return (
      this.#find(id) ??
      this.#rememberReturned(new BatchEntry({ ledgerId, entryId, partition }, new AckSet(id.batchSize)))
    );
  }

  #rememberReturned(entry: BatchEntry): BatchEntry {
    this.#returned.set(positionKey(entry.position), entry);
    evictOldest(this.#returned, MAX_RETURNED_BATCHES);
    return entry;
  }

  #wholeEntryId(id: MessageId): MessageIdData {
    const { ledgerId, entryId } = id;
    return { ledgerId, entryId };
  }

  #forget(entry: BatchEntry): void {
    if (this.#current.get(entry.position) === entry) this.#current.delete(entry.position);
    if (this.#returned.size === 0) return;
    if (this.#returned.get(positionKey(entry.position)) === entry) this.#returned.delete(positionKey(entry.position));
  }
}
