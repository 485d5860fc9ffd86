// Allocates unique transaction numbers from a shared counter (T-35). Reserves blocks to avoid most waits. The unused
// part of a block is discarded on close.
import { isVersionConflict } from './transaction-errors.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';

/** The number of transaction ids reserved per write. */
const BLOCK_SIZE = 64n;

export class TransactionNumbers {
  readonly #store: TxnMetadataStore;
  readonly #coordinator: number;
  #next = 0n;
  /** The exclusive end of the reserved block. */
  #end = 0n;
  #reserving: Promise<void> | undefined;

  constructor(store: TxnMetadataStore, coordinator: number) {
    this.#store = store;
    this.#coordinator = coordinator;
  }

  async next(): Promise<bigint> {
    while (this.#next >= this.#end) {
      this.#reserving ??= this.#reserveBlock().finally(() => (this.#reserving = undefined));
      await this.#reserving;
    }
    return this.#next++;
  }

  /** Rereads the counter on each attempt, so a lost write response wastes a block but never duplicates an id. */
  async #reserveBlock(): Promise<void> {
    for (;;) {
      const { last, version } = await this.#store.readCounter(this.#coordinator);
      try {
        await this.#store.writeCounter(this.#coordinator, last + BLOCK_SIZE, version);
      } catch (error) {
        if (isVersionConflict(error)) continue;
        throw error;
      }
      this.#next = last + 1n;
      this.#end = last + 1n + BLOCK_SIZE;
      return;
    }
  }
}
