// The Key_Shared selector of brokers with `subscriptionKeySharedUseConsistentHashing=false` (K-06): the first consumer has
// all slots, each further one takes the lower half of the largest range.
import { TransportError } from '../../../core/base/errors.js';
import { HASH_RANGE_SIZE, firstRangeEndingAtOrAfter, hashRangeSlotOf, type KeySelector } from './key-selector.js';

/** Starts after the previous range and ends at `end`, inclusive. */
interface Range<Owner> {
  readonly end: number;
  readonly owner: Owner;
}

export class AutoSplitKeySelector<Owner> implements KeySelector<Owner> {
  #ranges: readonly Range<Owner>[] = [];

  slotOf(keyHash: number): number {
    return hashRangeSlotOf(keyHash);
  }

  add(owner: Owner): void {
    const { index, size } = this.#largestRange();
    const largest = this.#ranges[index];
    if (largest === undefined) {
      this.#ranges = [{ end: HASH_RANGE_SIZE, owner }];
      return;
    }
    if (size < 2) {
      const text = `No more range can assigned to new consumer, assigned consumers ${this.#ranges.length}`;
      throw new TransportError('NOT_ALLOWED', text, { retriable: false });
    }
    const lower = { end: largest.end - (size >> 1), owner };
    this.#ranges = this.#ranges.toSpliced(index, 0, lower);
  }

  /** Merges the owner's range into the next range, or into the previous range if it is the last. */
  remove(owner: Owner): void {
    const index = this.#ranges.findIndex((range) => range.owner === owner);
    if (index < 0) return;
    const below = this.#ranges[index - 1];
    if (index < this.#ranges.length - 1 || below === undefined) {
      this.#ranges = this.#ranges.toSpliced(index, 1);
    } else {
      this.#ranges = this.#ranges.toSpliced(index - 1, 2, { end: HASH_RANGE_SIZE, owner: below.owner });
    }
  }

  select(slot: number): Owner | undefined {
    return this.#ranges[firstRangeEndingAtOrAfter(this.#ranges, slot)]?.owner;
  }

  /** The lowest range wins a tie. */
  #largestRange(): { readonly index: number; readonly size: number } {
    let largest = { index: 0, size: 0 };
    let start = 0;
    for (const [index, { end }] of this.#ranges.entries()) {
      if (end - start > largest.size) largest = { index, size: end - start };
      start = end;
    }
    return largest;
  }
}
