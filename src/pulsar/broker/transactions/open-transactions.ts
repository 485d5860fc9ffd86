// Tracks a participant's open transactions. The header is the source of truth for an outcome. Events and other
// notifications only trigger a reread of the headers (T-38).
import { toError } from '../../../core/base/errors.js';
import { transactionNotOpenError } from './pending-ack-errors.js';
import { transactionNotFoundError } from './transaction-errors.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import { parseTransactionKey, type FinalState } from './txn-paths.js';
import type { TransactionState } from './txn-records.js';

export interface OpenTransactionsDependencies {
  readonly records: TxnMetadataStore;
  /** Applies the outcome, then removes this participant's records of the transaction. Must be retried if it rejects. */
  readonly applyOutcome: (transaction: string, state: FinalState) => Promise<void>;
  /** Called with background errors. The failed operation is retried later. */
  readonly onError: (error: Error) => void;
}

export class OpenTransactions {
  readonly #deps: OpenTransactionsDependencies;
  /** Keys of the transactions that are presumed open or whose outcome is not fully applied. */
  readonly #openTransactionKeys = new Set<string>();
  /** Events are ignored until recovery completes, because recovery reads the full state. */
  #isRecovered = false;
  #isClosed = false;
  #runningReconcile: Promise<void> | undefined;
  #queuedReconcile: Promise<void> | undefined;

  constructor(deps: OpenTransactionsDependencies) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#openTransactionKeys.size;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  add(transaction: string): void {
    this.#openTransactionKeys.add(transaction);
  }

  delete(transaction: string): void {
    this.#openTransactionKeys.delete(transaction);
  }

  clear(): void {
    this.#openTransactionKeys.clear();
  }

  /** Marks recovery as complete, which enables `reconcile`. */
  markRecovered(): void {
    this.#isRecovered = true;
  }

  /** A missing header means ABORTED, because only an aborted transaction's records can outlive its header (T-38). */
  async stateOf(transaction: string): Promise<TransactionState> {
    return (await this.#deps.records.readHeader(transaction))?.header.state ?? 'ABORTED';
  }

  /** @throws TransportError TRANSACTION_ENDED unless its header says that it is open (T-42, T-44). */
  async checkOpen(transaction: string): Promise<void> {
    const stored = await this.#deps.records.readHeader(transaction);
    if (stored?.header.state === 'OPEN') return;
    const id = parseTransactionKey(transaction);
    throw stored === undefined ? transactionNotFoundError(id) : transactionNotOpenError(id, stored.header.state);
  }

  /**
   * Applies the outcomes of ended transactions. Calls made during a run share one further run. Failures are reported
   * and retried on the next call.
   */
  reconcile(): Promise<void> {
    if (!this.#isRecovered || this.#isClosed) return Promise.resolve();
    if (this.#runningReconcile === undefined) {
      this.#runningReconcile = this.#applyOutcomesOfEnded().finally(() => (this.#runningReconcile = undefined));
      return this.#runningReconcile;
    }
    this.#queuedReconcile ??= this.#runningReconcile.then(() => {
      this.#queuedReconcile = undefined;
      return this.reconcile();
    });
    return this.#queuedReconcile;
  }

  /** Only the caller that removes the transaction from the open set applies the outcome (T-40). */
  async onEnded(transaction: string, state: FinalState): Promise<void> {
    if (this.#isClosed || !this.#openTransactionKeys.has(transaction)) return;
    this.#openTransactionKeys.delete(transaction);
    try {
      await this.#deps.applyOutcome(transaction, state);
    } catch (error) {
      // Retry even if only the cleanup failed. Nothing else deletes these records, and they keep the header alive.
      this.#openTransactionKeys.add(transaction);
      this.#deps.onError(toError(error));
    }
  }

  /** Waits for outcomes that are being applied. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#runningReconcile;
  }

  async #applyOutcomesOfEnded(): Promise<void> {
    await Promise.all([...this.#openTransactionKeys].map((transaction) => this.#applyOutcomeIfEnded(transaction)));
  }

  async #applyOutcomeIfEnded(transaction: string): Promise<void> {
    try {
      const state = await this.stateOf(transaction);
      if (state !== 'OPEN') await this.onEnded(transaction, state);
    } catch (error) {
      this.#deps.onError(toError(error));
    }
  }
}
