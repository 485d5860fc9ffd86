// The subset of the `pg` pool and client API that Pulsework uses. Any compatible driver works.

export type PostgresRow = Readonly<Record<string, unknown>>;

export interface PostgresResult {
  readonly rows: readonly PostgresRow[];
  /** Number of rows returned or changed. */
  readonly rowCount: number | null;
}

/** Runs statements: either a pool or a client with an open transaction. */
export interface PostgresQuerier {
  /** Runs one statement with parameters (`$1`, `$2`, ...), or several statements without parameters. */
  query(text: string, values?: unknown[]): Promise<PostgresResult>;
}

/** A connection checked out from a pool. */
export interface PostgresClient extends PostgresQuerier {
  /** Returns the connection to the pool, or closes it if `destroy` is true. */
  release(destroy?: boolean): void;
  /** Reports a lost connection. Without a listener, the error crashes the process. */
  on(event: 'error', listener: (error: Error) => void): unknown;
  off(event: 'error', listener: (error: Error) => void): unknown;
  /** Reports a notification on a LISTEN channel. */
  on(event: 'notification', listener: () => void): unknown;
}

/** A `Pool` from `pg`. */
export interface PostgresPool extends PostgresQuerier {
  connect(): Promise<PostgresClient>;
}

/** The type of a pool's clients, such as `PoolClient` from `pg`. Its `connect` has a second form, for a callback. */
export type ClientOf<Pool> = Pool extends {
  connect(): Promise<infer Client extends PostgresClient>;
  connect(callback: never): unknown;
}
  ? Client
  : PostgresClient;
