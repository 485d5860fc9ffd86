// Tracks closes and removals in progress by name. Reopening a name waits for them, because it uses the same records.

export class PendingCloses {
  readonly #removals = new Map<string, Promise<void>>();
  readonly #report: (error: unknown) => void;

  /** @param report Called when a cleanup fails. */
  constructor(report: (error: unknown) => void) {
    this.#report = report;
  }

  leave(name: string, end: Promise<void>): void {
    const left = Promise.all([this.#removals.get(name), end]).then(() => undefined, this.#report);
    this.#removals.set(name, left);
    void left.then(() => {
      if (this.#removals.get(name) === left) this.#removals.delete(name);
    });
  }

  /** Waits for any pending cleanup of `name`. Never rejects. */
  async left(name: string): Promise<void> {
    await this.#removals.get(name);
  }

  async allRemoved(): Promise<void> {
    await Promise.all(this.#removals.values());
  }
}
