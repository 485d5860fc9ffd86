// Orders a participant's work per transaction. Commits and aborts run one at a time after pending writes, and block new
// writes.

export class TransactionSequencer {
  readonly #pendingWritesByTransaction = new Map<string, Set<Promise<void>>>();
  readonly #endPromiseByTransaction = new Map<string, Promise<void>>();

  isEnding(transaction: string): boolean {
    return this.#endPromiseByTransaction.has(transaction);
  }

  /** @param recorded A write in progress. The transaction must not be ending. */
  async trackWrite(transaction: string, recorded: Promise<void>): Promise<void> {
    const all = this.#pendingWritesByTransaction.get(transaction) ?? new Set<Promise<void>>();
    this.#pendingWritesByTransaction.set(transaction, all.add(recorded));
    try {
      await recorded;
    } finally {
      all.delete(recorded);
      if (all.size === 0) this.#pendingWritesByTransaction.delete(transaction);
    }
  }

  endAfterPendingWrites(transaction: string, apply: () => Promise<void>): Promise<void> {
    const before = [...(this.#pendingWritesByTransaction.get(transaction) ?? [])];
    const other = this.#endPromiseByTransaction.get(transaction);
    if (other !== undefined) before.push(other);
    const end = Promise.allSettled(before).then(apply);
    this.#endPromiseByTransaction.set(transaction, end);
    const ended = (): void => {
      if (this.#endPromiseByTransaction.get(transaction) === end) this.#endPromiseByTransaction.delete(transaction);
    };
    end.then(ended, ended);
    return end;
  }

  /** Resolves when all current writes have settled. */
  async whenWritesSettled(): Promise<void> {
    await Promise.allSettled([...this.#pendingWritesByTransaction.values()].flatMap((all) => [...all]));
  }
}
