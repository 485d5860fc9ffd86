// A map keyed by entry position. Lookups allocate no string keys, and each entry has about 60 bytes of overhead.
import { EntryIndex, NO_SLOT } from './entry-index.js';
import type { EntryPosition } from '../message/message-id.js';

export class EntryMap<V> {
  #index = new EntryIndex();
  /** By slot; `undefined` in free ones, so that removed values can be collected. */
  #values: (V | undefined)[] = [];

  get size(): number {
    return this.#index.size;
  }

  has(entry: EntryPosition): boolean {
    return this.#index.find(entry) !== NO_SLOT;
  }

  /** Also accepts a message id; the batch index is ignored. */
  get(entry: EntryPosition): V | undefined {
    const slot = this.#index.find(entry);
    return slot === NO_SLOT ? undefined : this.#values[slot];
  }

  set(entry: EntryPosition, value: V): this {
    let slot = this.#index.find(entry);
    if (slot === NO_SLOT) slot = this.#index.add(entry);
    this.#values[slot] = value;
    return this;
  }

  /** Whether there was a value. */
  delete(entry: EntryPosition): boolean {
    const slot = this.#index.find(entry);
    if (slot === NO_SLOT) return false;
    this.#values[slot] = undefined;
    this.#index.remove(slot);
    return true;
  }

  clear(): void {
    this.#index = new EntryIndex();
    this.#values = [];
  }

  /** Returns an unordered snapshot, so the map may change during iteration. */
  values(): V[] {
    return this.#index.slots().map((slot) => this.#values[slot] as V);
  }

  /** Positions and values at the time of the call, in no particular order. */
  entries(): (readonly [EntryPosition, V])[] {
    return this.#index.slots().map((slot) => [this.#index.positionAt(slot), this.#values[slot] as V] as const);
  }
}
