// Tracks the unacknowledged messages of each batch. Broker-side tracking is optional and is lost when a topic moves, so
// the whole entry is acknowledged once this consumer has acknowledged all its messages. A batch is kept until the
// broker confirms, so that a lost acknowledgement can be repeated unchanged.
import { comparePositions } from '../../../core/client/entry-order.js';
import { PulseworkError } from '../../../core/base/errors.js';
import { EntryMap } from '../../../core/client/entry-map.js';
import { formatMessageId, type EntryPosition, type MessageId } from '../../../core/message/message-id.js';
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import { AckSet, MAX_BATCH_SIZE } from '../../../core/client/ack-set.js';
import type { MessageIdData } from '../protocol/message-metadata.js';

/** How many partly acknowledged batches to remember that were returned or delivered to another consumer. */
const MAX_ELSEWHERE = 1_000;

/** The acknowledgement state of one batch. */
export class BatchEntry {
  readonly position: EntryPosition;
  /** Deliverable messages. A message that the broker withholds may be redelivered if its transaction aborts. */
  left: AckSet;
  /** Messages that this consumer has not acknowledged. Only this set is sent to the broker. */
  readonly own: AckSet;

  constructor(position: EntryPosition, left: AckSet) {
    this.position = position;
    this.left = left;
    this.own = new AckSet(left.size);
  }

  acknowledge(index: number): void {
    this.left.clear(index);
    this.own.clear(index);
  }

  acknowledgeThrough(index: number): void {
    this.left.clearThrough(index);
    this.own.clearThrough(index);
  }

  /** Builds an id that covers every acknowledgement so far. */
  idData(): MessageIdData {
    const { ledgerId, entryId } = this.position;
    if (this.own.isEmpty) return { ledgerId, entryId };
    return { ledgerId, entryId, ackSet: this.own.words(), batchSize: this.own.size };
  }
}

/** The target of an acknowledgement: an entry, or a batch whose state is read at send time. */
export type AckItem = MessageIdData | BatchEntry;

export function idDataOf(item: AckItem): MessageIdData {
  return item instanceof BatchEntry ? item.idData() : item;
}

export class BatchAcks {
  readonly #here = new EntryMap<BatchEntry>();
  /** Keyed by position, oldest first. */
  readonly #elsewhere = new Map<string, BatchEntry>();
  /** The `own` sets of partly acknowledged batches from earlier registrations. Keyed by position, oldest first. */
  readonly #earlier = new Map<string, AckSet>();
  /** Applies to the next registration only: after that, somebody else may have moved the cursor. */
  #seekTarget: MessageId | undefined;

  /**
   * Records an arriving batch. Indexes that this consumer has already acknowledged are not delivered again.
   * @param left the unacknowledged indexes according to the broker.
   * @param gone the indexes removed by compaction.
   */
  arrived(position: EntryPosition, left: AckSet, gone?: AckSet): BatchEntry {
    let entry = this.#find(position);
    if (entry?.left.size === left.size) {
      left.intersect(entry.own.words());
      entry.left = left;
    } else entry = new BatchEntry(position, left);
    if (this.#earlier.size > 0) this.#restore(entry);
    if (gone !== undefined) entry.own.subtract(gone);
    if (this.#elsewhere.size > 0) this.#elsewhere.delete(textOf(position));
    this.#here.set(position, entry);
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
    return this.#find(id)?.left.size ?? id.batchSize;
  }

  /** The batch's ack set in wire format, or undefined for an unknown batch. */
  leftOf(position: EntryPosition): readonly bigint[] | undefined {
    return this.#find(position)?.left.words();
  }

  /** Returns the item to send to acknowledge `id`, which must have passed `check`. */
  acknowledge(id: MessageId): AckItem {
    if (id.batchIndex < 0) return this.#whole(id);
    const entry = this.#known(id);
    entry.acknowledge(id.batchIndex);
    return entry;
  }

  /**
   * Returns the items for a cumulative acknowledgement, one per command. Inside a batch, the previous entry is
   * acknowledged first, because a broker without batch index tracking ignores a partial acknowledgement.
   */
  acknowledgeThrough(id: MessageId): readonly AckItem[] {
    for (const entry of this.#here.values())
      if (comparePositions(entry.position, id) < 0) this.#here.delete(entry.position);
    if (id.batchIndex < 0) return [this.#whole(id)];
    const entry = this.#known(id);
    entry.acknowledgeThrough(id.batchIndex);
    if (entry.own.isEmpty) return [entry];
    return [{ ledgerId: id.ledgerId, entryId: id.entryId - 1 }, entry];
  }

  /** Call when the broker has confirmed `item`. */
  confirmed(item: AckItem): void {
    if (item instanceof BatchEntry && item.left.isEmpty) this.#forget(item);
  }

  /** Call when an entry is returned to the broker, which may deliver it to another consumer. */
  gaveBack(position: EntryPosition): void {
    const entry = this.#here.get(position);
    if (entry === undefined) return;
    this.#here.delete(position);
    if (entry.own.count < entry.own.size) this.#keepElsewhere(entry);
  }

  gaveBackAll(): void {
    for (const { position } of this.#here.values()) this.gaveBack(position);
  }

  /** Call after a seek. A broker without batch index acknowledgement also sends the part of a batch before the target. */
  movedTo(to: SeekTarget, partition: number): void {
    const isInBatch =
      typeof to === 'object' && !(to instanceof Date) && to.batchIndex > 0 && to.batchIndex < to.batchSize;
    this.#seekTarget = isInBatch ? { ...to, partition } : undefined;
  }

  /** Starts a new registration. */
  clear(): void {
    for (const { position, own } of [...this.#elsewhere.values(), ...this.#here.values()]) {
      const earlier = this.#earlier.get(textOf(position));
      if (earlier !== undefined) earlier.intersect(own.words());
      else if (own.count < own.size) this.#earlier.set(textOf(position), own);
    }
    for (const oldest of this.#earlier.keys()) if (this.#earlier.size > MAX_ELSEWHERE) this.#earlier.delete(oldest);
    this.#here.clear();
    this.#elsewhere.clear();
    if (this.#seekTarget !== undefined)
      this.#known(this.#seekTarget).acknowledgeThrough(this.#seekTarget.batchIndex - 1);
    this.#seekTarget = undefined;
  }

  /**
   * A broker without batch index acknowledgement withholds committed messages, but still needs an acknowledgement of the
   * whole entry. Messages that it does redeliver are not restored, because the cursor may have been reset.
   */
  #restore({ position, left, own }: BatchEntry): void {
    const earlier = this.#earlier.get(textOf(position));
    this.#earlier.delete(textOf(position));
    if (earlier?.size !== own.size) return;
    for (let index = 0; index < own.size; index++) if (!earlier.has(index) && !left.has(index)) own.clear(index);
  }

  #find(position: EntryPosition): BatchEntry | undefined {
    return this.#here.get(position) ?? (this.#elsewhere.size === 0 ? undefined : this.#elsewhere.get(textOf(position)));
  }

  #known(id: MessageId): BatchEntry {
    const { ledgerId, entryId, partition } = id;
    return (
      this.#find(id) ?? this.#keepElsewhere(new BatchEntry({ ledgerId, entryId, partition }, new AckSet(id.batchSize)))
    );
  }

  #keepElsewhere(entry: BatchEntry): BatchEntry {
    this.#elsewhere.set(textOf(entry.position), entry);
    const [oldest] = this.#elsewhere.keys();
    if (this.#elsewhere.size > MAX_ELSEWHERE && oldest !== undefined) this.#elsewhere.delete(oldest);
    return entry;
  }

  #whole(id: MessageId): MessageIdData {
    const { ledgerId, entryId } = id;
    return { ledgerId, entryId };
  }

  #forget(entry: BatchEntry): void {
    if (this.#here.get(entry.position) === entry) this.#here.delete(entry.position);
    if (this.#elsewhere.size === 0) return;
    if (this.#elsewhere.get(textOf(entry.position)) === entry) this.#elsewhere.delete(textOf(entry.position));
  }
}

function textOf({ ledgerId, entryId, partition }: EntryPosition): string {
  return `${ledgerId}:${entryId}:${partition}`;
}
