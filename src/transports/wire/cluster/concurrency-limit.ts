// Limits how many tasks run at once. The rest wait in order.

export class ConcurrencyLimit {
  #freeSlotCount: number;
  readonly #waiters: (() => void)[] = [];

  constructor(limit: number) {
    this.#freeSlotCount = limit;
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#freeSlotCount > 0) this.#freeSlotCount -= 1;
    else await new Promise<void>((resolve) => this.#waiters.push(resolve));
    try {
      return await work();
    } finally {
      const next = this.#waiters.shift();
      if (next === undefined) this.#freeSlotCount += 1;
      else next();
    }
  }
}
