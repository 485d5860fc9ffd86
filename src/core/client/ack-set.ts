// A bit set over a producer batch. As in the protocol, a set bit marks an unacknowledged message.

const ALL_BITS_SET = 0xffffffff;

/** More than an entry can hold: it has 5 MiB, and each message needs at least five bytes. */
export const MAX_BATCH_SIZE = 2 ** 21;

export class AckSet {
  readonly size: number;
  readonly #words: Uint32Array;
  #count: number;

  /** Starts with all `size` messages, or with the broker's ack set `left`. Missing trailing words count as zero. */
  constructor(size: number, left?: readonly bigint[]) {
    this.size = size;
    this.#count = size;
    this.#words = new Uint32Array(Math.ceil(size / 32)).fill(ALL_BITS_SET);
    if (size % 32 !== 0) this.#words[this.#words.length - 1] = ALL_BITS_SET >>> (32 - (size % 32));
    if (left !== undefined && left.length > 0) this.intersect(left);
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** The number of set bits. */
  get count(): number {
    return this.#count;
  }

  has(index: number): boolean {
    return ((this.#words[index >>> 5] ?? 0) & (1 << (index & 31))) !== 0;
  }

  /** @returns false if the message was already acknowledged. */
  clear(index: number): boolean {
    if (!this.has(index)) return false;
    const at = index >>> 5;
    this.#words[at] = (this.#words[at] ?? 0) & ~(1 << (index & 31));
    this.#count -= 1;
    return true;
  }

  /** Removes the members of `others`, which must have the same size. */
  subtract(others: AckSet): void {
    others.#words.forEach((word, at) => (this.#words[at] = (this.#words[at] ?? 0) & ~word));
    this.#recount();
  }

  /** Clears all indexes up to and including `index`. */
  clearThrough(index: number): void {
    for (let i = 0; i <= Math.min(index, this.size - 1); i++) this.clear(i);
  }

  /** Keeps only the indexes that are also in `left`. */
  intersect(left: readonly bigint[]): void {
    for (let at = 0; at < this.#words.length; at++) {
      const word = left[at >>> 1] ?? 0n;
      this.#words[at] = (this.#words[at] ?? 0) & Number((at % 2 === 0 ? word : word >> 32n) & 0xffffffffn);
    }
    this.#recount();
  }

  /** The wire format: signed 64-bit words, lowest indexes first. */
  words(): bigint[] {
    const words: bigint[] = [];
    for (let at = 0; at < this.#words.length; at += 2) {
      words.push(BigInt.asIntN(64, (BigInt(this.#words[at + 1] ?? 0) << 32n) | BigInt(this.#words[at] ?? 0)));
    }
    return words;
  }

  #recount(): void {
    this.#count = this.#words.reduce((count, word) => count + countSetBits(word), 0);
  }
}

/** Counts the set bits of a 32-bit word. */
function countSetBits(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  const bytes = (fours + (fours >>> 4)) & 0x0f0f0f0f;
  return Math.imul(bytes, 0x01010101) >>> 24;
}
