// Tracks closes and removals in progress by name. Reopening a name waits for them, because it uses the same records.

export class PendingCloses {
  readonly #leaving = new Map<string, Promise<void>>();
  readonly #report: (error: unknown) => void;

  /** @param report Called when a cleanup fails. */
  constructor(report: (error: unknown) => void) {
    this.#report = report;
  }

  leave(name: string, end: Promise<void>): void {
    const left = Promise.all([this.#leaving.get(name), end]).then(() => undefined, this.#report);
    this.#leaving.set(name, left);
    void left.then(() => {
      if (this.#leaving.get(name) === left) this.#leaving.delete(name);
    });
  }

  /** Waits for any pending cleanup of `name`. Never rejects. */
  async left(name: string): Promise<void> {
    await this.#leaving.get(name);
  }

  async allLeft(): Promise<void> {
    await Promise.all(this.#leaving.values());
  }
}
