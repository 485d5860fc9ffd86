// Stores a segment subscription's pending acknowledgements as operations in a metadata store (PIP-473, T-38 to T-42).
// The store discovers transaction results itself; see `OpenTransactions`.
import { groupBy } from '../../../core/base/group-by.js';
import type { SequenceWatch } from '../../../ports/metadata-store.js';
import { OpenTransactions } from './open-transactions.js';
import { pendingAckStoreClosedError } from './pending-ack-errors.js';
import type {
  AckedEntry,
  PendingAckSubscriptionId,
  PendingAckStore,
  PendingAckReplayTarget,
} from './pending-ack-store.js';
import { settleAllOrThrow, deleteAckOps } from './transaction-ending.js';
import { hasTransactionEndedCode } from './transaction-errors.js';
import type { StoredOp, TxnMetadataStore } from './txn-metadata-store.js';
import type { FinalState } from './txn-paths.js';
import type { AckOp, TransactionState } from './txn-records.js';

export class MetadataPendingAckStore implements PendingAckStore {
  readonly #metadataStore: TxnMetadataStore;
  readonly #owner: PendingAckSubscriptionId;
  readonly #openTransactions: OpenTransactions;
  #replayTarget: PendingAckReplayTarget | undefined;
  #outcomeEventWatch: SequenceWatch | undefined;

  /** @param report Called with background errors. The failed operation is retried later. */
  constructor(records: TxnMetadataStore, owner: PendingAckSubscriptionId, report: (error: Error) => void) {
    this.#metadataStore = records;
    this.#owner = owner;
    this.#openTransactions = new OpenTransactions({
      records,
      applyOutcome: (...end) => this.#applyOutcome(...end),
      onError: report,
    });
  }

  /** Follows the order in T-41: watch, scan, read headers, restore open transactions, apply ended ones. */
  async replay(target: PendingAckReplayTarget): Promise<void> {
    this.#checkOpen();
    this.#replayTarget = target;
    const { topic, subscription } = this.#owner;
    this.#outcomeEventWatch = await this.#metadataStore.watchSubscription(
      topic,
      subscription,
      () => void this.reconcile(),
    );
    try {
      await this.#recover(target);
    } catch (error) {
      this.#outcomeEventWatch.close();
      throw error;
    }
    if (this.#openTransactions.isClosed) this.#outcomeEventWatch.close();
    this.#openTransactions.markRecovered();
  }

  appendIndividual(transaction: string, entries: readonly AckedEntry[]): Promise<void> {
    return this.#append(transaction, entries, null);
  }

  appendCumulative(transaction: string, entry: AckedEntry): Promise<void> {
    return this.#append(transaction, [entry], true);
  }

  /** Writes no mark, because the header holds the outcome (T-39). */
  async appendCommitMark(): Promise<void> {
    this.#checkOpen();
  }

  /** Writes no mark, because the header holds the outcome. */
  async appendAbortMark(): Promise<void> {
    this.#checkOpen();
  }

  async applied(transaction: string): Promise<void> {
    this.#checkOpen();
    await deleteAckOps(this.#metadataStore, this.#owner, transaction);
    this.#openTransactions.delete(transaction);
  }

  reconcile(): Promise<void> {
    return this.#openTransactions.reconcile();
  }

  async removeAll(): Promise<void> {
    this.#checkOpen();
    this.#openTransactions.clear();
    await deleteAckOps(this.#metadataStore, this.#owner);
  }

  async close(): Promise<void> {
    this.#outcomeEventWatch?.close();
    await this.#openTransactions.close();
  }

  async #recover(target: PendingAckReplayTarget): Promise<void> {
    const { topic, subscription } = this.#owner;
    const ops = groupBy(await this.#metadataStore.acksOf(topic, subscription), ({ transaction }) => transaction);
    const states = new Map<string, TransactionState>();
    await Promise.all(
      [...ops.keys()].map(async (each) => states.set(each, await this.#openTransactions.stateOf(each))),
    );
    for (const transaction of ops.keys()) this.#openTransactions.add(transaction);
    // Apply ended transactions first, because an open one may have acknowledged the same messages later.
    for (const [transaction, own] of ops) {
      const state = states.get(transaction);
      if (state === 'COMMITTED') restoreAcks(target, transaction, own);
      if (state !== undefined && state !== 'OPEN') await this.#openTransactions.onEnded(transaction, state);
    }
    for (const [transaction, own] of ops) if (states.get(transaction) === 'OPEN') restoreAcks(target, transaction, own);
  }

  /** One operation per position (T-39). */
  async #append(transaction: string, entries: readonly AckedEntry[], cumulative: true | null): Promise<void> {
    this.#checkOpen();
    // Track the transaction first. An ack that fails here stays pending until the transaction ends, and the end event
    // of an untracked transaction would be lost.
    this.#openTransactions.add(transaction);
    await this.#openTransactions.checkOpen(transaction);
    const { topic: segment, subscription } = this.#owner;
    const appends = entries.map((entry) =>
      this.#metadataStore.appendOp(transaction, { kind: 'ACK', segment, subscription, ...entry, cumulative }),
    );
    await settleAllOrThrow(appends);
    try {
      await this.#openTransactions.checkOpen(transaction);
    } catch (error) {
      // The outcome may already have been applied without these operations.
      if (hasTransactionEndedCode(error)) {
        await settleAllOrThrow(appends.map(async (path) => this.#metadataStore.deleteOp(await path)));
      }
      throw error;
    }
  }

  /** Applies the outcome to the subscription, then deletes the transaction's operations (T-40). */
  async #applyOutcome(transaction: string, state: FinalState): Promise<void> {
    await (state === 'COMMITTED'
      ? this.#replayTarget?.committed(transaction)
      : this.#replayTarget?.aborted(transaction));
    await deleteAckOps(this.#metadataStore, this.#owner, transaction);
  }

  #checkOpen(): void {
    if (this.#openTransactions.isClosed) throw pendingAckStoreClosedError();
  }
}

function restoreAcks(target: PendingAckReplayTarget, transaction: string, ops: readonly StoredOp<AckOp>[]): void {
  const individual = ops.filter(({ op }) => op.cumulative === null).map(({ op }) => op);
  if (individual.length > 0) target.individual(transaction, individual);
  for (const { op } of ops) if (op.cumulative !== null) target.cumulative(transaction, op);
}
