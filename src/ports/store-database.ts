// Gives `pulsework migrate` and `pulsework doctor` access to the database server behind a store.

/** A store that uses a database server has a `StoreDatabase` under this key. */
export const STORE_DATABASE: unique symbol = Symbol.for('pulsework.store-database');

export interface StoreDatabase {
  /** The name of the store, such as `postgres pulsework`. */
  readonly name: string;
  /** Identifies the connection pool, which several stores may share. */
  readonly pool: object;
  /**
   * Creates or migrates the tables, and grants `role` the rights that a worker needs.
   * @returns whether the tables changed
   * @throws PulseworkError STORE_*
   */
  migrate(role: string | undefined): Promise<boolean>;
  /** Returns a repeatable script with the effect of `migrate`, without connecting. */
  migrationScript(role: string | undefined): string;
}

/** Returns undefined for a store without a database server, and for a user's own store. */
export function databaseOf(store: object): StoreDatabase | undefined {
  return (store as { readonly [STORE_DATABASE]?: StoreDatabase })[STORE_DATABASE];
}
