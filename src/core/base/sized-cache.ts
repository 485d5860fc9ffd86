// A cache with a limit in bytes, which evicts the values that were set longest ago.

export class SizedCache<Value> {
  readonly maxBytes: number;
  readonly #entries: Map<string, { readonly value: Value; readonly bytes: number }> = new Map();
  #bytes = 0;

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): Value | undefined {
    return this.#entries.get(key)?.value;
  }

  /** A value above the limit only removes the key's earlier one. */
  set(key: string, value: Value, bytes: number): void {
    this.take(key);
    if (bytes > this.maxBytes) return;
    this.#entries.set(key, { value, bytes });
    this.#bytes += bytes;
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= this.maxBytes) return;
      this.take(oldest);
    }
  }

  /** Removes and returns a value. */
  take(key: string): Value | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#bytes -= entry.bytes;
    return entry.value;
  }
}
