// A sorted list stored in chunks, so that an insert or delete shifts only one chunk.

/** Maximum chunk size. Shifting half a chunk costs less than the search. */
const MAX_CHUNK_SIZE = 512;

export class SortedList<T> {
  readonly #compare: (a: T, b: T) => number;
  /** Sorted, non-empty chunks. */
  readonly #chunks: T[][] = [];

  /** @param compare returns 0 for equal items */
  constructor(compare: (a: T, b: T) => number) {
    this.#compare = compare;
  }

  get isEmpty(): boolean {
    return this.#chunks.length === 0;
  }

  /** Ignores duplicates. */
  add(item: T): void {
    const [at, within] = this.#findPosition(item);
    const chunk = this.#chunks[at];
    if (chunk !== undefined) this.#insert(at, chunk, within, item);
    // The item sorts last, so append it to the last chunk.
    else this.#insert(at - 1, this.#chunks.at(-1) ?? this.#createFirstChunk(), Infinity, item);
  }

  /** Ignores missing items. */
  delete(item: T): void {
    const [at, within] = this.#findPosition(item);
    const chunk = this.#chunks[at];
    if (chunk === undefined || this.#compare(chunk[within] as T, item) !== 0) return;
    chunk.splice(within, 1);
    if (chunk.length === 0) this.#chunks.splice(at, 1);
  }

  /**
   * Iterates from the first item that satisfies `isReached`, which must also hold for all later items. Do not modify
   * the list while iterating.
   */
  *iterateFrom(isReached: (item: T) => boolean): Generator<T, void> {
    let [at, within] = this.#findFirstMatchPosition(isReached);
    for (; at < this.#chunks.length; at++) {
      const chunk = this.#chunks[at] as T[];
      for (; within < chunk.length; within++) yield chunk[within] as T;
      within = 0;
    }
  }

  #findPosition(item: T): [chunk: number, within: number] {
    return this.#findFirstMatchPosition((other) => this.#compare(other, item) >= 0);
  }

  /** Locates the first match. If there is none, the chunk index equals the number of chunks. */
  #findFirstMatchPosition(isReached: (item: T) => boolean): [chunk: number, within: number] {
    const at = binarySearchFirstIndex(this.#chunks, (chunk) => isReached(chunk.at(-1) as T));
    const chunk = this.#chunks[at];
    return [at, chunk === undefined ? 0 : binarySearchFirstIndex(chunk, isReached)];
  }

  #insert(at: number, chunk: T[], within: number, item: T): void {
    if (within < chunk.length && this.#compare(chunk[within] as T, item) === 0) return;
    chunk.splice(within, 0, item);
    if (chunk.length > MAX_CHUNK_SIZE) this.#chunks.splice(at + 1, 0, chunk.splice(MAX_CHUNK_SIZE / 2));
  }

  #createFirstChunk(): T[] {
    const chunk: T[] = [];
    this.#chunks.push(chunk);
    return chunk;
  }
}

/** Binary search. Returns `items.length` if nothing matches. */
function binarySearchFirstIndex<T>(items: readonly T[], isReached: (item: T) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isReached(items[middle] as T)) high = middle;
    else low = middle + 1;
  }
  return low;
}
