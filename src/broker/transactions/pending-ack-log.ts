// The per-subscription log of transactional acknowledgements and outcomes, used for non-segment topics.
import type { MetadataStore } from '../../ports/metadata-store.js';
import type { AckedEntry, PendingAckOwner } from './pending-ack-store.js';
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
  forget(transaction: string): Promise<void>;
  close(): Promise<void>;
}

export interface PendingAckLogs {
  /** Opens a subscription's log with its existing records. Only one instance may be open at a time. */
  open(owner: PendingAckOwner): Promise<PendingAckLog>;
}

/** Keeps pending-ack logs in a metadata store. @param store Must be open. */
export function metadataPendingAckLogs(store: MetadataStore): PendingAckLogs {
  return { open: async (owner) => new MetadataPendingAckLog(store, subscriptionKey(owner.topic, owner.subscription)) };
}

/** Indexes records by subscription, and by transaction within a subscription. */
const INDEXES = { bySubscription: 'idx:pending-ack-log', byTransaction: 'idx:pending-ack-log-by-txn' } as const;

class MetadataPendingAckLog implements PendingAckLog {
  readonly #store: MetadataStore;
  readonly #key: string;

  constructor(store: MetadataStore, key: string) {
    this.#store = store;
    this.#key = key;
  }

  async append(record: PendingAckRecord): Promise<void> {
    const indexes = [
      { index: INDEXES.bySubscription, key: this.#key },
      { index: INDEXES.byTransaction, key: this.#keyOf(record.transaction) },
    ];
    await this.#store.append(`/pending-ack-log/${this.#key}`, encodeRecord(record), { indexes });
  }

  async read(): Promise<readonly PendingAckRecord[]> {
    const found = await this.#store.scanIndex({ index: INDEXES.bySubscription, key: this.#key });
    return found.map(({ path, value }) => decodeRecord(path, value) as PendingAckRecord);
  }

  async forget(transaction: string): Promise<void> {
    const found = await this.#store.scanIndex({ index: INDEXES.byTransaction, key: this.#keyOf(transaction) });
    // Delete the mark last, so that a partly deleted transaction does not look open.
    await settleAllOrThrow(found.map(({ path }) => this.#store.delete(path)));
  }

  async close(): Promise<void> {
    // There are no resources to release.
  }

  #keyOf(transaction: string): string {
    return `${this.#key}:${transaction}`;
  }
}
