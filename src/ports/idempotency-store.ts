// Storage for idempotency keys and outcomes, so that a duplicate message gets the same outcome without running again.
//
// A key is free, claimed (by one owner until its lease expires) or recorded (until its TTL expires). An owner is a
// string used for a single claim. Calls from an owner that lost its claim change nothing. Each call is atomic, so only
// one of two competing claims succeeds. A rejected call may have taken effect; the caller treats it as failed and may
// retry.
//
// Expiry uses durations, so process clocks need not agree. `nowMs` is for stores without a clock. A store shared by
// several processes uses its own clock.
import type { RecordedOutcome } from '../core/formats/recorded-outcome.js';

/** @advanced */
export type ClaimAnswer =
  | { readonly kind: 'claimed' }
  /** The key was already processed with this outcome. */
  | { readonly kind: 'recorded'; readonly outcome: RecordedOutcome }
  /** Another owner holds the key. Its lease expires in `remainingMs` unless renewed. */
  | { readonly kind: 'busy'; readonly remainingMs: number };

/** @advanced */
export interface LeaseTimes {
  /** Epoch milliseconds by the caller's clock. */
  readonly nowMs: number;
  /** Lease duration, starting now. */
  readonly leaseMs: number;
}

/** @advanced */
export interface RecordTimes {
  readonly nowMs: number;
  /** Minimum time to retain the outcome, unless the store reports evicting it at a size limit. */
  readonly ttlMs: number;
}

/** Selects the records whose key is one of `keys`, or begins with one of `prefixes`. @advanced */
export interface RecordMatch {
  readonly keys: readonly string[];
  readonly prefixes: readonly string[];
}

/** Returns the outcome to store instead, or undefined to keep it. @advanced */
export type OutcomeRewrite = (outcome: RecordedOutcome, key: string) => RecordedOutcome | undefined;

/** @returns a function that lists the keys and prefixes which select a record. It needs one lookup for each length of prefix. */
export function createRecordMatcher(match: RecordMatch): (key: string) => readonly string[] {
  const keys = new Set(match.keys);
  const prefixes = new Set(match.prefixes);
  const lengths = [...new Set(match.prefixes.map(({ length }) => length))];
  return (key) => {
    const matching = lengths.map((length) => key.slice(0, length)).filter((start) => prefixes.has(start));
    return keys.has(key) ? [key, ...matching] : matching;
  };
}

export interface IdempotencyStore {
  /** For logs and errors, e.g. `memory`. */
  readonly name: string;
  /**
   * Claims a key that is free or whose lease or outcome has expired. Returns `busy` even if `owner` holds it.
   * @throws the underlying error, or STORE_FULL if there is no space for another key.
   */
  claim(key: string, owner: string, times: LeaseTimes): Promise<ClaimAnswer>;
  /** Extends the lease, even an expired one. Returns false and changes nothing if the owner has lost the claim. */
  renew(key: string, owner: string, times: LeaseTimes): Promise<boolean>;
  /**
   * Stores the outcome and ends the claim, even if the lease has expired. Returns false and changes nothing if the
   * owner has lost the claim. A repeated call by the same owner returns true.
   */
  record(key: string, owner: string, outcome: RecordedOutcome, times: RecordTimes): Promise<boolean>;
  /** Frees the key. Does nothing if the owner has lost the claim or an outcome is recorded. */
  release(key: string, owner: string): Promise<void>;
  /**
   * Returns those of `keys` that have an outcome that has not expired, in the given order. Creates and changes nothing.
   * Without it, `pulsework rehearse` cannot tell whether a release changes the keys.
   */
  findRecorded?(keys: readonly string[], times: { readonly nowMs: number }): Promise<readonly string[]>;
  /**
   * Calls `rewrite` for each matching outcome, even an expired one, and keeps its expiry time. It need not be atomic.
   * Without it, `pulsework erase-outcomes` rejects the store.
   */
  rewriteOutcomes?(match: RecordMatch, rewrite: OutcomeRewrite): Promise<void>;
  /** Deletes some expired keys. A runtime calls this every hour. @returns whether to call it again at once */
  purgeExpired?(): Promise<boolean>;
}
