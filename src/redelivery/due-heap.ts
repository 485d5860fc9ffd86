// A min-heap of slots by due time. It tracks each slot's position, so a cancelled slot is removed immediately.
import { grown } from '../core/client/entry-index.js';

const ABSENT = -1;

export class DueHeap {
  /** By slot: when it is due. Meaningful while the slot is in the heap. */
  #dueTimes = new Float64Array(0);
  /** By slot: its place in the heap, or ABSENT. */
  #positions = new Int32Array(0);
  /** Slots in heap order: none is due before its parent. */
  #slots = new Int32Array(0);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The slot that is due first; undefined when the heap is empty. */
  get first(): number | undefined {
    return this.#size === 0 ? undefined : this.#slots[0];
  }

  /** When `first` is due. */
  get firstDueMs(): number | undefined {
    return this.#size === 0 ? undefined : this.#dueTimes[this.#slots[0] as number];
  }

  has(slot: number): boolean {
    return (this.#positions[slot] ?? ABSENT) !== ABSENT;
  }

  /** When a slot that is in the heap is due. */
  dueMs(slot: number): number {
    return this.#due(slot);
  }

  /** Grows the arrays to hold `capacity` slots. */
  reserve(capacity: number): void {
    const before = this.#positions.length;
    if (capacity <= before) return;
    this.#dueTimes = grown(this.#dueTimes, new Float64Array(capacity));
    this.#positions = grown(this.#positions, new Int32Array(capacity)).fill(ABSENT, before);
    this.#slots = grown(this.#slots, new Int32Array(capacity));
  }

  /** The slot must not be in the heap. */
  add(slot: number, dueMs: number): void {
    this.#dueTimes[slot] = dueMs;
    this.#siftUp(slot, this.#size++);
  }

  /** A slot that is in the heap becomes due earlier; a later time changes nothing. */
  moveEarlier(slot: number, dueMs: number): void {
    if (dueMs >= this.#due(slot)) return;
    this.#dueTimes[slot] = dueMs;
    this.#siftUp(slot, this.#positions[slot] as number);
  }

  /** The slot must be in the heap. */
  remove(slot: number): void {
    const gap = this.#positions[slot] as number;
    this.#positions[slot] = ABSENT;
    const last = this.#slots[--this.#size] as number;
    if (last === slot) return;
    if (this.#due(last) < this.#due(slot)) this.#siftUp(last, gap);
    else this.#siftDown(last, gap);
  }

  /** Sifts `slot` up from `place`. */
  #siftUp(slot: number, position: number): void {
    const dueMs = this.#due(slot);
    while (position > 0) {
      const parentPosition = (position - 1) >> 1;
      const parent = this.#slots[parentPosition] as number;
      if (this.#due(parent) <= dueMs) break;
      this.#put(parent, position);
      position = parentPosition;
    }
    this.#put(slot, position);
  }

  /** Sifts `slot` down from `place`. */
  #siftDown(slot: number, position: number): void {
    const dueMs = this.#due(slot);
    for (;;) {
      let childPosition = 2 * position + 1;
      if (childPosition >= this.#size) break;
      if (childPosition + 1 < this.#size && this.#dueAt(childPosition + 1) < this.#dueAt(childPosition))
        childPosition++;
      if (this.#dueAt(childPosition) >= dueMs) break;
      this.#put(this.#slots[childPosition] as number, position);
      position = childPosition;
    }
    this.#put(slot, position);
  }

  #put(slot: number, position: number): void {
    this.#slots[position] = slot;
    this.#positions[slot] = position;
  }

  #dueAt(position: number): number {
    return this.#due(this.#slots[position] as number);
  }

  #due(slot: number): number {
    return this.#dueTimes[slot] as number;
  }
}
