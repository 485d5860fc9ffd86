// Limits admit workflows in the order of their starts, which the time alone does not settle.

/** Counts the workflows of each name that one worker or client has started in its latest millisecond. */
export class StartRanks {
  readonly #countByName: Map<string, number> = new Map();
  #atMs: number | undefined;

  next(name: string, atMs: number): number {
    if (this.#atMs !== atMs) this.#countByName.clear();
    this.#atMs = atMs;
    const rank = this.#countByName.get(name) ?? 0;
    this.#countByName.set(name, rank + 1);
    return rank;
  }
}
