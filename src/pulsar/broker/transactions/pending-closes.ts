// Tracks closes and removals in progress by name. Reopening a name waits for them, because it uses the same records.

export class PendingCloses {
  readonly #closePromiseByName = new Map<string, Promise<void>>();
  readonly #onError: (error: unknown) => void;

  /** @param report Called when a cleanup fails. */
  constructor(report: (error: unknown) => void) {
    this.#onError = report;
  }

  add(name: string, end: Promise<void>): void {
    const settled = Promise.all([this.#closePromiseByName.get(name), end]).then(() => undefined, this.#onError);
    this.#closePromiseByName.set(name, settled);
    void settled.then(() => {
      if (this.#closePromiseByName.get(name) === settled) this.#closePromiseByName.delete(name);
    });
  }

  /** Waits for any pending cleanup of `name`. Never rejects. */
  async waitFor(name: string): Promise<void> {
    await this.#closePromiseByName.get(name);
  }

  async waitForAll(): Promise<void> {
    await Promise.all(this.#closePromiseByName.values());
  }
}
