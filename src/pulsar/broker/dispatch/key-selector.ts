// Key_Shared hash slots. Range selectors have 65,536 slots; the consistent hash ring has one fewer.
import { bisectFirstIndex } from '../base/bisect.js';

/** Slots from `start` to `end`, both included; 0 to 65,535. */
export interface HashSlotRange {
  readonly start: number;
  readonly end: number;
}

export interface KeySelector<Owner> {
  slotOf(keyHash: number): number;
  /** @throws TransportError NOT_ALLOWED when there is nothing for it; then nothing has changed. */
  add(owner: Owner): void;
  remove(owner: Owner): void;
  /** Returns undefined if the slot is unassigned. */
  select(slot: number): Owner | undefined;
}

export const HASH_RANGE_SIZE = 65_536;

/** The slot of a key hash; 0 would mean "not set", so its keys have slot 1. */
export function hashRangeSlotOf(keyHash: number): number {
  return keyHash % HASH_RANGE_SIZE || 1;
}

/** The index of the first one that ends at or after `slot`. @param ends ascending */
export function firstRangeEndingAtOrAfter(ends: readonly { readonly end: number }[], slot: number): number {
  return bisectFirstIndex(ends.length, (i) => (ends[i]?.end ?? Infinity) >= slot);
}
