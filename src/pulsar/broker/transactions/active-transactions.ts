// Tracks a coordinator's open transactions to enforce the limit (T-06) and detect when none remain. Another coordinator
// may already have ended some of them.
import { tooManyTransactionsError } from './transaction-errors.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';

export class ActiveTransactions {
  readonly #store: TxnMetadataStore;
  readonly #coordinatorId: number;
  readonly #maxActive: number;
  readonly #activeTransactionKeys = new Set<string>();
  /** The number of transactions whose headers are being written. */
  #startingCount = 0;

  /** @param max The limit on open transactions, or 0 for no limit. */
  constructor(store: TxnMetadataStore, coordinatorId: number, max: number) {
    this.#store = store;
    this.#coordinatorId = coordinatorId;
    this.#maxActive = max;
  }

  get isEmpty(): boolean {
    return this.#activeTransactionKeys.size + this.#startingCount === 0;
  }

  /** Loads the transactions left open by earlier coordinators with the same id. */
  async load(): Promise<void> {
    for (const { transaction } of await this.#store.open()) {
      if (transaction.startsWith(`${this.#coordinatorId}_`)) this.#activeTransactionKeys.add(transaction);
    }
  }

  /**
   * Runs `start` and tracks the new transaction. Errors from `start` propagate.
   * @throws TransportError BROKER_ERROR (retriable) if the limit is reached.
   */
  async begin(start: () => Promise<string>): Promise<string> {
    if (this.#isFull) await this.forgetEnded();
    if (this.#isFull) throw tooManyTransactionsError(this.#coordinatorId, this.#maxActive);
    this.#startingCount += 1;
    try {
      const transaction = await start();
      this.#activeTransactionKeys.add(transaction);
      return transaction;
    } finally {
      this.#startingCount -= 1;
    }
  }

  markEnded(transaction: string): void {
    this.#activeTransactionKeys.delete(transaction);
  }

  /** Stops tracking transactions that a sweep or another process ended. */
  async forgetEnded(): Promise<void> {
    const known = [...this.#activeTransactionKeys];
    if (known.length === 0) return;
    const open = new Set((await this.#store.open()).map(({ transaction }) => transaction));
    for (const transaction of known) if (!open.has(transaction)) this.#activeTransactionKeys.delete(transaction);
  }

  get #isFull(): boolean {
    return this.#maxActive > 0 && this.#activeTransactionKeys.size + this.#startingCount >= this.#maxActive;
  }
}
