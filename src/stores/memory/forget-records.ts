// Lets a test kit empty a memory store of idempotency records between two runs of a scenario.

/** A memory store has a method under this key that drops its records and claims. */
export const FORGET_RECORDS_KEY: unique symbol = Symbol.for('pulsework.forget-records');

/** Leaves any other store alone. */
export function forgetRecordsOf(store: { readonly [FORGET_RECORDS_KEY]?: () => void }): void {
  store[FORGET_RECORDS_KEY]?.();
}
