// Tracks closes and removals in progress by name. Reopening a name waits for them, because it uses the same records.

export class PendingCloses {
  readonly #pending = new Map<string, Promise<void>>();
  readonly #onError: (error: unknown) => void;

  /** @param report Called when a cleanup fails. */
  constructor(report: (error: unknown) => void) {
    this.#onError = report;
  }

  add(name: string, end: Promise<void>): void {
    const settled = Promise.all([this.#pending.get(name), end]).then(() => undefined, this.#onError);
    this.#pending.set(name, settled);
    void settled.then(() => {
      if (this.#pending.get(name) === settled) this.#pending.delete(name);
    });
  }

  /** Waits for any pending cleanup of `name`. Never rejects. */
  async waitFor(name: string): Promise<void> {
    await this.#pending.get(name);
  }

  async waitForAll(): Promise<void> {
    await Promise.all(this.#pending.values());
  }
}
