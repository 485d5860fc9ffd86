// A Pulsar transaction. Its publishes and acknowledgements take effect atomically on commit.
import type { TransactionId } from '../core/message/transaction-id.js';

/**
 * Only an `open` transaction accepts operations. `timed-out` means that it expired and had no effect. `error`
 * means that the result of the commit is unknown.
 */
export type TransactionState = 'open' | 'committing' | 'aborting' | 'committed' | 'aborted' | 'error' | 'timed-out';

/** Created by a transport's `newTransaction()`, and valid only on that transport. */
export interface Transaction {
  readonly id: TransactionId;
  readonly state: TransactionState;
  /**
   * Waits for pending publishes and acknowledgements, then commits. Readers see the messages shortly afterwards. If any
   * operation failed, the transaction is aborted instead.
   * @throws TransportError TRANSACTION_ABORTED or TRANSACTION_ENDED if it had no effect; TRANSACTION_OUTCOME_UNKNOWN if
   *   it may have committed. After a retriable error such as CONNECTION_LOST it may also have committed: call
   *   `commit()` again, or `abort()`.
   */
  commit(): Promise<void>;
  /**
   * Discards the published messages and redelivers the acknowledged ones. On Exclusive and Failover, Pulsar and the
   * embedded broker redeliver every unacknowledged message; other transports may need `redeliver`. May be called
   * again after a retriable error.
   * @throws TransportError TRANSACTION_ENDED after a commit, also after one that seemed to fail.
   */
  abort(): Promise<void>;
}

export interface TransactionOptions {
  /**
   * Milliseconds from the request until the transaction is aborted. The broker enforces it too. After a crash, readers
   * of the transaction's topics stall for this long.
   * @default 1 minute, as Java's client
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Whether the transaction is for scalable topics (`topic://`). A transaction accepts either those or classic topics,
   * and rejects the other kind with NOT_ALLOWED. Experimental.
   * @default false
   */
  readonly scalable?: boolean | undefined;
}

/** Makes a call part of a transaction. */
export interface InTransaction {
  /** A transaction from `newTransaction()`. @default none: the call takes effect immediately */
  readonly transaction?: Transaction | undefined;
}
