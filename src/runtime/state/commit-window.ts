// Limits how many deliveries may wait for grouped transactions without a concurrency slot. A broker can be slow to store
// transactional messages, and transactions time out if too many are queued there.

/** How a delivery's transaction ended: `slow` if it used a large part of its timeout. */
export type CommitPace = 'fast' | 'slow' | 'outage';

export class CommitWindow {
  readonly #maxAllowance: number;
  #waiting = 0;
  #allowance = 0;

  constructor(maxAllowance: number) {
    this.#maxAllowance = maxAllowance;
  }

  /** The waiting deliveries that need no slot. */
  get size(): number {
    return Math.min(this.#waiting, this.#allowance);
  }

  enter(): void {
    this.#waiting++;
  }

  leave(pace: CommitPace): void {
    // Fast commits under a light load say nothing about a burst.
    const isInUse = this.#waiting * 4 > this.#allowance;
    this.#waiting--;
    if (pace === 'outage') this.#allowance = 0;
    else if (pace === 'slow') this.#allowance = Math.max(0, this.#allowance - 1);
    else if (isInUse) this.#allowance = Math.min(this.#allowance + 1, this.#maxAllowance);
  }
}
