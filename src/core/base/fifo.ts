// A queue with amortized constant-time `shift`. Consumed slots are trimmed in bulk.

const MIN_COMPACTION_ITEMS = 1_024;

export class Fifo<T> {
  #items: T[] = [];
  #head = 0;

  get size(): number {
    return this.#items.length - this.#head;
  }

  push(item: T): void {
    this.#items.push(item);
  }

  peek(): T | undefined {
    return this.#items[this.#head];
  }

  last(): T | undefined {
    return this.size === 0 ? undefined : this.#items[this.#items.length - 1];
  }

  shift(): T | undefined {
    const item = this.#items[this.#head];
    if (item === undefined) return undefined;
    // Release the item now, not at the next trim.
    this.#items[this.#head] = undefined as T;
    this.#head += 1;
    if (this.#head === this.#items.length) this.#compact();
    else if (this.#head >= MIN_COMPACTION_ITEMS && this.#head * 2 >= this.#items.length) this.#compact();
    return item;
  }

  /** Removes the first match. Fastest when that is the head. */
  remove(matches: (item: T) => boolean): T | undefined {
    const head = this.#items[this.#head];
    if (head !== undefined && matches(head)) return this.shift();
    this.#compact();
    const at = this.#items.findIndex(matches);
    return at < 0 ? undefined : this.#items.splice(at, 1)[0];
  }

  /** Removes every match. */
  removeAll(matches: (item: T) => boolean): void {
    this.#compact();
    this.#items = this.#items.filter((item) => !matches(item));
  }

  some(matches: (item: T) => boolean): boolean {
    return this.#items.findIndex((item, at) => at >= this.#head && matches(item)) >= 0;
  }

  /** Returns a copy, in order. */
  toArray(): T[] {
    return this.#items.slice(this.#head);
  }

  takeAll(): T[] {
    const all = this.toArray();
    this.#items = [];
    this.#head = 0;
    return all;
  }

  #compact(): void {
    this.#items = this.#items.slice(this.#head);
    this.#head = 0;
  }
}
