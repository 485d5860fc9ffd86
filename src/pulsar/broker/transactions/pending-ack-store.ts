// The storage interface from which `PendingAcks` recovers its state. Some stores also detect transaction outcomes.
import type { BatchIndexAcks } from './txn-records.js';

/** An acknowledged entry, or some messages of a batch. */
export interface AckedEntry {
  readonly ledgerId: number;
  readonly entryId: number;
  /** Null: the whole entry. */
  readonly batch: BatchIndexAcks | null;
}

/**
 * Receives state from a store, from `replay` until the store is closed. This state is not written back to the store.
 * Transactions are identified by their keys.
 */
export interface PendingAckReplayTarget {
  /** Restores pending acks, only before the `ready` state. Skips messages that are already acknowledged or pending. */
  individual(transaction: string, entries: readonly AckedEntry[]): void;
  cumulative(transaction: string, entry: AckedEntry): void;
  /** Resolves when the acks are applied to the cursor and stored. Does nothing for an unknown transaction. */
  committed(transaction: string): Promise<void>;
  /** Releases the messages acknowledged in the transaction. Does nothing for an unknown transaction. */
  aborted(transaction: string): Promise<void>;
}

/**
 * Stores the pending acks of one subscription. A rejected call may have been partly applied, unless the code is
 * TRANSACTION_ENDED, in which case nothing was kept. After `close`, `reconcile` does nothing and all other methods
 * except `close` reject with ALREADY_CLOSED.
 */
export interface PendingAckStore {
  /** Must be called first. Rejects if the stored state cannot be replayed completely. */
  replay(target: PendingAckReplayTarget): Promise<void>;
  /**
   * Resolves when the acks are durable.
   * @throws TransportError TRANSACTION_ENDED if the store knows that the transaction is not open.
   */
  appendIndividual(transaction: string, entries: readonly AckedEntry[]): Promise<void>;
  /**
   * Stores a cumulative ack up to and including `entry`, or the listed messages of its batch.
   * @throws The same errors as `appendIndividual`.
   */
  appendCumulative(transaction: string, entry: AckedEntry): Promise<void>;
  appendCommitMark(transaction: string): Promise<void>;
  appendAbortMark(transaction: string): Promise<void>;
  /** Called once the outcome is applied and the records are no longer needed. Must be retried if it rejects. */
  applied(transaction: string): Promise<void>;
  /** Finds and applies ended transactions, even if their events were lost. Never rejects: the next call retries. */
  reconcile(): Promise<void>;
  /** Removes the records of a deleted subscription. If it rejects, some records may remain. */
  removeAll(): Promise<void>;
  /** Waits for operations in progress. Idempotent. */
  close(): Promise<void>;
}

/** Identifies the subscription that a store belongs to. */
export interface PendingAckSubscriptionId {
  /** Full name of the topic, with its partition. */
  readonly topic: string;
  readonly subscription: string;
}

export interface PendingAckStoreProvider {
  /** Whether the transaction may be committed, although the subscription has not been notified yet. */
  isCommitRequested?(transaction: string): boolean;
  /**
   * Whether records may already exist for the subscription. If not, its store is opened only on the first transactional
   * acknowledgement. @default true
   */
  mayHaveRecords?(owner: PendingAckSubscriptionId): boolean;
  /** One store per subscription may be open at a time. */
  open(owner: PendingAckSubscriptionId): Promise<PendingAckStore>;
  /** Called when the subscription is deleted. A store for the same name is not opened until `removed` settles. */
  onSubscriptionDeleted?(owner: PendingAckSubscriptionId, removed: Promise<void>): void;
}
