// Tracks failed, unacknowledged Key_Shared entries (PIP-493). The earliest one in a slot blocks all later entries. The
// state survives consumer and slot changes, and only an acknowledgement clears it (K-23, K-28, K-29).
import { MinHeap } from '../base/min-heap.js';
import { positionsInRange } from '../base/positions-in-range.js';

export class RetryingHashes {
  /** The slot of each position. */
  readonly #slotByPosition = new Map<number, number>();
  /** Failed positions by slot. A heap may contain released positions, but never at the top. */
  readonly #failedPositionsBySlot = new Map<number, MinHeap>();

  /** The number of blocked slots. */
  get blockedHashCount(): number {
    return this.#failedPositionsBySlot.size;
  }

  get failedPositionCount(): number {
    return this.#slotByPosition.size;
  }

  /** Adding a position again changes nothing (K-26). */
  add(position: number, slot: number): void {
    if (this.#slotByPosition.has(position)) return;
    this.#slotByPosition.set(position, slot);
    const positions = this.#failedPositionsBySlot.getOrInsertComputed(slot, () => new MinHeap());
    positions.push(position, position);
  }

  /** Returns the slot's first failed position, or undefined if the slot is not blocked. */
  earliestFailedPosition(slot: number): number | undefined {
    return this.#failedPositionsBySlot.get(slot)?.firstKey;
  }

  /**
   * Whether the entry is strictly after the slot's earliest failure (K-24). Blocking earlier entries too could
   * deadlock.
   */
  isBlockedByEarlierFailure(slot: number, position: number): boolean {
    return position > (this.earliestFailedPosition(slot) ?? Infinity);
  }

  /** Call when a whole entry is acknowledged. @returns The slot that it blocked, if any. */
  removeAckedPosition(position: number): number | undefined {
    const slot = this.#slotByPosition.get(position);
    if (slot === undefined) return undefined;
    this.#slotByPosition.delete(position);
    this.#pruneAckedPositions(slot);
    return slot;
  }

  /** Call when an inclusive range is acknowledged. @returns The slots that its entries blocked. */
  removeAckedRange(from: number, to: number): ReadonlySet<number> {
    const slots = new Set<number>();
    for (const position of positionsInRange(this.#slotByPosition, from, to)) {
      const slot = this.removeAckedPosition(position);
      if (slot !== undefined) slots.add(slot);
    }
    return slots;
  }

  clear(): void {
    this.#slotByPosition.clear();
    this.#failedPositionsBySlot.clear();
  }

  #pruneAckedPositions(slot: number): void {
    const positions = this.#failedPositionsBySlot.get(slot);
    if (positions === undefined) return;
    for (let first = positions.firstKey; first !== undefined; first = positions.firstKey) {
      if (this.#slotByPosition.has(first)) return;
      positions.removeFirst();
    }
    this.#failedPositionsBySlot.delete(slot);
  }
}
