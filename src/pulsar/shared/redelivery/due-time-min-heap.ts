// A min-heap of slots by due time. It tracks each slot's position, so a cancelled slot is removed immediately.
import { copyInto } from '../../../core/client/entry-index.js';

const NOT_IN_HEAP = -1;

export class DueTimeMinHeap {
  /** By slot: when it is due. Meaningful while the slot is in the heap. */
  #dueMsBySlot = new Float64Array(0);
  /** By slot: its place in the heap, or NOT_IN_HEAP. */
  #heapPositionBySlot = new Int32Array(0);
  /** Slots in heap order: none is due before its parent. */
  #slotsInHeapOrder = new Int32Array(0);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The slot that is due first; undefined when the heap is empty. */
  get earliestSlot(): number | undefined {
    return this.#size === 0 ? undefined : this.#slotsInHeapOrder[0];
  }

  /** When `earliestSlot` is due. */
  get earliestDueMs(): number | undefined {
    return this.#size === 0 ? undefined : this.#dueMsBySlot[this.#slotsInHeapOrder[0] as number];
  }

  has(slot: number): boolean {
    return (this.#heapPositionBySlot[slot] ?? NOT_IN_HEAP) !== NOT_IN_HEAP;
  }

  /** When a slot that is in the heap is due. */
  dueMs(slot: number): number {
    return this.#dueMsOfSlot(slot);
  }

  /** Grows the arrays to hold `capacity` slots. */
  reserve(capacity: number): void {
    const before = this.#heapPositionBySlot.length;
    if (capacity <= before) return;
    this.#dueMsBySlot = copyInto(this.#dueMsBySlot, new Float64Array(capacity));
    this.#heapPositionBySlot = copyInto(this.#heapPositionBySlot, new Int32Array(capacity)).fill(NOT_IN_HEAP, before);
    this.#slotsInHeapOrder = copyInto(this.#slotsInHeapOrder, new Int32Array(capacity));
  }

  /** The slot must not be in the heap. */
  add(slot: number, dueMs: number): void {
    this.#dueMsBySlot[slot] = dueMs;
    this.#siftUp(slot, this.#size++);
  }

  /** A slot that is in the heap becomes due earlier; a later time changes nothing. */
  moveEarlier(slot: number, dueMs: number): void {
    if (dueMs >= this.#dueMsOfSlot(slot)) return;
    this.#dueMsBySlot[slot] = dueMs;
    this.#siftUp(slot, this.#heapPositionBySlot[slot] as number);
  }

  /** The slot must be in the heap. */
  remove(slot: number): void {
    const gap = this.#heapPositionBySlot[slot] as number;
    this.#heapPositionBySlot[slot] = NOT_IN_HEAP;
    this.#size -= 1;
    const last = this.#slotsInHeapOrder[this.#size] as number;
    if (last === slot) return;
    if (this.#dueMsOfSlot(last) < this.#dueMsOfSlot(slot)) this.#siftUp(last, gap);
    else this.#siftDown(last, gap);
  }

  /** Sifts `slot` up from `position`. */
  #siftUp(slot: number, position: number): void {
    const dueMs = this.#dueMsOfSlot(slot);
    while (position > 0) {
      const parentPosition = (position - 1) >> 1;
      const parent = this.#slotsInHeapOrder[parentPosition] as number;
      if (this.#dueMsOfSlot(parent) <= dueMs) break;
      this.#setSlotAt(parent, position);
      position = parentPosition;
    }
    this.#setSlotAt(slot, position);
  }

  /** Sifts `slot` down from `position`. */
  #siftDown(slot: number, position: number): void {
    const dueMs = this.#dueMsOfSlot(slot);
    for (;;) {
      let childPosition = 2 * position + 1;
      if (childPosition >= this.#size) break;
      if (
        childPosition + 1 < this.#size &&
        this.#dueMsAtPosition(childPosition + 1) < this.#dueMsAtPosition(childPosition)
      ) {
        childPosition++;
      }
      if (this.#dueMsAtPosition(childPosition) >= dueMs) break;
      this.#setSlotAt(this.#slotsInHeapOrder[childPosition] as number, position);
      position = childPosition;
    }
    this.#setSlotAt(slot, position);
  }

  #setSlotAt(slot: number, position: number): void {
    this.#slotsInHeapOrder[position] = slot;
    this.#heapPositionBySlot[slot] = position;
  }

  #dueMsAtPosition(position: number): number {
    return this.#dueMsOfSlot(this.#slotsInHeapOrder[position] as number);
  }

  #dueMsOfSlot(slot: number): number {
    return this.#dueMsBySlot[slot] as number;
  }
}
