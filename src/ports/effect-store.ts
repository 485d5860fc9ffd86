// Storage for the transactional inbox: the handler's writes and its outcome commit in one database transaction.
//
// Keys and records are shared with an IdempotencyStore in the same database. There are no leases. The transaction locks
// the key, and a rollback or a crash releases it.
import type { RecordedOutcome } from '../core/formats/recorded-outcome.js';
import type { OutcomeRewrite, RecordMatch } from './idempotency-store.js';

/** @advanced */
export interface EffectTimes {
  /** Minimum time to retain the outcome. */
  readonly ttlMs: number;
  /** How long to wait for another transaction that has the key. */
  readonly waitMs: number;
  /** Set for the transaction of a workflow step, for which a handler may be waiting. @internal */
  readonly isStep?: boolean | undefined;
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

/** @advanced */
export interface EffectTransaction<Tx extends object> {
  /**
   * The handle for the user's writes. No use of it may end the transaction, or store anything after a rollback. User code
   * can outlive its call, as the other branches of a failed `Promise.all` do.
   */
  readonly tx: Tx;
  /** Set if `tx` stands for this transaction alone, unlike a connection that later transactions reuse. @internal */
  readonly isTxUnique?: boolean | undefined;
  /**
   * Set if the key was claimed in a transaction that committed without an outcome. A worker of 1.9.0 leaves such a claim
   * when a step sends its own COMMIT, so that step must not run again.
   */
  readonly followsUserCommit?: boolean | undefined;
  /**
   * Calls `listener` for each statement that the store runs in the background after `commit` or `rollback`. A shutdown
   * waits for `ended`, which must not reject.
   * @internal
   */
  onLateStatement?(listener: (ended: Promise<void>) => void): void;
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
