// Tracks failed, unacknowledged Key_Shared entries (PIP-493). The earliest one in a slot blocks all later entries. The
// state survives consumer and slot changes, and only an acknowledgement clears it (K-23, K-28, K-29).
import { MinHeap } from '../base/min-heap.js';
import { passedPositions } from '../base/passed-positions.js';

export class RetryingHashes {
  /** The slot of each position. */
  readonly #slotOf = new Map<number, number>();
  /** By slot, for those that have any. Some may have been released meanwhile; the first one never is. */
  readonly #positions = new Map<number, MinHeap>();

  /** How many slots hold something back. */
  get hashes(): number {
    return this.#positions.size;
  }

  get positions(): number {
    return this.#slotOf.size;
  }

  /** Adding a position again changes nothing (K-26). */
  add(position: number, slot: number): void {
    if (this.#slotOf.has(position)) return;
    this.#slotOf.set(position, slot);
    const known = this.#positions.get(slot);
    const positions = known ?? new MinHeap();
    if (known === undefined) this.#positions.set(slot, positions);
    positions.push(position, position);
  }

  /** Undefined where nothing is held back. */
  earliest(slot: number): number | undefined {
    return this.#positions.get(slot)?.firstKey;
  }

  /**
   * Whether the entry is strictly after the slot's earliest failure (K-24). Blocking earlier entries too could
   * deadlock.
   */
  withholds(slot: number, position: number): boolean {
    return position > (this.earliest(slot) ?? Infinity);
  }

  /** The entry was acknowledged as a whole. @returns the slot that it held back; undefined when it had not failed. */
  release(position: number): number | undefined {
    const slot = this.#slotOf.get(position);
    if (slot === undefined) return undefined;
    this.#slotOf.delete(position);
    this.#dropReleased(slot);
    return slot;
  }

  /** Everything in `from` to `to`, both included, was acknowledged. @returns the slots that it held back */
  releaseRange(from: number, to: number): ReadonlySet<number> {
    const slots = new Set<number>();
    for (const position of passedPositions(this.#slotOf, from, to)) {
      const slot = this.release(position);
      if (slot !== undefined) slots.add(slot);
    }
    return slots;
  }

  clear(): void {
    this.#slotOf.clear();
    this.#positions.clear();
  }

  #dropReleased(slot: number): void {
    const positions = this.#positions.get(slot);
    if (positions === undefined) return;
    for (let first = positions.firstKey; first !== undefined; first = positions.firstKey) {
      if (this.#slotOf.has(first)) return;
      positions.removeFirst();
    }
    this.#positions.delete(slot);
  }
}
