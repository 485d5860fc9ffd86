// Maps entry positions to slots: small integers that index the caller's arrays. It allocates no string or object per
// entry, because tens of thousands of entries can be waiting.
import type { EntryPosition } from '../message/message-id.js';

/** Returned by `find` for an unknown entry. */
export const NO_SLOT = -1;

const INITIAL_CAPACITY = 16;
/** Wastes less memory than doubling, and still grows rarely. */
const GROWTH_FACTOR = 1.5;
/** Ledger, entry and partition, side by side. */
const NUMBERS_PER_KEY = 3;

/** Maps the position of a Pulsar entry to an array slot, with a chained hash table. Freed slots are reused. */
export class EntryIndex {
  #capacity = INITIAL_CAPACITY;
  /** The three numbers of each slot; NaN as the first marks a free one. */
  #keys = new Float64Array(INITIAL_CAPACITY * NUMBERS_PER_KEY).fill(NaN);
  /** Used slots: the next one in the same bucket. Free slots: the next free one. */
  #nextSlotBySlot = new Int32Array(INITIAL_CAPACITY);
  /** First slot of each bucket. The length is a power of two, so masking the hash selects a bucket. */
  #firstSlotByBucket = new Int32Array(INITIAL_CAPACITY).fill(NO_SLOT);
  #firstFreeSlot = NO_SLOT;
  /** Slots from here on have never been used. */
  #firstUnusedSlot = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The length that callers' arrays need. Grows only in `add`. */
  get capacity(): number {
    return this.#capacity;
  }

  find(entry: EntryPosition): number {
    if (this.#size === 0) return NO_SLOT;
    let slot = this.#firstSlotByBucket[this.#bucketOf(entry.ledgerId, entry.entryId, entry.partition)] as number;
    while (slot !== NO_SLOT && !this.#slotHoldsEntry(slot, entry)) slot = this.#nextSlotBySlot[slot] as number;
    return slot;
  }

  /** Allocates a slot. The entry must not be in the index yet. */
  add(entry: EntryPosition): number {
    const slot = this.#allocateSlot();
    const { ledgerId, entryId, partition } = entry;
    this.#keys[slot * NUMBERS_PER_KEY] = ledgerId;
    this.#keys[slot * NUMBERS_PER_KEY + 1] = entryId;
    this.#keys[slot * NUMBERS_PER_KEY + 2] = partition;
    this.#linkIntoBucket(slot);
    this.#size++;
    return slot;
  }

  /** Frees a slot that is in use. */
  remove(slot: number): void {
    this.#unlinkFromBucket(slot);
    this.#keys[slot * NUMBERS_PER_KEY] = NaN;
    this.#nextSlotBySlot[slot] = this.#firstFreeSlot;
    this.#firstFreeSlot = slot;
    this.#size--;
  }

  /** The entry in a slot that is in use. */
  positionAt(slot: number): EntryPosition {
    const at = slot * NUMBERS_PER_KEY;
    return {
      ledgerId: this.#keys[at] as number,
      entryId: this.#keys[at + 1] as number,
      partition: this.#keys[at + 2] as number,
    };
  }

  /** The slots in use at the time of the call, in no particular order. */
  slots(): number[] {
    const slots: number[] = [];
    for (let slot = 0; slot < this.#firstUnusedSlot; slot++) {
      if (!Number.isNaN(this.#keys[slot * NUMBERS_PER_KEY])) slots.push(slot);
    }
    return slots;
  }

  #slotHoldsEntry(slot: number, entry: EntryPosition): boolean {
    const at = slot * NUMBERS_PER_KEY;
    return (
      this.#keys[at + 1] === entry.entryId &&
      this.#keys[at] === entry.ledgerId &&
      this.#keys[at + 2] === entry.partition
    );
  }

  #allocateSlot(): number {
    const free = this.#firstFreeSlot;
    if (free !== NO_SLOT) {
      this.#firstFreeSlot = this.#nextSlotBySlot[free] as number;
      return free;
    }
    if (this.#firstUnusedSlot === this.#capacity) this.#grow();
    return this.#firstUnusedSlot++;
  }

  #bucketOf(ledgerId: number, entryId: number, partition: number): number {
    return hash(ledgerId, entryId, partition) & (this.#firstSlotByBucket.length - 1);
  }

  #bucketOfSlot(slot: number): number {
    const at = slot * NUMBERS_PER_KEY;
    return this.#bucketOf(this.#keys[at] as number, this.#keys[at + 1] as number, this.#keys[at + 2] as number);
  }

  #linkIntoBucket(slot: number): void {
    const bucket = this.#bucketOfSlot(slot);
    this.#nextSlotBySlot[slot] = this.#firstSlotByBucket[bucket] as number;
    this.#firstSlotByBucket[bucket] = slot;
  }

  #unlinkFromBucket(slot: number): void {
    const bucket = this.#bucketOfSlot(slot);
    const after = this.#nextSlotBySlot[slot] as number;
    let previous = this.#firstSlotByBucket[bucket] as number;
    if (previous === slot) {
      this.#firstSlotByBucket[bucket] = after;
      return;
    }
    while (this.#nextSlotBySlot[previous] !== slot) previous = this.#nextSlotBySlot[previous] as number;
    this.#nextSlotBySlot[previous] = after;
  }

  /** Called when every slot is in use. */
  #grow(): void {
    const used = this.#capacity;
    this.#capacity = Math.ceil(used * GROWTH_FACTOR);
    this.#keys = copyInto(this.#keys, new Float64Array(this.#capacity * NUMBERS_PER_KEY).fill(NaN));
    this.#nextSlotBySlot = copyInto(this.#nextSlotBySlot, new Int32Array(this.#capacity));
    if (this.#capacity <= this.#firstSlotByBucket.length) return;
    this.#firstSlotByBucket = new Int32Array(this.#firstSlotByBucket.length * 2).fill(NO_SLOT);
    for (let slot = 0; slot < used; slot++) this.#linkIntoBucket(slot);
  }
}

/** Copies `from` to the start of the longer `to`. */
export function copyInto<Column extends Float64Array | Int32Array>(from: Column, to: Column): Column {
  to.set(from);
  return to;
}

/** Mixes all three numbers, including the bits above 32, so that adjacent entries spread across buckets. */
function hash(ledgerId: number, entryId: number, partition: number): number {
  let mixed = Math.imul(entryId, 0x9e3779b1) ^ Math.imul(ledgerId, 0x85ebca6b) ^ Math.imul(partition, 0xc2b2ae35);
  mixed ^= Math.imul((entryId / 2 ** 32) | 0, 0x27d4eb2f) ^ Math.imul((ledgerId / 2 ** 32) | 0, 0x165667b1);
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x7feb352d);
  return mixed ^ (mixed >>> 15);
}
