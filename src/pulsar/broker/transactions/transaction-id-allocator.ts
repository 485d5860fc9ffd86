// Allocates unique transaction numbers from a shared counter (T-35). Reserves blocks to avoid most waits. The unused
// part of a block is discarded on close.
import { isVersionConflict } from './transaction-errors.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';

/** The number of transaction ids reserved per write. */
const IDS_PER_RESERVED_BLOCK = 64n;

export class TransactionIdAllocator {
  readonly #store: TxnMetadataStore;
  readonly #coordinatorId: number;
  #nextId = 0n;
  /** The exclusive end of the reserved block. */
  #blockEnd = 0n;
  #pendingReservation: Promise<void> | undefined;

  constructor(store: TxnMetadataStore, coordinatorId: number) {
    this.#store = store;
    this.#coordinatorId = coordinatorId;
  }

  async next(): Promise<bigint> {
    while (this.#nextId >= this.#blockEnd) {
      this.#pendingReservation ??= this.#reserveBlock().finally(() => (this.#pendingReservation = undefined));
      await this.#pendingReservation;
    }
    return this.#nextId++;
  }

  /** Raises the shared counter to `used`. Returns false if it was already there. */
  async skipUpTo(used: bigint): Promise<boolean> {
    return (await this.#raiseCounter(() => used)) < used;
  }

  async #reserveBlock(): Promise<void> {
    const last = await this.#raiseCounter((current) => current + IDS_PER_RESERVED_BLOCK);
    this.#nextId = last + 1n;
    this.#blockEnd = last + 1n + IDS_PER_RESERVED_BLOCK;
  }

  /**
   * Rereads the counter on each attempt, so a lost write response wastes a block but never duplicates an id.
   * @returns The counter's previous value.
   */
  async #raiseCounter(targetOf: (current: bigint) => bigint): Promise<bigint> {
    for (;;) {
      const { last, version } = await this.#store.readCounter(this.#coordinatorId);
      const target = targetOf(last);
      try {
        if (target > last) await this.#store.writeCounter(this.#coordinatorId, target, version);
        return last;
      } catch (error) {
        if (!isVersionConflict(error)) throw error;
      }
    }
  }
}
