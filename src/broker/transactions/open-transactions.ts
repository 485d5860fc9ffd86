// Tracks a participant's open transactions. The header is the source of truth for an outcome. Events and other
// notifications only trigger a reread of the headers (T-38).
import { toError } from '../../core/base/errors.js';
import { transactionNotOpen } from './pending-ack-errors.js';
import { transactionNotFound } from './transaction-errors.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import { parseTransactionKey, type FinalState } from './txn-paths.js';
import type { TransactionState } from './txn-records.js';

export interface OpenTransactionsParts {
  readonly records: TxnMetadataStore;
  /** Applies the outcome, then removes this participant's records of the transaction. Must be retried if it rejects. */
  readonly apply: (transaction: string, state: FinalState) => Promise<void>;
  /** Called with background errors. The failed operation is retried later. */
  readonly report: (error: Error) => void;
}

export class OpenTransactions {
  readonly #parts: OpenTransactionsParts;
  /** Keys of the transactions that are presumed open or whose outcome is not fully applied. */
  readonly #open = new Set<string>();
  /** Events are ignored until recovery completes, because recovery reads the full state. */
  #isRecovered = false;
  #isClosed = false;
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;

  constructor(parts: OpenTransactionsParts) {
    this.#parts = parts;
  }

  get size(): number {
    return this.#open.size;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  add(transaction: string): void {
    this.#open.add(transaction);
  }

  delete(transaction: string): void {
    this.#open.delete(transaction);
  }

  clear(): void {
    this.#open.clear();
  }

  /** Marks recovery as complete, which enables `reconcile`. */
  recovered(): void {
    this.#isRecovered = true;
  }

  /** A missing header means ABORTED, because only an aborted transaction's records can outlive its header (T-38). */
  async stateOf(transaction: string): Promise<TransactionState> {
    return (await this.#parts.records.readHeader(transaction))?.header.state ?? 'ABORTED';
  }

  /** @throws TransportError TRANSACTION_ENDED unless its header says that it is open (T-42, T-44). */
  async checkOpen(transaction: string): Promise<void> {
    const stored = await this.#parts.records.readHeader(transaction);
    if (stored?.header.state === 'OPEN') return;
    const id = parseTransactionKey(transaction);
    throw stored === undefined ? transactionNotFound(id) : transactionNotOpen(id, stored.header.state);
  }

  /**
   * Applies the outcomes of ended transactions. Calls made during a run share one further run. Failures are reported
   * and retried on the next call.
   */
  reconcile(): Promise<void> {
    if (!this.#isRecovered || this.#isClosed) return Promise.resolve();
    if (this.#running === undefined) {
      this.#running = this.#readHeaders().finally(() => (this.#running = undefined));
      return this.#running;
    }
    this.#next ??= this.#running.then(() => {
      this.#next = undefined;
      return this.reconcile();
    });
    return this.#next;
  }

  /** Only the caller that removes the transaction from the open set applies the outcome (T-40). */
  async ended(transaction: string, state: FinalState): Promise<void> {
    if (this.#isClosed || !this.#open.delete(transaction)) return;
    try {
      await this.#parts.apply(transaction, state);
    } catch (error) {
      // Retry even if only the cleanup failed. Nothing else deletes these records, and they keep the header alive.
      this.#open.add(transaction);
      this.#parts.report(toError(error));
    }
  }

  /** Waits for outcomes that are being applied. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }

  async #readHeaders(): Promise<void> {
    await Promise.all([...this.#open].map((transaction) => this.#readHeader(transaction)));
  }

  async #readHeader(transaction: string): Promise<void> {
    try {
      const state = await this.stateOf(transaction);
      if (state !== 'OPEN') await this.ended(transaction, state);
    } catch (error) {
      this.#parts.report(toError(error));
    }
  }
}
