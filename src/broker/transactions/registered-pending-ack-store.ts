// Registers externally stored pending acknowledgements in the metadata store. The subscription then learns outcomes as
// segments do, and transaction headers are retained while it needs them.
import type { SequenceWatch } from '../../ports/metadata-store.js';
import { OpenTransactions } from './open-transactions.js';
import type { AckedEntry, PendingAckOwner, PendingAckStore, PendingAckTarget } from './pending-ack-store.js';
import { deleteAckOps } from './transaction-ending.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import type { FinalState } from './txn-paths.js';

export class RegisteredPendingAckStore implements PendingAckStore {
  /** The underlying store, which holds the acknowledged positions. */
  readonly #inner: PendingAckStore;
  readonly #records: TxnMetadataStore;
  readonly #owner: PendingAckOwner;
  readonly #openTransactions: OpenTransactions;
  /** Paths of operations, by transaction. */
  readonly #opPathByTransaction = new Map<string, Promise<string>>();
  #target: PendingAckTarget | undefined;
  #watch: SequenceWatch | undefined;

  /** @param report Called with background errors. The failed operation is retried later. */
  constructor(
    inner: PendingAckStore,
    records: TxnMetadataStore,
    owner: PendingAckOwner,
    report: (error: Error) => void,
  ) {
    this.#inner = inner;
    this.#records = records;
    this.#owner = owner;
    this.#openTransactions = new OpenTransactions({
      records,
      applyOutcome: (...end) => this.#applyOutcome(...end),
      onError: report,
    });
  }

  /** Applies ended transactions before dispatch starts (T-41), so that released messages are delivered in order. */
  async replay(target: PendingAckTarget): Promise<void> {
    this.#target = target;
    const { topic, subscription } = this.#owner;
    this.#watch = await this.#records.watchSubscription(topic, subscription, () => void this.reconcile());
    try {
      for (const { transaction, path } of await this.#records.acksOf(topic, subscription)) {
        this.#openTransactions.add(transaction);
        this.#opPathByTransaction.set(transaction, Promise.resolve(path));
      }
      await this.#inner.replay(target);
    } catch (error) {
      this.#watch.close();
      throw error;
    }
    if (this.#openTransactions.isClosed) this.#watch.close();
    this.#openTransactions.markRecovered();
    await this.#openTransactions.reconcile();
  }

  async appendIndividual(transaction: string, entries: readonly AckedEntry[]): Promise<void> {
    await this.#register(transaction);
    await this.#inner.appendIndividual(transaction, entries);
  }

  async appendCumulative(transaction: string, entry: AckedEntry): Promise<void> {
    await this.#register(transaction);
    await this.#inner.appendCumulative(transaction, entry);
  }

  appendCommitMark(transaction: string): Promise<void> {
    return this.#inner.appendCommitMark(transaction);
  }

  appendAbortMark(transaction: string): Promise<void> {
    return this.#inner.appendAbortMark(transaction);
  }

  async applied(transaction: string): Promise<void> {
    await this.#inner.applied(transaction);
    await this.#deleteOps(transaction);
    this.#openTransactions.delete(transaction);
  }

  reconcile(): Promise<void> {
    return this.#openTransactions.reconcile();
  }

  async removeAll(): Promise<void> {
    this.#openTransactions.clear();
    await this.#inner.removeAll();
    await deleteAckOps(this.#records, this.#owner);
  }

  async close(): Promise<void> {
    this.#watch?.close();
    await this.#openTransactions.close();
    await this.#inner.close();
  }

  /**
   * Registers the subscription once per transaction, before the first ack is stored.
   * @throws TransportError TRANSACTION_ENDED unless the transaction's header is OPEN.
   */
  async #register(transaction: string): Promise<void> {
    // Track the transaction first, because an ack that fails here stays pending until the transaction ends.
    this.#openTransactions.add(transaction);
    await this.#openTransactions.checkOpen(transaction);
    const known = this.#opPathByTransaction.get(transaction);
    if (known !== undefined) return void (await known);
    const { topic: segment, subscription } = this.#owner;
    const op = { kind: 'ACK', segment, subscription, ledgerId: 0, entryId: 0, cumulative: null, batch: null } as const;
    const path = this.#records.appendOp(transaction, op);
    this.#opPathByTransaction.set(transaction, path);
    try {
      await path;
    } catch (error) {
      this.#opPathByTransaction.delete(transaction);
      throw error;
    }
    // If the transaction ended during registration, this subscription was not notified.
    void this.#openTransactions.reconcile();
  }

  /** Writes the mark first, so that later acks do not appear to conflict with this transaction after a restart. */
  async #applyOutcome(transaction: string, state: FinalState): Promise<void> {
    // An unregistered transaction has no records, and a mark written now would never be cleaned up.
    const isRegistered = this.#opPathByTransaction.has(transaction);
    if (state === 'COMMITTED') {
      if (isRegistered) await this.#inner.appendCommitMark(transaction);
      await this.#target?.committed(transaction);
    } else {
      if (isRegistered) await this.#inner.appendAbortMark(transaction);
      await this.#target?.aborted(transaction);
    }
    if (isRegistered) await this.#inner.applied(transaction);
    await this.#deleteOps(transaction);
  }

  async #deleteOps(transaction: string): Promise<void> {
    await deleteAckOps(this.#records, this.#owner, transaction);
    this.#opPathByTransaction.delete(transaction);
  }
}
