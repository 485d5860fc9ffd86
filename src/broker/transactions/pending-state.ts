// Synchronous pending acknowledgement state: detects conflicts (T-10 to T-12) and blocks dispatch (T-15). An
// acknowledgement being written already causes conflicts, but takes effect only after the write.
import { AckSet } from '../../core/client/ack-set.js';
import type { Cursor } from '../log/cursor.js';
import type { EntryId, MessagePosition } from '../log/entry.js';
import * as errors from './pending-ack-errors.js';
import { PendingPositions, type EntryPart } from '../dispatch/pending-positions.js';

/** The subscription and topic state that conflict checks need. */
export interface CursorView {
  readonly topic: string;
  readonly subscription: string;
  readonly cursor: Pick<Cursor, 'isAcked' | 'unackedOf' | 'markDelete'>;
  /** Returns the batch size, or 0 if the entry is not a batch or no longer exists. */
  batchSizeAt(position: number): number;
  /** Returns a placeholder id if the entry no longer exists. */
  idOf(position: number): EntryId;
}

interface CumulativeAck {
  readonly transaction: string;
  /** Undefined until a cumulative ack is recorded. */
  pending: MessagePosition | undefined;
  /** The furthest position that is recorded or being recorded. */
  reserved: MessagePosition;
  /** The number of writes in progress. */
  recording: number;
}

/** One transaction's pending acks on this subscription. */
export interface PendingOfTransaction {
  readonly parts: readonly EntryPart[];
  readonly cumulative: MessagePosition | undefined;
}

export class PendingState {
  readonly #view: CursorView;
  readonly #pending = new PendingPositions();
  readonly #reserved = new PendingPositions();
  #cumulative: CumulativeAck | undefined;

  constructor(view: CursorView) {
    this.#view = view;
  }

  /** Keys of the transactions with pending acks. */
  get transactions(): readonly string[] {
    const all = new Set(this.#pending.transactions);
    if (this.#cumulative?.pending !== undefined) all.add(this.#cumulative.transaction);
    return [...all];
  }

  has(transaction: string): boolean {
    const cumulative = this.#cumulative;
    return (
      this.#pending.has(transaction) || (cumulative?.transaction === transaction && cumulative.pending !== undefined)
    );
  }

  /** Whether pending acks leave the entry with no message to dispatch. */
  withholds(position: number): boolean {
    if (!this.#hasAnyAck(position)) return false;
    const { cursor } = this.#view;
    const batchSize = this.#view.batchSizeAt(position);
    const unacked = cursor.unackedOf(position);
    // A non-batched entry is always pending as a whole.
    for (let index = 0; index < batchSize; index++)
      if (unacked?.has(index) !== false && !this.#isPendingAt(position, index)) return false;
    return true;
  }

  /** The messages of the batch that may be sent; undefined for all. */
  unackedOf(position: number): AckSet | undefined {
    const unacked = this.#view.cursor.unackedOf(position);
    if (!this.#hasAnyAck(position)) return unacked;
    const batchSize = this.#view.batchSizeAt(position);
    const sendable = new AckSet(batchSize);
    for (let index = 0; index < batchSize; index++)
      if (unacked?.has(index) === false || this.#isPendingAt(position, index)) sendable.clear(index);
    return sendable;
  }

  /** Reserves all parts atomically (T-11). @throws TransportError TRANSACTION_CONFLICT on the first conflict (T-10). */
  reserve(transaction: string, parts: readonly EntryPart[]): void {
    for (const part of parts) this.#check(transaction, part);
    for (const part of parts) this.#reserved.add(transaction, part);
  }

  /** Marks the parts as pending, except those acknowledged outside the transaction in the meantime (T-14). */
  confirm(transaction: string, parts: readonly EntryPart[]): void {
    this.release(parts);
    for (const part of parts) {
      const left = this.#unacked(part);
      if (left !== undefined) this.#pending.add(transaction, left);
    }
  }

  /** Cancels the reservation of these parts. */
  release(parts: readonly EntryPart[]): void {
    for (const part of parts) this.#reserved.remove(part);
  }

  /** @throws TransportError TRANSACTION_CONFLICT (T-12). */
  reserveUpTo(transaction: string, place: MessagePosition): void {
    this.#checkUpTo(transaction, place);
    const current = this.#cumulative;
    if (current === undefined) {
      this.#cumulative = { transaction, pending: undefined, reserved: place, recording: 1 };
    } else {
      current.reserved = place;
      current.recording += 1;
    }
  }

  confirmUpTo(transaction: string, place: MessagePosition): void {
    const current = this.#cumulative;
    if (current?.transaction !== transaction) return;
    current.recording -= 1;
    if (current.pending === undefined || isAfter(place, current.pending)) current.pending = place;
  }

  releaseUpTo(transaction: string): void {
    const current = this.#cumulative;
    if (current?.transaction !== transaction) return;
    current.recording -= 1;
    if (current.recording > 0) return;
    if (current.pending === undefined) this.#cumulative = undefined;
    else current.reserved = current.pending;
  }

  /** Restores recorded acks. Skips conflicting acks, which were never confirmed to a client (T-13). */
  restore(transaction: string, parts: readonly EntryPart[]): void {
    for (const part of parts) {
      const left = this.#unacked(part);
      if (left !== undefined && !this.#pending.overlaps(left)) this.#pending.add(transaction, left);
    }
  }

  restoreUpTo(transaction: string, place: MessagePosition): void {
    const current = this.#cumulative;
    if (place.position <= this.#view.cursor.markDelete) return;
    if (current === undefined) this.#cumulative = { transaction, pending: place, reserved: place, recording: 0 };
    else if (current.transaction === transaction && (!current.pending || isAfter(place, current.pending)))
      current.pending = current.reserved = place;
  }

  /** Removes a pending ack after a non-transactional ack (T-14). @param batchIndex -1 for the whole entry. */
  acknowledged(position: number, batchIndex: number): void {
    if (this.#pending.size === 0) return;
    const isWhole = batchIndex < 0 || this.#view.cursor.isAcked(position);
    this.#pending.remove({ position, indexes: isWhole ? undefined : [batchIndex] });
  }

  /** Like `acknowledged`, for an inclusive range. */
  acknowledgedRange(from: number, to: number): void {
    this.#pending.removeRange(from, to);
  }

  /** Removes and returns the transaction's pending acks. The transaction must have no reservations. */
  take(transaction: string): PendingOfTransaction {
    const cumulative = this.#cumulative?.transaction === transaction ? this.#cumulative.pending : undefined;
    if (cumulative !== undefined) this.#cumulative = undefined;
    return { parts: this.#pending.take(transaction), cumulative };
  }

  #check(transaction: string, part: EntryPart): void {
    const { topic, subscription, cursor } = this.#view;
    const subject = { topic, subscription, transaction };
    const unacked = cursor.unackedOf(part.position);
    const isAcked = cursor.isAcked(part.position) || part.indexes?.some((index) => unacked?.has(index) === false);
    if (isAcked === true) throw errors.alreadyAcknowledged(subject, this.#view.idOf(part.position));
    if (this.#pending.overlaps(part) || this.#reserved.overlaps(part))
      throw errors.alreadyPending(subject, this.#view.idOf(part.position), part.indexes !== undefined);
  }

  #checkUpTo(transaction: string, place: MessagePosition): void {
    const { topic, subscription, cursor } = this.#view;
    const subject = { topic, subscription, transaction };
    const id = this.#view.idOf(place.position);
    if (place.position <= cursor.markDelete)
      throw errors.behindMarkDelete(subject, id, this.#view.idOf(cursor.markDelete));
    const current = this.#cumulative;
    if (current === undefined || (current.transaction === transaction && isAfter(place, current.reserved))) return;
    throw errors.behindCumulative(subject, id, this.#view.idOf(current.reserved.position));
  }

  /** Returns the subset of `part` that the cursor has not acknowledged, or undefined if it is empty. */
  #unacked(part: EntryPart): EntryPart | undefined {
    const { cursor } = this.#view;
    if (cursor.isAcked(part.position)) return undefined;
    const unacked = cursor.unackedOf(part.position);
    if (part.indexes === undefined || unacked === undefined) return part;
    const indexes = part.indexes.filter((index) => unacked.has(index));
    return indexes.length === 0 ? undefined : { position: part.position, indexes };
  }

  #hasAnyAck(position: number): boolean {
    const upTo = this.#cumulative?.pending;
    if (upTo !== undefined && position <= upTo.position) return true;
    return this.#pending.size > 0 && this.#pending.pendingAt(position) !== undefined;
  }

  #isPendingAt(position: number, batchIndex: number): boolean {
    const upTo = this.#cumulative?.pending;
    if (upTo !== undefined && !isAfter({ position, batchIndex }, upTo)) return true;
    const pending = this.#pending.pendingAt(position);
    return pending === 'whole' || pending?.has(batchIndex) === true;
  }
}

/** Whether `place` comes after `other`. Index -1, the whole entry, sorts after the entry's messages. */
function isAfter(place: MessagePosition, other: MessagePosition): boolean {
  if (place.position !== other.position) return place.position > other.position;
  return endIndex(place) > endIndex(other);
}

function endIndex({ batchIndex }: MessagePosition): number {
  return batchIndex < 0 ? Infinity : batchIndex;
}
