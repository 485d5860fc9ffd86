// A subscription's acknowledgements: the mark-delete position, individual positions after it, and batch indexes (S-25,
// Positions number a topic's entries from 0 across all ledgers.
import { AckSet } from '../../../core/client/ack-set.js';
import { positionsInRange } from '../base/positions-in-range.js';
import { PositionSet } from '../base/position-set.js';

/** `duplicate`: already acked. `partial`: the entry still has unacked messages. `whole`: the entry is fully acked. */
export type AckEffect = 'duplicate' | 'partial' | 'whole';

export class Cursor {
  #markDelete: number;
  /** The target of the last seek, or -1. */
  #lastSeekPosition = -1;
  #furthestIndividualAck = -1;
  readonly #ackedAboveMarkDelete = new PositionSet();
  readonly #ackSetByPosition = new Map<number, AckSet>();

  /** @param markDelete the last position that counts as acknowledged; -1 for none. */
  constructor(markDelete: number) {
    this.#markDelete = markDelete;
  }

  /** Everything up to and including this position is acknowledged. */
  get markDelete(): number {
    return this.#markDelete;
  }

  /** How many positions beyond the mark-delete position are acknowledged. */
  get ackedAboveMarkDelete(): number {
    return this.#ackedAboveMarkDelete.size;
  }

  /** The position that determines the cursor's ledger. After a seek, this is the unacknowledged target. */
  get place(): number {
    return Math.max(this.#markDelete, this.#lastSeekPosition);
  }

  /** The highest acknowledged position. */
  get furthestAcked(): number {
    return Math.max(this.#markDelete, this.#furthestIndividualAck);
  }

  isAcked(position: number): boolean {
    return position <= this.#markDelete || this.#ackedAboveMarkDelete.has(position);
  }

  /** The first position at or after `from` that is not acknowledged. */
  nextUnacked(from: number): number {
    return this.#ackedAboveMarkDelete.firstMissingAtOrAfter(Math.max(from, this.#markDelete + 1));
  }

  /** The unacknowledged messages of a batch; undefined when none of it was acknowledged yet. */
  unackedOf(position: number): AckSet | undefined {
    return this.#ackSetByPosition.size === 0 ? undefined : this.#ackSetByPosition.get(position);
  }

  acknowledge(position: number): AckEffect {
    if (this.isAcked(position)) return 'duplicate';
    if (this.#ackSetByPosition.size > 0) this.#ackSetByPosition.delete(position);
    if (position === this.#markDelete + 1) {
      this.#moveMarkDeleteTo(this.#ackedAboveMarkDelete.firstMissingAtOrAfter(position + 1) - 1);
    } else this.#ackedAboveMarkDelete.add(position);
    if (position > this.#furthestIndividualAck) this.#furthestIndividualAck = position;
    return 'whole';
  }

  /** Acknowledges an inclusive range of positions that hold no entries. */
  skipRange(from: number, to: number): void {
    if (from <= this.#markDelete + 1) this.acknowledgeUpTo(to);
    else this.#ackedAboveMarkDelete.addRange(from, to);
  }

  acknowledgeIndex(position: number, index: number, batchSize: number): AckEffect {
    if (this.isAcked(position)) return 'duplicate';
    const unacked = this.#getOrCreateAckSet(position, batchSize);
    if (!unacked.clear(index)) return 'duplicate';
    return unacked.count === 0 ? this.acknowledge(position) : 'partial';
  }

  /** Acknowledges cumulatively. Returns false if the mark-delete position is already at or past `position`. */
  acknowledgeUpTo(position: number): boolean {
    if (position <= this.#markDelete) return false;
    this.#moveMarkDeleteTo(this.#ackedAboveMarkDelete.firstMissingAtOrAfter(position + 1) - 1);
    return true;
  }

  /** Starts over: everything up to `markDelete` counts as acknowledged, nothing beyond it. */
  reset(markDelete: number): void {
    this.#markDelete = markDelete;
    this.#lastSeekPosition = markDelete + 1;
    this.#furthestIndividualAck = -1;
    this.#ackedAboveMarkDelete.clear();
    this.#ackSetByPosition.clear();
  }

  /** Discards the batch index acks of partly acknowledged batches. */
  clearBatchIndexAcks(): void {
    this.#ackSetByPosition.clear();
  }

  #getOrCreateAckSet(position: number, batchSize: number): AckSet {
    const known = this.#ackSetByPosition.get(position);
    if (known !== undefined) return known;
    const created = new AckSet(batchSize);
    this.#ackSetByPosition.set(position, created);
    return created;
  }

  #moveMarkDeleteTo(markDelete: number): void {
    const from = this.#markDelete + 1;
    if (this.#ackedAboveMarkDelete.size > 0) this.#ackedAboveMarkDelete.removeRange(from, markDelete);
    if (this.#ackSetByPosition.size > 0) {
      for (const position of positionsInRange(this.#ackSetByPosition, from, markDelete)) {
        this.#ackSetByPosition.delete(position);
      }
    }
    this.#markDelete = markDelete;
  }
}
