// A PIP-473 coordinator. It begins and decides transactions in records shared with other coordinators. It finds
// participants through their operation records, so they need not register first (T-35).
import { OptionChecker } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import { ActiveTransactions } from './active-transactions.js';
import {
  resolveCoordinatorOptions,
  type CoordinatorOptions,
  type ResolvedCoordinatorOptions,
} from './coordinator-options.js';
import { SweepTimer } from './sweep-timer.js';
import { endTransaction } from './transaction-ending.js';
import {
  coordinatorClosedError,
  hasTransactionEndedCode,
  isVersionConflict,
  notTransactionOwnerError,
  wrapTransientStoreError,
  unsupportedActionError,
} from './transaction-errors.js';
import { transactionKey, type TransactionId } from '../../../core/message/transaction-id.js';
import { parseTransactionKey, type FinalState } from './txn-paths.js';
import { TransactionIdAllocator } from './transaction-id-allocator.js';
import {
  abortOpenTransactions,
  abortTimedOutTransactions,
  cleanUpEndedTransactions,
  type SweepDependencies,
} from './transaction-sweeps.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';

export type TransactionAction = 'commit' | 'abort';

export interface CoordinatorDependencies {
  readonly store: TxnMetadataStore;
  readonly clock: Clock;
  /** The coordinator id, which is part of each transaction id. @default 0 */
  readonly coordinator?: number | undefined;
  readonly options?: CoordinatorOptions | undefined;
  /** Called when a sweep fails. The next sweep finishes its work. @default errors are ignored */
  readonly onSweepFailed?: ((error: Error) => void) | undefined;
}

export interface NewTransactionRequest {
  /** Milliseconds from now. The first sweep after the timeout aborts the transaction if it is still open. */
  readonly timeoutMs: number;
  /** The client that may end the transaction. @default any client */
  readonly owner?: string | undefined;
}

const FINAL_STATE_BY_ACTION = new Map<unknown, FinalState>([
  ['commit', 'COMMITTED'],
  ['abort', 'ABORTED'],
]);

/** If the store fails, methods throw a retriable TransportError BROKER_ERROR and the same call can be retried. */
export class TransactionCoordinator {
  readonly #store: TxnMetadataStore;
  readonly #clock: Clock;
  readonly #coordinatorId: number;
  readonly #options: ResolvedCoordinatorOptions;
  readonly #idAllocator: TransactionIdAllocator;
  readonly #activeTransactions: ActiveTransactions;
  readonly #sweepTimer: SweepTimer;
  readonly #inFlightOperations = new Set<Promise<unknown>>();
  #isClosed = false;

  /** @throws ConfigurationError */
  constructor({
    store,
    clock,
    coordinator = 0,
    options = {},
    onSweepFailed = () => undefined,
  }: CoordinatorDependencies) {
    this.#store = store;
    this.#clock = clock;
    this.#coordinatorId = coordinator;
    this.#options = resolveCoordinatorOptions(options);
    this.#idAllocator = new TransactionIdAllocator(store, coordinator);
    this.#activeTransactions = new ActiveTransactions(store, coordinator, this.#options.maxActiveTransactions);
    this.#sweepTimer = new SweepTimer({
      clock,
      sweeps: [
        { intervalMs: this.#options.sweepIntervalMs, run: () => this.#abortTimedOutTransactions() },
        { intervalMs: this.#options.collectionIntervalMs, run: () => this.#collectGarbage() },
      ],
      isSweepNeeded: async () => (await store.open(1)).length > 0 || (await store.nextWithOps()) !== undefined,
      onFailed: onSweepFailed,
    });
  }

  /** Recovers the transactions of earlier coordinators. Otherwise they wait for the sweep after a new transaction. */
  start(): Promise<void> {
    return this.#runAndTrackInFlight(async () => {
      await this.#activeTransactions.load();
      await this.#sweepTimer.runAll();
    });
  }

  /**
   * Begins a transaction. Ids are never reused, even after a crash (T-35).
   * @throws ConfigurationError; TransportError BROKER_ERROR (retriable), including when too many transactions are open
   * (T-06); ALREADY_CLOSED.
   */
  newTransaction(request: NewTransactionRequest): Promise<TransactionId> {
    return this.#runAndTrackInFlight(async () => {
      const { timeoutMs, owner = null } = request;
      const check = new OptionChecker('transaction');
      check.required({ timeoutMs }, { timeoutMs: 'a duration in milliseconds' });
      check.durationMs('timeoutMs', timeoutMs, { minMs: 1 });
      check.throwIfAny();
      try {
        return parseTransactionKey(
          await this.#activeTransactions.begin(() => this.#create(Math.ceil(timeoutMs), owner)),
        );
      } finally {
        // Arm even after a failure. If only the response was lost, a sweep must abort the transaction.
        this.#sweepTimer.scheduleSweeps();
      }
    });
  }

  /**
   * Resolves when the outcome is decided. While the header is retained, repeating the call succeeds and notifies all
   * participants again (T-36). A timed-out transaction can still commit until a sweep aborts it (T-37). After
   * BROKER_ERROR the outcome is unknown, so retry the call.
   * @param client The requesting client. @default anonymous
   * @throws TransportError TRANSACTION_ENDED if the transaction is unknown or has the opposite outcome; NOT_SUPPORTED
   * for an unknown action; NOT_ALLOWED if another client owns it (T-47); BROKER_ERROR; ALREADY_CLOSED.
   */
  end(id: TransactionId, action: TransactionAction, client: string | null = null): Promise<void> {
    return this.#runAndTrackInFlight(async () => {
      const outcome = FINAL_STATE_BY_ACTION.get(action);
      if (outcome === undefined) throw unsupportedActionError(id, action);
      try {
        await endTransaction(this.#sweepDependencies, id, outcome, ({ owner }) => {
          if (owner !== null && owner !== client) throw notTransactionOwnerError(id, client);
        });
      } catch (error) {
        if (hasTransactionEndedCode(error)) this.#markEnded(id);
        throw error;
      }
      this.#markEnded(id);
    });
  }

  /** Ensures that no new transaction gets one of these keys. Call before the first one. @returns Whether any could. */
  skipIds(transactions: readonly string[]): Promise<boolean> {
    const own = transactions
      .map(parseTransactionKey)
      .filter(({ mostBits }) => mostBits === BigInt(this.#coordinatorId));
    return this.#idAllocator.skipUpTo(own.reduce((last, { leastBits }) => (leastBits > last ? leastBits : last), -1n));
  }

  /** Aborts all open transactions, regardless of owner. Call before `start`, and only if their clients are gone. */
  abortOpenTransactions(): Promise<void> {
    return this.#runAndTrackInFlight(() => abortOpenTransactions(this.#sweepDependencies));
  }

  /** Aborts timed-out transactions without waiting for the timer. */
  abortTimedOutTransactions(): Promise<void> {
    return this.#runAndTrackInFlight(() => this.#abortTimedOutTransactions());
  }

  /** Resends unapplied outcomes and deletes obsolete records without waiting for the timer. */
  collectGarbage(): Promise<void> {
    return this.#runAndTrackInFlight(() => this.#collectGarbage());
  }

  /** Waits for calls in progress. Open transactions and the store stay open. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#sweepTimer.close();
    await Promise.allSettled(this.#inFlightOperations);
  }

  async #create(timeoutMs: number, owner: string | null): Promise<string> {
    for (;;) {
      const id = { mostBits: BigInt(this.#coordinatorId), leastBits: await this.#idAllocator.next() };
      const transaction = transactionKey(id);
      const createdAtMs = this.#clock.now();
      try {
        await this.#store.createHeader(transaction, {
          state: 'OPEN',
          timeoutMs,
          createdAtMs,
          finalizedAtMs: null,
          owner,
        });
        return transaction;
      } catch (error) {
        // A conflict means that the counter is behind the headers and this id is already in use.
        if (!isVersionConflict(error)) throw error;
      }
    }
  }

  async #abortTimedOutTransactions(): Promise<void> {
    await abortTimedOutTransactions(this.#sweepDependencies);
    await this.#activeTransactions.forgetEnded();
  }

  #collectGarbage(): Promise<void> {
    return cleanUpEndedTransactions(this.#sweepDependencies, this.#options.retentionMs);
  }

  #markEnded(id: TransactionId): void {
    this.#activeTransactions.markEnded(transactionKey(id));
    if (this.#activeTransactions.isEmpty) this.#sweepTimer.scheduleIdleCheck();
  }

  get #sweepDependencies(): SweepDependencies {
    return { store: this.#store, clock: this.#clock, isClosed: () => this.#isClosed };
  }

  async #runAndTrackInFlight<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw coordinatorClosedError(this.#coordinatorId);
    const working = work();
    this.#inFlightOperations.add(working);
    try {
      return await working;
    } catch (error) {
      throw wrapTransientStoreError(error);
    } finally {
      this.#inFlightOperations.delete(working);
    }
  }
}
