// Tracks failed, unacknowledged Key_Shared entries (PIP-493). The earliest one in a slot blocks all later entries. The
// state survives consumer and slot changes, and only an acknowledgement clears it (K-23, K-28, K-29).
import { MinHeap } from '../base/min-heap.js';
import { positionsInRange } from '../base/positions-in-range.js';

export class RetryingHashes {
  /** The slot of each position. */
  readonly #slotOf = new Map<number, number>();
  /** Failed positions by slot. A heap may contain released positions, but never at the top. */
  readonly #positions = new Map<number, MinHeap>();

  /** The number of blocked slots. */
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
    const positions = this.#positions.get(slot) ?? new MinHeap();
    this.#positions.set(slot, positions);
    positions.push(position, position);
  }

  /** Returns the slot's first failed position, or undefined if the slot is not blocked. */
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

  /** Call when a whole entry is acknowledged. @returns The slot that it blocked, if any. */
  release(position: number): number | undefined {
    const slot = this.#slotOf.get(position);
    if (slot === undefined) return undefined;
    this.#slotOf.delete(position);
    this.#dropReleased(slot);
    return slot;
  }

  /** Call when an inclusive range is acknowledged. @returns The slots that its entries blocked. */
  releaseRange(from: number, to: number): ReadonlySet<number> {
    const slots = new Set<number>();
    for (const position of positionsInRange(this.#slotOf, from, to)) {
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
