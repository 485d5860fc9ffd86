// Orders a participant's work per transaction. Commits and aborts run one at a time after pending writes, and block new
// writes.

export class TransactionSequencer {
  readonly #pendingWrites = new Map<string, Set<Promise<void>>>();
  readonly #pendingEnds = new Map<string, Promise<void>>();

  isEnding(transaction: string): boolean {
    return this.#pendingEnds.has(transaction);
  }

  /** @param recorded A write in progress. The transaction must not be ending. */
  async record(transaction: string, recorded: Promise<void>): Promise<void> {
    const all = this.#pendingWrites.get(transaction) ?? new Set<Promise<void>>();
    this.#pendingWrites.set(transaction, all.add(recorded));
    try {
      await recorded;
    } finally {
      all.delete(recorded);
      if (all.size === 0) this.#pendingWrites.delete(transaction);
    }
  }

  end(transaction: string, apply: () => Promise<void>): Promise<void> {
    const before = [...(this.#pendingWrites.get(transaction) ?? [])];
    const other = this.#pendingEnds.get(transaction);
    if (other !== undefined) before.push(other);
    const end = Promise.allSettled(before).then(apply);
    this.#pendingEnds.set(transaction, end);
    const ended = (): void => {
      if (this.#pendingEnds.get(transaction) === end) this.#pendingEnds.delete(transaction);
    };
    end.then(ended, ended);
    return end;
  }

  /** Resolves when all current writes have settled. */
  async whenWritesSettled(): Promise<void> {
    await Promise.allSettled([...this.#pendingWrites.values()].flatMap((all) => [...all]));
  }
}
