// Runs statements on the user's pool. Migrates the Pulsework schema before first use, and retries statements that
// conflict with another transaction.
import { PulseworkError } from '../../core/base/errors.js';
import type { Clock } from '../../ports/clock.js';
import type { StoreDatabase } from '../../ports/store-database.js';
import { PoolCapacity } from './pool-capacity.js';
import { sharesSessions } from './pooler-detection.js';
import type { PostgresClient, PostgresPool, PostgresQuerier, PostgresResult } from './postgres-client.js';
import { isConflict, postgresError } from './postgres-errors.js';
import { grantStatements, migrate, migrationScript, MIGRATIONS } from './postgres-format.js';
import { PreparedStatements } from './prepared-statements.js';

/** Maximum attempts after serialization failures or deadlocks. */
const MAX_TRIES = 5;
/** Increment of the linear retry backoff. */
const RETRY_MS = 10;

export interface PostgresDatabaseOptions {
  readonly pool: PostgresPool;
  readonly schema: string;
  readonly clock: Clock;
  /** Overrides the migrations in tests. */
  readonly migrations?: readonly string[] | undefined;
}

export class PostgresDatabase implements StoreDatabase {
  /** Names the store in errors. */
  readonly name: string;
  readonly capacity: PoolCapacity;
  readonly #options: PostgresDatabaseOptions;
  readonly #prepared: PreparedStatements;
  #ready: Promise<void> | undefined;
  #sharesSessions: Promise<boolean> | undefined;

  constructor(options: PostgresDatabaseOptions) {
    this.name = `postgres ${options.schema}`;
    this.capacity = new PoolCapacity(options.pool, this.name);
    this.#options = options;
    this.#prepared = new PreparedStatements(options.clock);
  }

  get clock(): Clock {
    return this.#options.clock;
  }

  get pool(): PostgresPool {
    return this.#options.pool;
  }

  async migrate(role: string | undefined): Promise<boolean> {
    const { schema } = this.#options;
    try {
      return await this.#withClient(async (client) => {
        const result = await migrate(client, schema, this.name);
        if (result instanceof Error) throw result;
        if (role !== undefined) await client.query(grantStatements(schema, role));
        return result;
      });
    } catch (error) {
      throw this.failed('migrating', error);
    }
  }

  migrationScript(role: string | undefined): string {
    return migrationScript(this.#options.schema, role);
  }

  /** Resolves once the schema is migrated. After a failure, the next call retries. @throws PulseworkError STORE_* */
  ready(): Promise<void> {
    this.#ready ??= this.#migrate().catch((error: unknown) => {
      this.#ready = undefined;
      throw error;
    });
    return this.#ready;
  }

  /**
   * Runs one statement in its own transaction.
   * @throws PulseworkError STORE_*; if the connection was lost, the statement may have committed
   */
  query(doing: string, text: string, values?: unknown[]): Promise<PostgresResult> {
    return this.#withRetries(doing, () => this.#pool().query(text, values));
  }

  /** Lets `preparedQuery` prepare statements, unless the driver or a pooler rules that out. */
  enablePreparing(): Promise<void> {
    return this.#prepared.enableIfSupported(this.#options.pool, () => this.sharesSessions());
  }

  /**
   * Like `query`, for a frequent statement whose best plan does not depend on its values.
   * @param begin the SQL that starts a transaction around the statement
   */
  preparedQuery(doing: string, text: string, values: unknown[], begin?: string): Promise<PostgresResult> {
    const act = (client: PostgresQuerier): Promise<PostgresResult> => this.#prepared.query(client, text, values);
    if (begin !== undefined) return this.transaction(doing, act, begin);
    if (!this.#prepared.isEnabled) return this.query(doing, text, values);
    return this.#withRetries(doing, () => this.#withClient(act, true));
  }

  /**
   * Runs `act` in a transaction, possibly more than once.
   * @param begin the SQL that starts the transaction
   * @throws the same errors as `query`, or errors from `act`
   */
  transaction<T>(doing: string, act: (client: PostgresQuerier) => Promise<T>, begin = 'BEGIN'): Promise<T> {
    return this.#withRetries(doing, () => this.#withClient((client) => inTransaction(client, begin, act)));
  }

  /** Checks out a connection. The caller must listen for errors and release it. @throws PulseworkError STORE_* */
  async connect(doing: string): Promise<PostgresClient> {
    try {
      await this.ready();
      return await this.#pool().connect();
    } catch (error) {
      throw this.failed(doing, error);
    }
  }

  /** Whether a pooler shares server sessions between clients. The answer is cached. @throws PulseworkError STORE_* */
  sharesSessions(): Promise<boolean> {
    const { pool, clock } = this.#options;
    this.#sharesSessions ??= this.#withClient((client) => sharesSessions(pool, client, clock)).catch(
      (error: unknown) => {
        this.#sharesSessions = undefined;
        throw this.failed('connecting', error);
      },
    );
    return this.#sharesSessions;
  }

  /**
   * Call before changing the state of a session.
   * @param factory the function that created the store, for the error message
   * @throws PulseworkError NOT_SUPPORTED behind a pooler in transaction mode, or STORE_*
   */
  async requireOwnSessions(factory: string): Promise<void> {
    if (!(await this.sharesSessions())) return;
    throw new PulseworkError(
      'NOT_SUPPORTED',
      `store "${this.name}": the pool connects through a pooler in transaction mode, such as PgBouncer, which cannot hold a session lock; give ${factory}() a pool that connects directly or in session mode`,
    );
  }

  /** Converts a server or driver error. */
  failed(doing: string, thrown: unknown): PulseworkError {
    return postgresError(this.name, doing, thrown);
  }

  #pool(): PostgresPool {
    this.capacity.check();
    return this.#options.pool;
  }

  async #migrate(): Promise<void> {
    const { schema, migrations = MIGRATIONS } = this.#options;
    try {
      await this.#withClient((client) => migrate(client, schema, this.name, migrations));
    } catch (error) {
      throw this.failed('opening', error);
    }
  }

  async #withRetries<T>(doing: string, act: () => Promise<T>): Promise<T> {
    await this.ready();
    for (let tries = 1; ; tries++) {
      try {
        return await act();
      } catch (error) {
        const mayRetry = isConflict(error) || this.#prepared.disableAfter(error);
        if (!mayRetry || tries === MAX_TRIES) throw postgresError(this.name, doing, error, tries);
        const { clock } = this.#options;
        await new Promise<void>((resolve) => void clock.setTimer(tries * RETRY_MS, resolve));
      }
    }
  }

  /** @param closesOnError closes the connection as `pool.query` does, because it may be dying or still busy */
  async #withClient<T>(act: (client: PostgresClient) => Promise<T>, closesOnError: boolean = false): Promise<T> {
    const client = await this.#pool().connect();
    let isLost = false;
    // Pending queries also reject, so the error is not lost.
    const lost = (): void => void (isLost = true);
    client.on('error', lost);
    try {
      checkTextResults(client, this.name);
      return await act(client);
    } catch (error) {
      if (closesOnError) lost();
      throw error;
    } finally {
      client.off('error', lost);
      client.release(isLost);
    }
  }
}

/** `pg` decodes binary results as UTF-8, which corrupts numbers and payloads. */
function checkTextResults(client: PostgresClient, store: string): void {
  if (!('binary' in client) || client.binary !== true) return;
  throw new PulseworkError(
    'NOT_SUPPORTED',
    `store "${store}": the "binary" pool option corrupts query results; give the store a pool without it`,
  );
}

async function inTransaction<T>(
  client: PostgresClient,
  begin: string,
  act: (client: PostgresQuerier) => Promise<T>,
): Promise<T> {
  try {
    await client.query(begin);
    const result = await act(client);
    await client.query('COMMIT');
    return result;
  } catch (error) {
    await client.query('ROLLBACK').catch(() => undefined);
    throw error;
  }
}
