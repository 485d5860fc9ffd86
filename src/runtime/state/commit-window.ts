// Limits how many deliveries may wait for grouped transactions without a concurrency slot. A broker can be slow to store
// transactional messages, and transactions time out if too many are queued there.

/** How a delivery's transaction ended: `slow` if it used a large part of its timeout. */
export type CommitPace = 'fast' | 'slow' | 'outage';

export class CommitWindow {
  readonly #maxWindowLimit: number;
  #uncommittedCount = 0;
  #windowLimit = 0;

  constructor(maxWindowLimit: number) {
    this.#maxWindowLimit = maxWindowLimit;
  }

  /** The waiting deliveries that need no slot. */
  get size(): number {
    return Math.min(this.#uncommittedCount, this.#windowLimit);
  }

  enter(): void {
    this.#uncommittedCount++;
  }

  leave(pace: CommitPace): void {
    // Fast commits under a light load say nothing about a burst.
    const isInUse = this.#uncommittedCount * 4 > this.#windowLimit;
    this.#uncommittedCount--;
    if (pace === 'outage') this.#windowLimit = 0;
    else if (pace === 'slow') this.#windowLimit = Math.max(0, this.#windowLimit - 1);
    else if (isInUse) this.#windowLimit = Math.min(this.#windowLimit + 1, this.#maxWindowLimit);
  }
}
