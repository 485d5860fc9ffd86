// Runs statements on the user's pool. Migrates the Pulsework schema before first use, and retries statements that
// conflict with another transaction.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { sleep } from '../../../core/base/async/waits.js';
import type { Clock } from '../../../ports/clock.js';
import type { DatabaseInspection, StoreDatabase } from '../../../ports/store-database.js';
import { isRead } from './commit-safety.js';
import { inspectConnectionLimit } from './connection-budget.js';
import { ConnectionSource } from './connection-source.js';
import { inspectDatabase } from './database-inspection.js';
import { ExtraConnections } from './extra-connections.js';
import { runLocked, type LockedStatement } from './locked-statement.js';
import type { PgPool } from './pg-driver.js';
import { probePipeline } from './pipeline.js';
import type { TransactionUser } from './pool-share.js';
import { detectPoolerMode, type PoolerMode } from './pooler-detection.js';
import type { PostgresPool, PostgresQuerier, PostgresResult } from './postgres-client.js';
import type { PostgresConnection } from './postgres-connection.js';
import { isSerializationFailure, isTransactionConflict, toPostgresStoreError } from './postgres-errors.js';
import {
  migrate,
  migrationScript,
  readSchemaVersion,
  setMissingFillfactor,
  MIGRATIONS,
} from './postgres-migrations.js';
import { PreparedStatements, type Riders } from './prepared-statements.js';
import { grantWorkerRights } from './worker-rights.js';

/** Maximum attempts after serialization failures or deadlocks. */
const MAX_TRIES_ON_CONFLICT = 5;
/** Increment of the linear retry backoff. */
const CONFLICT_BACKOFF_STEP_MS = 10;

export interface PostgresDatabaseOptions {
  readonly pool: PostgresPool;
  readonly schema: string;
  readonly clock: Clock;
  /** Whether times follow the server's clock. False if the user chose `clock`. @default false */
  readonly usesServerClock?: boolean | undefined;
  /** Uses the tables as they are. @default false */
  readonly skipsMigration?: boolean | undefined;
  /** Overrides the migrations in tests. */
  readonly migrations?: readonly string[] | undefined;
}

export class PostgresDatabase implements StoreDatabase {
  /** Names the store in errors. */
  readonly name: string;
  readonly connections: ConnectionSource;
  readonly usesServerClock: boolean;
  readonly preparedStatements: PreparedStatements;
  /** Runs on the migration's connection. Callers that wait for the store to open may hold all the others. */
  onMigrated: ((connection: PostgresQuerier) => Promise<void>) | undefined;
  readonly #options: PostgresDatabaseOptions;
  #extraConnections: ExtraConnections | undefined;
  /** The calls of this store that hold or await a connection of the user's pool. */
  #callsOnPool = 0;
  #migrationPromise: Promise<void> | undefined;
  /** Set by a serialization failure, which shows that the default isolation level is stricter than the statements need. */
  #pinsIsolation = false;
  #poolerDetectionPromise: Promise<PoolerMode> | undefined;

  constructor(options: PostgresDatabaseOptions) {
    this.name = `postgres ${options.schema}`;
    this.connections = new ConnectionSource(options.pool, this.name, options.clock);
    this.usesServerClock = options.usesServerClock === true;
    this.#options = options;
    this.preparedStatements = new PreparedStatements(options.clock);
  }

  get clock(): Clock {
    return this.#options.clock;
  }

  get pool(): PostgresPool {
    return this.#options.pool;
  }

  get poolSize(): number | undefined {
    const pool: PgPool = this.pool;
    return pool.options?.max;
  }

  async migrate(role: string | undefined, warn?: (warning: string) => void): Promise<boolean> {
    const { schema } = this.#options;
    try {
      return await this.#withConnection(async (connection) => {
        const result = await migrate(connection, schema, this.name);
        if (result instanceof Error) throw result;
        if (role !== undefined) await grantWorkerRights(connection, schema, role);
        const hasSetFillfactor = await this.#trySetFillfactor(connection, warn);
        return result || hasSetFillfactor;
      });
    } catch (error) {
      throw this.toStoreError('migrating', error);
    }
  }

  /** The fillfactor is optional, so a deploy must not stop because its role lacks DDL rights or a VACUUM is running. */
  async #trySetFillfactor(connection: PostgresConnection, warn?: (warning: string) => void): Promise<boolean> {
    try {
      return await connection.transaction(() => setMissingFillfactor(connection, this.#options.schema));
    } catch (error) {
      warn?.(toPostgresStoreError(this.name, 'setting the optional fillfactor', error).message);
      return false;
    }
  }

  migrationScript(role: string | undefined): string {
    return migrationScript(this.#options.schema, role);
  }

  async inspect(): Promise<DatabaseInspection> {
    const { schema, clock } = this.#options;
    const pool: PgPool = this.pool;
    const { poolSize } = this;
    try {
      const isDirect = (await this.poolerMode()) === 'none';
      return {
        ...(await this.#withConnection((connection) =>
          inspectDatabase(connection, { schema, name: this.name, clock }),
        )),
        sharesSessions: await this.isBehindSessionSharingPooler(),
        poolSize,
        connectionLimit:
          isDirect && poolSize !== undefined
            ? await this.#withConnection((connection) => inspectConnectionLimit(connection, poolSize))
            : undefined,
        lacksErrorListener: pool.listenerCount?.('error') === 0,
      };
    } catch (error) {
      throw this.toStoreError('inspecting', error);
    }
  }

  /** Returns a view that never migrates, or undefined if the schema has no tables. @throws PulseworkError STORE_* */
  async withoutMigration(): Promise<PostgresDatabase | undefined> {
    const { schema, migrations = MIGRATIONS } = this.#options;
    try {
      const { version } = await this.#withConnection((each) => readSchemaVersion(each, schema, this.name, migrations));
      return version === 0 ? undefined : new PostgresDatabase({ ...this.#options, skipsMigration: true });
    } catch (error) {
      throw this.toStoreError('opening', error);
    }
  }

  /** Resolves once the schema is migrated. After a failure, the next call retries. @throws PulseworkError STORE_* */
  ensureMigrated(): Promise<void> {
    this.#migrationPromise ??= this.#migrate().catch((error: unknown) => {
      this.#migrationPromise = undefined;
      throw error;
    });
    return this.#migrationPromise;
  }

  /**
   * Runs one statement in its own transaction.
   * @throws PulseworkError STORE_*; if the connection was lost, the statement may have committed
   */
  query(doing: string, text: string, values?: unknown[]): Promise<PostgresResult> {
    return this.#runAlone(doing, text, (connection) => connection.query(text, values));
  }

  /** From now on, statements use connections outside the pool while other queries fill it, if the server has room. */
  async enableExtraConnections(): Promise<void> {
    const pool: PgPool = this.pool;
    if (pool.Client === undefined) return;
    // Detection fails if a pooler rejects a second client. A pooler must not receive the session lock of a declaration.
    const mode = await this.poolerMode().catch(() => 'transaction' as const);
    this.#extraConnections = ExtraConnections.create(pool, mode, this.name, this.clock);
    // The first use of a connection checks the room.
    await this.#withConnection(() => Promise.resolve()).catch(() => undefined);
  }

  closeExtraConnections(): void {
    this.#extraConnections?.closeSpares();
    this.#extraConnections = undefined;
  }

  /** Whether a connection outside the pool may wait for notifications. */
  get mayListen(): boolean {
    return this.#extraConnections?.mayListen === true;
  }

  /** Lets `preparedQuery` prepare statements, unless the driver or a pooler rules that out. */
  enablePreparedStatements(): Promise<void> {
    return this.preparedStatements.enableIfSupported(
      this.#options.pool,
      () => this.isBehindSessionSharingPooler(),
      () => this.#withConnection(probePipeline),
    );
  }

  /** Like `query`, for a frequent statement whose best plan does not depend on its values. */
  preparedQuery(doing: string, text: string, values: unknown[]): Promise<PostgresResult> {
    return this.#runAlone(doing, text, (connection) => this.preparedStatements.query(connection, text, values));
  }

  /** Like `preparedQuery`, for a write that returns only text columns. */
  queryWithRiders(doing: string, text: string, values: unknown[], riders: Riders): Promise<PostgresResult> {
    const prepared = this.preparedStatements;
    return this.#repeatIfPipelineIsRejected(() =>
      this.#runAlone(doing, text, (connection, isInTransaction) =>
        !isInTransaction && prepared.canCarryRiders(connection, values, riders)
          ? prepared.transaction(connection, [], { text, values, isPrepared: true, ...riders })
          : prepared.query(connection, text, values),
      ),
    );
  }

  /** Like `query`, under advisory locks. The statement sees the changes of all earlier lock holders. */
  lockedQuery(doing: string, statement: LockedStatement): Promise<PostgresResult> {
    return this.#repeatIfPipelineIsRejected(() =>
      this.#write(doing, (connection) =>
        runLocked(connection, this.preparedStatements, this.#options.schema, statement),
      ),
    );
  }

  /**
   * Runs `act` in a short transaction, possibly more than once.
   * @param begin the SQL that starts the transaction
   * @throws the same errors as `query`, or errors from `act`
   */
  transaction<T>(doing: string, act: (client: PostgresQuerier) => Promise<T>, begin?: string): Promise<T> {
    return this.#write(doing, (connection) => connection.transaction(() => act(connection), begin));
  }

  /** Checks out a connection for writing. The caller must release or close it. @throws PulseworkError STORE_* */
  async connect(doing: string): Promise<PostgresConnection> {
    try {
      await this.ensureMigrated();
      if (this.connections.abandonedWrites.mayBeRunning) {
        await this.#withConnection((connection) => this.connections.checkAbandonedWrites(connection));
      }
      return await this.connections.connect();
    } catch (error) {
      throw this.toStoreError(doing, error);
    }
  }

  /** Like `connect`, for a transaction that runs user code. It leaves room in the pool for that code's other queries. */
  async connectForUserCode(user: TransactionUser): Promise<PostgresConnection> {
    const doing = 'beginning a transaction';
    try {
      return await this.connections.connectInShare(user, () => this.connect(doing));
    } catch (error) {
      throw this.toStoreError(doing, error);
    }
  }

  /** Whether a pooler shares server sessions between clients. @throws PulseworkError STORE_* */
  async isBehindSessionSharingPooler(): Promise<boolean> {
    return (await this.poolerMode()) === 'transaction';
  }

  /** The answer is cached. @throws PulseworkError STORE_* */
  poolerMode(): Promise<PoolerMode> {
    this.#poolerDetectionPromise ??= this.#withConnection((connection) =>
      detectPoolerMode(this.connections, connection),
    ).catch((error: unknown) => {
      this.#poolerDetectionPromise = undefined;
      throw this.toStoreError('connecting', error);
    });
    return this.#poolerDetectionPromise;
  }

  /**
   * Call before a store holds a session and changes its state. Transactions then leave a connection for it.
   * @param factory the function that created the store, for the error message
   * @throws PulseworkError NOT_SUPPORTED behind a pooler in transaction mode, or STORE_*
   */
  async requireDedicatedSessions(factory: string): Promise<void> {
    this.connections.announceHolder(factory);
    if (!(await this.isBehindSessionSharingPooler())) return;
    throw new PulseworkError(
      'NOT_SUPPORTED',
      `store "${this.name}": the pool connects through a pooler in transaction mode, such as PgBouncer, which cannot hold a session lock; give ${factory}() a pool that connects directly or in session mode`,
    );
  }

  /** Converts a server or driver error. */
  toStoreError(doing: string, thrown: unknown): PulseworkError {
    return toPostgresStoreError(this.name, doing, thrown);
  }

  async #migrate(): Promise<void> {
    const { schema, migrations = MIGRATIONS, skipsMigration } = this.#options;
    if (skipsMigration === true) return;
    try {
      await this.#withConnection(async (connection) => {
        await migrate(connection, schema, this.name, migrations);
        await this.onMigrated?.(connection);
      });
    } catch (error) {
      throw this.toStoreError('opening', error);
    }
  }

  #repeatIfPipelineIsRejected(run: () => Promise<PostgresResult>): Promise<PostgresResult> {
    return run().catch((error: unknown) => {
      if (!this.preparedStatements.disablePipelinesIfRejected(toError(error).cause)) throw error;
      return run();
    });
  }

  #runAlone<T>(
    doing: string,
    text: string,
    act: (connection: PostgresConnection, isInTransaction: boolean) => Promise<T>,
  ): Promise<T> {
    return this.#withRetries(doing, async (connection) => {
      const needsCheck = this.connections.abandonedWrites.mayBeRunning && !isRead(text);
      if (needsCheck) await this.connections.checkAbandonedWrites(connection);
      return needsCheck || this.#pinsIsolation
        ? connection.transaction(() => act(connection, true))
        : act(connection, false);
    });
  }

  #write<T>(doing: string, act: (connection: PostgresConnection) => Promise<T>): Promise<T> {
    return this.#withRetries(doing, async (connection) => {
      if (this.connections.abandonedWrites.mayBeRunning) await this.connections.checkAbandonedWrites(connection);
      return act(connection);
    });
  }

  async #withRetries<T>(doing: string, act: (connection: PostgresConnection) => Promise<T>): Promise<T> {
    await this.ensureMigrated();
    for (let tries = 1; ; tries++) {
      try {
        return await this.#withConnection(act);
      } catch (error) {
        this.#pinsIsolation ||= isSerializationFailure(error);
        const mayRetry = isTransactionConflict(error) || this.preparedStatements.disableIfSessionChanged(error);
        if (!mayRetry || tries === MAX_TRIES_ON_CONFLICT) throw toPostgresStoreError(this.name, doing, error, tries);
        await sleep(this.clock, tries * CONFLICT_BACKOFF_STEP_MS);
      }
    }
  }

  async #withConnection<T>(act: (connection: PostgresConnection) => Promise<T>): Promise<T> {
    const extra = this.#extraConnections;
    let connection = extra?.needsSpare(this.#callsOnPool) === true ? await extra.connectSpare() : undefined;
    const usesPool = connection === undefined;
    if (usesPool) this.#callsOnPool += 1;
    try {
      connection ??= await this.connections.connect();
      const check = extra?.checkRoom(connection);
      if (check !== undefined) await check;
      return await act(connection);
    } finally {
      if (usesPool) this.#callsOnPool -= 1;
      connection?.release();
    }
  }
}
