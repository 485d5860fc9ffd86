// A hierarchical bitset of positions. Non-empty and full 32-bit words are indexed recursively, so finding the next
// present or missing position takes logarithmic time. Full words exist only in that index, so a run of any length takes
// logarithmic memory.

const BITS_PER_WORD = 32;
const ALL_BITS_SET = -1;

export class PositionSet {
  readonly #bitWordByIndex = new Map<number, number>();
  /** Indexes of the words with at least one bit set, excluding the first word. */
  #nonEmptyWordIndexes: PositionSet | undefined;
  /** Indexes of the words with all bits set, excluding the first word. */
  #fullWordIndexes: PositionSet | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): number | undefined {
    return this.#size === 0 ? undefined : this.firstAtOrAfter(0);
  }

  has(position: number): boolean {
    return this.#size > 0 && (this.#wordAt(wordIndexOf(position)) & bitMaskOf(position)) !== 0;
  }

  /** Returns false if the position was already in the set. */
  add(position: number): boolean {
    return this.#setBits(wordIndexOf(position), bitMaskOf(position));
  }

  /** Adds the inclusive range. */
  addRange(from: number, to: number): void {
    for (let at = from; at <= to; at = (wordIndexOf(at) + 1) * BITS_PER_WORD) {
      this.#setBits(wordIndexOf(at), maskOfRangeInWord(at, to));
    }
  }

  /** Returns false if the position was not in the set. */
  delete(position: number): boolean {
    if (!this.has(position)) return false;
    this.#clearBits(wordIndexOf(position), bitMaskOf(position));
    return true;
  }

  /** Removes and returns the smallest. */
  shift(): number | undefined {
    const { first } = this;
    if (first !== undefined) this.#clearBits(wordIndexOf(first), bitMaskOf(first));
    return first;
  }

  /** Returns the first position at or after `from` that is in the set. */
  firstAtOrAfter(from: number): number | undefined {
    const index = wordIndexOf(from);
    const here = this.#wordAt(index) & maskOfBitsAtOrAbove(from);
    if (here !== 0) return index * BITS_PER_WORD + lowestSetBitIndex(here);
    const later = this.#nonEmptyWordIndexes?.firstAtOrAfter(index + 1);
    return later === undefined ? undefined : later * BITS_PER_WORD + lowestSetBitIndex(this.#wordAt(later));
  }

  /** Returns the first position at or after `from` that is not in the set. */
  firstMissingAtOrAfter(from: number): number {
    if (this.#size === 0) return from;
    const index = wordIndexOf(from);
    const missing = ~this.#wordAt(index) & maskOfBitsAtOrAbove(from);
    if (missing !== 0) return index * BITS_PER_WORD + lowestSetBitIndex(missing);
    const later = this.#fullWordIndexes?.firstMissingAtOrAfter(index + 1) ?? index + 1;
    return later * BITS_PER_WORD + lowestSetBitIndex(~this.#wordAt(later));
  }

  /** Removes the inclusive range. */
  removeRange(from: number, to: number): void {
    for (let at = this.firstAtOrAfter(from); at !== undefined && at <= to; at = this.firstAtOrAfter(at)) {
      this.#clearBits(wordIndexOf(at), maskOfRangeInWord(at, to));
    }
  }

  clear(): void {
    this.#bitWordByIndex.clear();
    this.#nonEmptyWordIndexes = undefined;
    this.#fullWordIndexes = undefined;
    this.#size = 0;
  }

  /** In ascending order. */
  *[Symbol.iterator](): Generator<number> {
    for (let at = this.firstAtOrAfter(0); at !== undefined; at = this.firstAtOrAfter(at + 1)) yield at;
  }

  #wordAt(index: number): number {
    return this.#bitWordByIndex.get(index) ?? (this.#fullWordIndexes?.has(index) === true ? ALL_BITS_SET : 0);
  }

  /** Returns false if all the bits were already set. */
  #setBits(index: number, bits: number): boolean {
    const word = this.#wordAt(index);
    const added = word | bits;
    if (added === word) return false;
    this.#size += countSetBits(bits & ~word);
    if (index > 0 && word === 0) (this.#nonEmptyWordIndexes ??= new PositionSet()).add(index);
    if (index > 0 && added === ALL_BITS_SET) {
      (this.#fullWordIndexes ??= new PositionSet()).add(index);
      this.#bitWordByIndex.delete(index);
    } else this.#bitWordByIndex.set(index, added);
    return true;
  }

  #clearBits(index: number, bits: number): void {
    const word = this.#wordAt(index);
    const left = word & ~bits;
    this.#size -= countSetBits(word & bits);
    if (left === 0) this.#bitWordByIndex.delete(index);
    else this.#bitWordByIndex.set(index, left);
    if (index === 0) return;
    if (word === ALL_BITS_SET) this.#fullWordIndexes?.delete(index);
    if (left === 0) this.#nonEmptyWordIndexes?.delete(index);
  }
}

function wordIndexOf(position: number): number {
  return Math.floor(position / BITS_PER_WORD);
}

function bitMaskOf(position: number): number {
  return 1 << (position % BITS_PER_WORD);
}

/** The bit of this position and those above it. */
function maskOfBitsAtOrAbove(position: number): number {
  return ALL_BITS_SET << (position % BITS_PER_WORD);
}

/** The bits of the inclusive range that lie in the word of `from`. */
function maskOfRangeInWord(from: number, to: number): number {
  const bitsBehind = Math.max(0, (wordIndexOf(from) + 1) * BITS_PER_WORD - 1 - to);
  return maskOfBitsAtOrAbove(from) & (ALL_BITS_SET >>> bitsBehind);
}

/** Returns the index of the lowest set bit. `word` must not be 0. */
function lowestSetBitIndex(word: number): number {
  return 31 - Math.clz32(word & -word);
}

function countSetBits(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}
