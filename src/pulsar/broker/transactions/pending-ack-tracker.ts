// Synchronous pending acknowledgement state: detects conflicts (T-10 to T-12) and blocks dispatch (T-15). An
// acknowledgement being written already causes conflicts, but takes effect only after the write.
import { AckSet } from '../../../core/client/ack-set.js';
import type { Cursor } from '../log/cursor.js';
import type { EntryId, MessagePosition } from '../log/entry.js';
import { PendingAckPositions, type EntryOrBatchSubset } from '../dispatch/pending-ack-positions.js';
import * as errors from './pending-ack-errors.js';

/** The subscription and topic state that conflict checks need. */
export interface SubscriptionCursorView {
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
  pendingPosition: MessagePosition | undefined;
  /** The furthest position that is recorded or being recorded. */
  reservedPosition: MessagePosition;
  /** The number of writes in progress. */
  pendingWriteCount: number;
}

/** One transaction's pending acks on this subscription. */
export interface TransactionPendingAcks {
  readonly individualAcks: readonly EntryOrBatchSubset[];
  readonly cumulativeAckPosition: MessagePosition | undefined;
}

export class PendingAckTracker {
  readonly #cursorView: SubscriptionCursorView;
  readonly #isCommitRequested: (transaction: string) => boolean;
  readonly #pendingPositions = new PendingAckPositions();
  readonly #reservedPositions = new PendingAckPositions();
  #cumulativeAck: CumulativeAck | undefined;

  constructor(cursorView: SubscriptionCursorView, isCommitRequested: (transaction: string) => boolean) {
    this.#isCommitRequested = isCommitRequested;
    this.#cursorView = cursorView;
  }

  /** Keys of the transactions with pending acks. */
  get transactions(): readonly string[] {
    const all = new Set(this.#pendingPositions.transactions);
    if (this.#cumulativeAck?.pendingPosition !== undefined) all.add(this.#cumulativeAck.transaction);
    return [...all];
  }

  has(transaction: string): boolean {
    const cumulative = this.#cumulativeAck;
    return (
      this.#pendingPositions.has(transaction) ||
      (cumulative?.transaction === transaction && cumulative.pendingPosition !== undefined)
    );
  }

  /** Whether pending acks leave the entry with no message to dispatch. */
  shouldSkipDispatch(position: number): boolean {
    if (!this.#hasAnyAck(position)) return false;
    const { cursor } = this.#cursorView;
    const batchSize = this.#cursorView.batchSizeAt(position);
    const unacked = cursor.unackedOf(position);
    // A non-batched entry is always pending as a whole.
    for (let index = 0; index < batchSize; index++) {
      if (unacked?.has(index) !== false && !this.#isPendingAt(position, index)) return false;
    }
    return true;
  }

  /** The messages of the batch that may be sent; undefined for all. */
  unackedOf(position: number): AckSet | undefined {
    const unacked = this.#cursorView.cursor.unackedOf(position);
    if (!this.#hasAnyAck(position)) return unacked;
    const batchSize = this.#cursorView.batchSizeAt(position);
    const sendable = new AckSet(batchSize);
    for (let index = 0; index < batchSize; index++) {
      if (unacked?.has(index) === false || this.#isPendingAt(position, index)) sendable.clear(index);
    }
    return sendable;
  }

  /** Reserves all parts atomically (T-11). @throws TransportError TRANSACTION_CONFLICT on the first conflict (T-10). */
  reserveAcks(transaction: string, parts: readonly EntryOrBatchSubset[]): void {
    for (const part of parts) this.#checkConflict(transaction, part);
    for (const part of parts) this.#reservedPositions.add(transaction, part);
  }

  /** Marks the parts as pending, except those acknowledged outside the transaction in the meantime (T-14). */
  confirmReservedAcks(transaction: string, parts: readonly EntryOrBatchSubset[]): void {
    this.cancelReservedAcks(parts);
    for (const part of parts) {
      const left = this.#unackedSubset(part);
      if (left !== undefined) this.#pendingPositions.add(transaction, left);
    }
  }

  /** Cancels the reservation of these parts. */
  cancelReservedAcks(parts: readonly EntryOrBatchSubset[]): void {
    for (const part of parts) this.#reservedPositions.remove(part);
  }

  /** @throws TransportError TRANSACTION_CONFLICT (T-12). */
  reserveCumulativeAck(transaction: string, place: MessagePosition): void {
    this.#checkCumulativeConflict(transaction, place);
    const current = this.#cumulativeAck;
    if (current === undefined) {
      this.#cumulativeAck = { transaction, pendingPosition: undefined, reservedPosition: place, pendingWriteCount: 1 };
    } else {
      current.reservedPosition = place;
      current.pendingWriteCount += 1;
    }
  }

  confirmCumulativeAck(transaction: string, place: MessagePosition): void {
    const current = this.#cumulativeAck;
    if (current?.transaction !== transaction) return;
    current.pendingWriteCount -= 1;
    if (current.pendingPosition === undefined || isAfter(place, current.pendingPosition)) {
      current.pendingPosition = place;
    }
  }

  cancelReservedCumulativeAck(transaction: string): void {
    const current = this.#cumulativeAck;
    if (current?.transaction !== transaction) return;
    current.pendingWriteCount -= 1;
    if (current.pendingWriteCount > 0) return;
    if (current.pendingPosition === undefined) this.#cumulativeAck = undefined;
    else current.reservedPosition = current.pendingPosition;
  }

  /** Restores recorded acks. Skips conflicting acks, which were never confirmed to a client (T-13). */
  restoreAcks(transaction: string, parts: readonly EntryOrBatchSubset[]): void {
    for (const part of parts) {
      const left = this.#unackedSubset(part);
      if (left !== undefined && !this.#pendingPositions.isAnyPending(left)) {
        this.#pendingPositions.add(transaction, left);
      }
    }
  }

  restoreCumulativeAck(transaction: string, place: MessagePosition): void {
    const current = this.#cumulativeAck;
    if (place.position <= this.#cursorView.cursor.markDelete) return;
    if (current === undefined) {
      this.#cumulativeAck = { transaction, pendingPosition: place, reservedPosition: place, pendingWriteCount: 0 };
    } else if (
      current.transaction === transaction &&
      (!current.pendingPosition || isAfter(place, current.pendingPosition))
    ) {
      current.pendingPosition = current.reservedPosition = place;
    }
  }

  /** Removes a pending ack after a non-transactional ack (T-14). @param batchIndex -1 for the whole entry. */
  onNonTransactionalAck(position: number, batchIndex: number): void {
    if (this.#pendingPositions.size === 0) return;
    const isWhole = batchIndex < 0 || this.#cursorView.cursor.isAcked(position);
    this.#pendingPositions.remove({ position, indexes: isWhole ? undefined : [batchIndex] });
  }

  /** Like `onNonTransactionalAck`, for an inclusive range. */
  onNonTransactionalAckRange(from: number, to: number): void {
    this.#pendingPositions.removeRange(from, to);
  }

  /** Removes and returns the transaction's pending acks. The transaction must have no reservations. */
  takePendingAcks(transaction: string): TransactionPendingAcks {
    const cumulative =
      this.#cumulativeAck?.transaction === transaction ? this.#cumulativeAck.pendingPosition : undefined;
    if (cumulative !== undefined) this.#cumulativeAck = undefined;
    return { individualAcks: this.#pendingPositions.takePendingAcks(transaction), cumulativeAckPosition: cumulative };
  }

  #checkConflict(transaction: string, part: EntryOrBatchSubset): void {
    const { topic, subscription, cursor } = this.#cursorView;
    const subject = { topic, subscription, transaction };
    const unacked = cursor.unackedOf(part.position);
    const isAcked = cursor.isAcked(part.position) || part.indexes?.some((index) => unacked?.has(index) === false);
    if (isAcked === true) throw errors.alreadyAcknowledgedError(subject, this.#cursorView.idOf(part.position));
    if (this.#pendingPositions.isAnyPending(part) || this.#reservedPositions.isAnyPending(part)) {
      throw errors.ackAlreadyPendingError(subject, this.#cursorView.idOf(part.position), part.indexes !== undefined);
    }
  }

  #checkCumulativeConflict(transaction: string, place: MessagePosition): void {
    const { topic, subscription, cursor } = this.#cursorView;
    const subject = { topic, subscription, transaction };
    const id = this.#cursorView.idOf(place.position);
    if (place.position <= cursor.markDelete) {
      throw errors.behindMarkDeleteError(subject, id, this.#cursorView.idOf(cursor.markDelete));
    }
    const current = this.#cumulativeAck;
    if (current === undefined || (current.transaction === transaction && isAfter(place, current.reservedPosition))) {
      return;
    }
    throw errors.behindCumulativeAckError(subject, id, this.#cursorView.idOf(current.reservedPosition.position));
  }

  /** Returns the subset of `part` that the cursor has not acknowledged, or undefined if it is empty. */
  #unackedSubset(part: EntryOrBatchSubset): EntryOrBatchSubset | undefined {
    const { cursor } = this.#cursorView;
    if (cursor.isAcked(part.position)) return undefined;
    const unacked = cursor.unackedOf(part.position);
    if (part.indexes === undefined || unacked === undefined) return part;
    const indexes = part.indexes.filter((index) => unacked.has(index));
    return indexes.length === 0 ? undefined : { position: part.position, indexes };
  }

  /** As in Pulsar, a cumulative ack withholds nothing while it is open (T-15). Its commit is applied asynchronously. */
  get #withheldUpTo(): MessagePosition | undefined {
    const ack = this.#cumulativeAck;
    return ack !== undefined && this.#isCommitRequested(ack.transaction) ? ack.pendingPosition : undefined;
  }

  #hasAnyAck(position: number): boolean {
    if (position <= (this.#withheldUpTo?.position ?? -Infinity)) return true;
    return this.#pendingPositions.size > 0 && this.#pendingPositions.pendingAcksAt(position) !== undefined;
  }

  #isPendingAt(position: number, batchIndex: number): boolean {
    const upTo = this.#withheldUpTo;
    if (upTo !== undefined && !isAfter({ position, batchIndex }, upTo)) return true;
    const pending = this.#pendingPositions.pendingAcksAt(position);
    return pending === 'whole' || pending?.has(batchIndex) === true;
  }
}

/** Whether `place` comes after `other`. Index -1, the whole entry, sorts after the entry's messages. */
function isAfter(place: MessagePosition, other: MessagePosition): boolean {
  if (place.position !== other.position) return place.position > other.position;
  return lastCoveredBatchIndex(place) > lastCoveredBatchIndex(other);
}

function lastCoveredBatchIndex({ batchIndex }: MessagePosition): number {
  return batchIndex < 0 ? Infinity : batchIndex;
}
