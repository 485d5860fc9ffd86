// Registers externally stored pending acknowledgements in the metadata store. The subscription then learns outcomes as
// segments do, and transaction headers are retained while it needs them.
import type { SequenceWatch } from '../../../ports/metadata-store.js';
import { OpenTransactions } from './open-transactions.js';
import type {
  AckedEntry,
  PendingAckSubscriptionId,
  PendingAckStore,
  PendingAckReplayTarget,
} from './pending-ack-store.js';
import { deleteAckOps } from './transaction-ending.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import type { FinalState } from './txn-paths.js';

export class TxnParticipantAckStore implements PendingAckStore {
  /** The underlying store, which holds the acknowledged positions. */
  readonly #wrappedStore: PendingAckStore;
  readonly #metadataStore: TxnMetadataStore;
  readonly #owner: PendingAckSubscriptionId;
  readonly #openTransactions: OpenTransactions;
  /** Paths of operations, by transaction. */
  readonly #opPathByTransaction = new Map<string, Promise<string>>();
  #replayTarget: PendingAckReplayTarget | undefined;
  #outcomeEventWatch: SequenceWatch | undefined;

  /** @param report Called with background errors. The failed operation is retried later. */
  constructor(
    wrappedStore: PendingAckStore,
    records: TxnMetadataStore,
    owner: PendingAckSubscriptionId,
    report: (error: Error) => void,
  ) {
    this.#wrappedStore = wrappedStore;
    this.#metadataStore = records;
    this.#owner = owner;
    this.#openTransactions = new OpenTransactions({
      records,
      applyOutcome: (...end) => this.#applyOutcome(...end),
      onError: report,
    });
  }

  /** Applies ended transactions before dispatch starts (T-41), so that released messages are delivered in order. */
  async replay(target: PendingAckReplayTarget): Promise<void> {
    this.#replayTarget = target;
    const { topic, subscription } = this.#owner;
    this.#outcomeEventWatch = await this.#metadataStore.watchSubscription(
      topic,
      subscription,
      () => void this.reconcile(),
    );
    try {
      for (const { transaction, path } of await this.#metadataStore.acksOf(topic, subscription)) {
        this.#openTransactions.add(transaction);
        this.#opPathByTransaction.set(transaction, Promise.resolve(path));
      }
      await this.#wrappedStore.replay(target);
    } catch (error) {
      this.#outcomeEventWatch.close();
      throw error;
    }
    if (this.#openTransactions.isClosed) this.#outcomeEventWatch.close();
    this.#openTransactions.markRecovered();
    await this.#openTransactions.reconcile();
  }

  async appendIndividual(transaction: string, entries: readonly AckedEntry[]): Promise<void> {
    await this.#registerAsParticipant(transaction);
    await this.#wrappedStore.appendIndividual(transaction, entries);
  }

  async appendCumulative(transaction: string, entry: AckedEntry): Promise<void> {
    await this.#registerAsParticipant(transaction);
    await this.#wrappedStore.appendCumulative(transaction, entry);
  }

  appendCommitMark(transaction: string): Promise<void> {
    return this.#wrappedStore.appendCommitMark(transaction);
  }

  appendAbortMark(transaction: string): Promise<void> {
    return this.#wrappedStore.appendAbortMark(transaction);
  }

  async applied(transaction: string): Promise<void> {
    await this.#wrappedStore.applied(transaction);
    await this.#deleteOps(transaction);
    this.#openTransactions.delete(transaction);
  }

  reconcile(): Promise<void> {
    return this.#openTransactions.reconcile();
  }

  async removeAll(): Promise<void> {
    this.#openTransactions.clear();
    await this.#wrappedStore.removeAll();
    await deleteAckOps(this.#metadataStore, this.#owner);
  }

  async close(): Promise<void> {
    this.#outcomeEventWatch?.close();
    await this.#openTransactions.close();
    await this.#wrappedStore.close();
  }

  /**
   * Registers the subscription once per transaction, before the first ack is stored.
   * @throws TransportError TRANSACTION_ENDED unless the transaction's header is OPEN.
   */
  async #registerAsParticipant(transaction: string): Promise<void> {
    // Track the transaction first, because an ack that fails here stays pending until the transaction ends.
    this.#openTransactions.add(transaction);
    await this.#openTransactions.checkOpen(transaction);
    const known = this.#opPathByTransaction.get(transaction);
    if (known !== undefined) {
      await known;
      return;
    }
    const { topic: segment, subscription } = this.#owner;
    const op = { kind: 'ACK', segment, subscription, ledgerId: 0, entryId: 0, cumulative: null, batch: null } as const;
    const path = this.#metadataStore.appendOp(transaction, op);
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
      if (isRegistered) await this.#wrappedStore.appendCommitMark(transaction);
      await this.#replayTarget?.committed(transaction);
    } else {
      if (isRegistered) await this.#wrappedStore.appendAbortMark(transaction);
      await this.#replayTarget?.aborted(transaction);
    }
    if (isRegistered) await this.#wrappedStore.applied(transaction);
    await this.#deleteOps(transaction);
  }

  async #deleteOps(transaction: string): Promise<void> {
    await deleteAckOps(this.#metadataStore, this.#owner, transaction);
    this.#opPathByTransaction.delete(transaction);
  }
}
