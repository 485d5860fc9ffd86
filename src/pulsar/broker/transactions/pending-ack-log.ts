// The per-subscription log of transactional acknowledgements and outcomes, used for non-segment topics.
import type { MetadataStore } from '../../../ports/metadata-store.js';
import type { AckedEntry, PendingAckSubscriptionId } from './pending-ack-store.js';
import { settleAllOrThrow } from './transaction-ending.js';
import { subscriptionKey } from './txn-paths.js';
import { decodeRecord, encodeRecord } from './txn-records.js';

export type PendingAckRecord =
  | { readonly kind: 'individual'; readonly transaction: string; readonly entries: readonly AckedEntry[] }
  | { readonly kind: 'cumulative'; readonly transaction: string; readonly entry: AckedEntry }
  | { readonly kind: 'commit' | 'abort'; readonly transaction: string };

export interface PendingAckLog {
  /** Resolves when the record is durable. Records are stored in call order, even if the calls are not awaited. */
  append(record: PendingAckRecord): Promise<void>;
  /** Returns all records in order. */
  read(): Promise<readonly PendingAckRecord[]>;
  /** Removes the transaction's records. */
  deleteRecordsOf(transaction: string): Promise<void>;
  close(): Promise<void>;
}

export interface PendingAckLogFactory {
  /** Opens a subscription's log with its existing records. Only one instance may be open at a time. */
  open(owner: PendingAckSubscriptionId): Promise<PendingAckLog>;
}

/** Keeps pending-ack logs in a metadata store. @param store Must be open. */
export function metadataPendingAckLogs(store: MetadataStore): PendingAckLogFactory {
  return { open: async (owner) => new MetadataPendingAckLog(store, subscriptionKey(owner.topic, owner.subscription)) };
}

/** Indexes records by subscription, and by transaction within a subscription. */
const SECONDARY_INDEX_NAMES = {
  bySubscription: 'idx:pending-ack-log',
  byTransaction: 'idx:pending-ack-log-by-txn',
} as const;

class MetadataPendingAckLog implements PendingAckLog {
  readonly #store: MetadataStore;
  readonly #subscriptionKey: string;

  constructor(store: MetadataStore, subscriptionKey: string) {
    this.#store = store;
    this.#subscriptionKey = subscriptionKey;
  }

  async append(record: PendingAckRecord): Promise<void> {
    const indexes = [
      { index: SECONDARY_INDEX_NAMES.bySubscription, key: this.#subscriptionKey },
      { index: SECONDARY_INDEX_NAMES.byTransaction, key: this.#transactionIndexKey(record.transaction) },
    ];
    await this.#store.append(`/pending-ack-log/${this.#subscriptionKey}`, encodeRecord(record), { indexes });
  }

  async read(): Promise<readonly PendingAckRecord[]> {
    const found = await this.#store.scanIndex({
      index: SECONDARY_INDEX_NAMES.bySubscription,
      key: this.#subscriptionKey,
    });
    return found.map(({ path, value }) => decodeRecord(path, value) as PendingAckRecord);
  }

  async deleteRecordsOf(transaction: string): Promise<void> {
    const found = await this.#store.scanIndex({
      index: SECONDARY_INDEX_NAMES.byTransaction,
      key: this.#transactionIndexKey(transaction),
    });
    // Delete the mark last, so that a partly deleted transaction does not look open.
    await settleAllOrThrow(found.map(({ path }) => this.#store.delete(path)));
  }

  async close(): Promise<void> {
    // There are no resources to release.
  }

  #transactionIndexKey(transaction: string): string {
    return `${this.#subscriptionKey}:${transaction}`;
  }
}
