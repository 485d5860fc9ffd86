// Limits how many tasks run at once. The rest wait in order.

export class ConcurrencyLimit {
  #freeSlots: number;
  readonly #waiters: (() => void)[] = [];

  constructor(limit: number) {
    this.#freeSlots = limit;
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#freeSlots > 0) this.#freeSlots -= 1;
    else await new Promise<void>((resolve) => this.#waiters.push(resolve));
    try {
      return await work();
    } finally {
      const next = this.#waiters.shift();
      if (next === undefined) this.#freeSlots += 1;
      else next();
    }
  }
}
