// Shows that two stores are in one SQLite database, where a transaction of either blocks every write of the other.

/** An open SQLite store has the identity of its database under this key. */
export const WRITE_LOCK_KEY: unique symbol = Symbol.for('pulsework.write-lock');

export function sharesWriteLock(store: object, other: object): boolean {
  const lock: unknown = Reflect.get(store, WRITE_LOCK_KEY);
  return lock !== undefined && lock === Reflect.get(other, WRITE_LOCK_KEY);
}
