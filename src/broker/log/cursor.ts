// A subscription's acknowledgements: the mark-delete position, individual positions after it, and batch indexes (S-25,
// Positions number a topic's entries from 0 across all ledgers.
import { AckSet } from '../../core/client/ack-set.js';
import { positionsInRange } from '../base/positions-in-range.js';
import { PositionSet } from '../base/position-set.js';

/** `duplicate`: already acked. `partial`: the entry still has unacked messages. `whole`: the entry is fully acked. */
export type AckEffect = 'duplicate' | 'partial' | 'whole';

export class Cursor {
  #markDelete: number;
  /** The target of the last seek, or -1. */
  #seekTarget = -1;
  readonly #ackedAboveMarkDelete = new PositionSet();
  readonly #batches = new Map<number, AckSet>();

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
    return Math.max(this.#markDelete, this.#seekTarget);
  }

  isAcked(position: number): boolean {
    return position <= this.#markDelete || this.#ackedAboveMarkDelete.has(position);
  }

  /** The first position at or after `from` that is not acknowledged. */
  nextUnacked(from: number): number {
    return this.#ackedAboveMarkDelete.nextMissing(Math.max(from, this.#markDelete + 1));
  }

  /** The unacknowledged messages of a batch; undefined when none of it was acknowledged yet. */
  unackedOf(position: number): AckSet | undefined {
    return this.#batches.size === 0 ? undefined : this.#batches.get(position);
  }

  acknowledge(position: number): AckEffect {
    if (this.isAcked(position)) return 'duplicate';
    if (this.#batches.size > 0) this.#batches.delete(position);
    if (position === this.#markDelete + 1) this.#moveTo(this.#ackedAboveMarkDelete.nextMissing(position + 1) - 1);
    else this.#ackedAboveMarkDelete.add(position);
    return 'whole';
  }

  acknowledgeIndex(position: number, index: number, batchSize: number): AckEffect {
    if (this.isAcked(position)) return 'duplicate';
    const unacked = this.#ackSet(position, batchSize);
    if (!unacked.clear(index)) return 'duplicate';
    return unacked.count === 0 ? this.acknowledge(position) : 'partial';
  }

  /** Acknowledges cumulatively. Returns false if the mark-delete position is already at or past `position`. */
  acknowledgeUpTo(position: number): boolean {
    if (position <= this.#markDelete) return false;
    this.#moveTo(this.#ackedAboveMarkDelete.nextMissing(position + 1) - 1);
    return true;
  }

  /** Starts over: everything up to `markDelete` counts as acknowledged, nothing beyond it. */
  reset(markDelete: number): void {
    this.#markDelete = markDelete;
    this.#seekTarget = markDelete + 1;
    this.#ackedAboveMarkDelete.clear();
    this.#batches.clear();
  }

  /** Discards the batch index acks of partly acknowledged batches. */
  clearBatchIndexAcks(): void {
    this.#batches.clear();
  }

  #ackSet(position: number, batchSize: number): AckSet {
    const known = this.#batches.get(position);
    if (known !== undefined) return known;
    const created = new AckSet(batchSize);
    this.#batches.set(position, created);
    return created;
  }

  #moveTo(markDelete: number): void {
    const from = this.#markDelete + 1;
    if (this.#ackedAboveMarkDelete.size > 0) this.#ackedAboveMarkDelete.removeRange(from, markDelete);
    if (this.#batches.size > 0)
      for (const position of positionsInRange(this.#batches, from, markDelete)) this.#batches.delete(position);
    this.#markDelete = markDelete;
  }
}
