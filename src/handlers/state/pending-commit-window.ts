// Limits how many deliveries may wait for grouped transactions without a concurrency slot. A broker can be slow to store
// transactional messages, and transactions time out if too many are queued there.

/** How a delivery's transaction ended: `slow` if it used a large part of its timeout. */
export type CommitPace = 'fast' | 'slow' | 'outage';

export class PendingCommitWindow {
  readonly #maxCapacity: number;
  #uncommittedCount = 0;
  #currentCapacity = 0;

  constructor(maxCapacity: number) {
    this.#maxCapacity = maxCapacity;
  }

  /** The waiting deliveries that need no slot. */
  get slotExemptCount(): number {
    return Math.min(this.#uncommittedCount, this.#currentCapacity);
  }

  addPendingCommit(): void {
    this.#uncommittedCount++;
  }

  finishPendingCommit(pace: CommitPace): void {
    // Fast commits under a light load say nothing about a burst.
    const isInUse = this.#uncommittedCount * 4 > this.#currentCapacity;
    this.#uncommittedCount--;
    if (pace === 'outage') this.#currentCapacity = 0;
    else if (pace === 'slow') this.#currentCapacity = Math.max(0, this.#currentCapacity - 1);
    else if (isInUse) this.#currentCapacity = Math.min(this.#currentCapacity + 1, this.#maxCapacity);
  }
}
