// Storage for the transactional inbox: the handler's writes and its outcome commit in one database transaction.
//
// Keys and records are shared with an IdempotencyStore in the same database. There are no leases. The transaction locks
// the key, and a rollback or a crash releases it.
import type { RecordedOutcome } from '../core/records/recorded-outcome.js';
import type { OutcomeRewrite, RecordMatch } from './idempotency-store.js';

/** @advanced */
export interface EffectTimes {
  /** Minimum time to retain the outcome. */
  readonly ttlMs: number;
  /** How long to wait for another transaction that has the key. */
  readonly waitMs: number;
}

/** The result of `EffectStore.begin`. @typeParam Tx the transaction handle, e.g. a `pg` client. @advanced */
export type EffectAnswer<Tx extends object> =
  | { readonly kind: 'begun'; readonly transaction: EffectTransaction<Tx> }
  /** The key was already processed with this outcome. */
  | { readonly kind: 'recorded'; readonly outcome: RecordedOutcome }
  /** Another transaction or an IdempotencyStore claim holds the key. Retry after `remainingMs`. */
  | { readonly kind: 'busy'; readonly remainingMs: number };

export interface EffectStore<Tx extends object> {
  /** For logs and errors, e.g. `postgres`. */
  readonly name: string;
  /** Creates or migrates the tables. @throws PulseworkError as `OutboxStore.open` */
  open(): Promise<void>;
  /**
   * Begins a transaction that locks the key. A second call for the key, from any process, waits for it to end.
   * @throws PulseworkError STORE_*, leaving no transaction open.
   */
  begin(key: string, times: EffectTimes): Promise<EffectAnswer<Tx>>;
  /** As `IdempotencyStore.findRecorded`. It is called without `open`. */
  findRecorded?(keys: readonly string[], times: { readonly nowMs: number }): Promise<readonly string[]>;
  /** As `IdempotencyStore.rewriteOutcomes`. It is called without `open`. */
  rewriteOutcomes?(match: RecordMatch, rewrite: OutcomeRewrite): Promise<void>;
  /** Deletes some expired keys. A runtime calls this every hour. @returns whether to call it again at once */
  purgeExpired?(): Promise<boolean>;
}

/** The `guardTransactions` option of a built-in store. With `on`, `tx` is never reused. */
export type TransactionGuard = 'on' | 'off' | 'unset';

/** @advanced */
export interface EffectTransaction<Tx extends object> {
  /** The handle for the user's writes. The user must not commit or roll back. It may be reused later. */
  readonly tx: Tx;
  /** Set if the user committed an earlier transaction for this key, which therefore has no outcome. */
  readonly followsUserCommit?: boolean | undefined;
  /** @internal */
  readonly guard?: TransactionGuard | undefined;
  /** Whether the database has confirmed a COMMIT, whoever sent it. Undefined if the store does not say. @internal */
  readonly hasSeenCommit?: boolean | undefined;
  /**
   * Calls `listener` whenever `tx` is used after `commit` or `rollback`. If the store still runs that statement, it
   * passes a promise of its end, which must not reject. A shutdown waits for it. A second call replaces the listener.
   * @internal
   */
  onLateUse?(listener: (ended?: Promise<void>) => void): void;
  /** Whether the user has committed this transaction through `tx`. Called after `commit` or `rollback`. */
  wasCommittedByUser?(): Promise<boolean>;
  /**
   * Durably and atomically commits the outcome together with the user's writes.
   * @throws PulseworkError STORE_COMMIT_UNKNOWN if the result is unknown; `begin` with the same key reveals it. Other
   *   STORE_* codes mean that nothing was committed. Any other error is treated as an unknown result.
   */
  commit(outcome: RecordedOutcome): Promise<void>;
  /**
   * Never rejects or waits for an unresponsive database, which rolls back when the connection closes. May be called
   * after a rejected or pending `commit`.
   */
  rollback(): Promise<void>;
  /**
   * Rolls back while the handler still runs, and makes every later use of `tx` fail. `rollback` follows once the handler
   * ends. Omit it if `tx` cannot be disabled; the transaction then stays open until the handler ends.
   */
  abort?(): void;
}
