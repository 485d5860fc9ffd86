// A PostgreSQL OutboxStore shared by several processes. The relay leader holds an advisory lock and runs all its
// statements on that connection. A leader that crashes or disconnects loses the lock and can no longer write.
import { ConfigurationError, PulseworkError, toError } from '../../../core/base/errors.js';
import type { Timers } from '../../../core/base/async/timers.js';
import type { OutboxRecord } from '../../../core/formats/outbox-record.js';
import type { ClaimedRow, OutboxLead, OutboxStore, OutboxSummary, RefusedRow } from '../../../ports/outbox-store.js';
import { COPY_REPAIR_ADVICE, STORE_DATABASE_KEY, type StoreDatabase } from '../../../ports/store-database.js';
import type { RunStatement } from '../idempotency/idempotency-statements.js';
import { OutboxSleep, mayUseSleepLocks } from './outbox-sleep.js';
import { OutboxStatements } from './outbox-statements.js';
import { isClientView } from '../database/client-view.js';
import type { PgPool } from '../database/pg-driver.js';
import type { PostgresQuerier } from '../database/postgres-client.js';
import { PostgresConnection, sessionIdleTimeoutSql } from '../database/postgres-connection.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import { sqlState } from '../database/postgres-errors.js';

/** The server ends the session of a dead or stalled leader after this long. A healthy relay queries every second. */
const LEADER_SESSION_IDLE_TIMEOUT_MS = 15_000;
/**
 * Makes a claim, and with it the transaction that added the message, durable before publishing. Otherwise a server
 * crash could undo a transaction whose message was already published. Stricter settings are kept.
 */
const ENABLE_SYNCHRONOUS_COMMIT_SQL = `SELECT set_config(name, 'on', false) FROM pg_catalog.pg_settings
  WHERE name = 'synchronous_commit' AND setting = 'off'`;
/** Under `serializable`, the relay's reads would make the transactions that add messages fail. */
const READ_COMMITTED_SQL = `SET default_transaction_isolation = 'read committed'`;
/** An outbox is usually empty when it is analysed. With those statistics, the planner would scan or sort a whole backlog. */
const FORCE_INDEX_SCANS_SQL = `SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off;
  SET enable_hashjoin = off; SET enable_mergejoin = off; SET jit = off`;
/** One statement, so that the lock is never held without its limit. A standby's session does not change. */
const LEADER_LOCK_SQL = `SELECT CASE WHEN pg_try_advisory_lock(hashtextextended($1, 0))
  THEN ${sessionIdleTimeoutSql(LEADER_SESSION_IDLE_TIMEOUT_MS)} >= 0 END AS taken`;
/** A subquery returned several rows. In a claim, that can only be the relay's counter. */
const CARDINALITY_VIOLATION = '21000';

export interface PostgresOutboxSettings {
  readonly database: PostgresDatabase;
  readonly schema: string;
  readonly notifies: boolean;
  /** For the polls of a busy leader. */
  readonly realTimers: Timers;
  /** Called once if the store was not opened, and cannot check its rights by itself. */
  readonly warnUnopened?: (() => void) | undefined;
}

export class PostgresOutboxStore implements OutboxStore<PostgresQuerier> {
  readonly name: string;
  readonly [STORE_DATABASE_KEY]: StoreDatabase;
  readonly #realTimers: Timers;
  readonly #database: PostgresDatabase;
  readonly #leaderLockName: string;
  readonly #run: RunStatement;
  readonly #schema: string;
  readonly #warnUnopened: (() => void) | undefined;
  #statements: OutboxStatements;
  /** False until the rights are checked. Without the locks, a writer with `notify` always notifies. */
  #usesSleepLocks = false;
  #needsRightsCheck: boolean;

  constructor({ database, schema, notifies, realTimers, warnUnopened }: PostgresOutboxSettings) {
    this.#schema = schema;
    this.#warnUnopened = warnUnopened;
    this.#needsRightsCheck = notifies;
    this.#realTimers = realTimers;
    this.name = database.name;
    this[STORE_DATABASE_KEY] = database;
    this.#database = database;
    this.#statements = new OutboxStatements(schema, notifies);
    this.#leaderLockName = `pulsework outbox of ${schema}`;
    this.#run = (doing, text, values) => database.query(doing, text, values);
    if (notifies) database.onMigrated = (connection) => this.#checkRights(connection);
  }

  open(): Promise<void> {
    this.#needsRightsCheck = false;
    return this.#database.ensureMigrated();
  }

  checkRelay(): Promise<void> {
    return this.#database.requireDedicatedSessions('postgresOutbox');
  }

  isPool(tx: PostgresQuerier): boolean {
    return 'totalCount' in tx;
  }

  async append(tx: PostgresQuerier, records: readonly OutboxRecord[]): Promise<void> {
    await this.#statements.append(requireQuerier(tx), records);
    this.#checkRightsIfUnopened();
  }

  async appendWhenReady(tx: PostgresQuerier, records: Promise<readonly OutboxRecord[]>): Promise<void> {
    const isAppended = await this.#statements.appendWhenReady(requireQuerier(tx), records);
    // On the `tx` of an effect store, the message is dropped, like any other late write after a rollback.
    if (!isAppended && !isClientView(tx)) {
      throw new PulseworkError('ILLEGAL_STATE', 'the transaction was rolled back during outbox.add; await that call');
    }
    this.#checkRightsIfUnopened();
  }

  async lead(): Promise<OutboxLead | undefined> {
    await this.checkRelay();
    const doing = 'becoming the leader of the outbox';
    const connection = await this.#database.connect(doing);
    try {
      const { rows } = await connection.query(LEADER_LOCK_SQL, [this.#leaderLockName]);
      if (rows[0]?.['taken'] !== true) {
        connection.release();
        return undefined;
      }
      await connection.query(
        `${READ_COMMITTED_SQL}; ${ENABLE_SYNCHRONOUS_COMMIT_SQL}; ${FORCE_INDEX_SCANS_SQL}; LISTEN ${this.#statements.notifyChannel}`,
      );
      const outboxId = await this.#statements.readOutboxId((_doing, text, values) => connection.query(text, values));
      const pollTimers = this.#usesSleepLocks ? this.#realTimers : undefined;
      return new PostgresOutboxLeader(connection, outboxId, this.#statements, this.#database, pollTimers);
    } catch (error) {
      connection.close();
      throw this.#database.toStoreError(doing, error);
    }
  }

  summary(): Promise<OutboxSummary> {
    return this.#statements.readSummary(this.#run, this.#database.clock.now());
  }

  refused(limit: number): Promise<readonly RefusedRow[]> {
    return this.#statements.listRejected(this.#run, limit);
  }

  release(id: number): Promise<boolean> {
    return this.#statements.requeueRejected(this.#run, id);
  }

  skip(id: number): Promise<boolean> {
    return this.#statements.deleteRejected(this.#run, id);
  }

  async #checkRights(connection: PostgresQuerier): Promise<void> {
    this.#needsRightsCheck = false;
    this.#usesSleepLocks = await mayUseSleepLocks(connection);
    this.#statements = new OutboxStatements(this.#schema, true, this.#usesSleepLocks);
  }

  /** Runs in the background. The check could fail the caller's transaction, which may also hold the last connection. */
  #checkRightsIfUnopened(): void {
    if (!this.#needsRightsCheck) return;
    this.#needsRightsCheck = false;
    const { totalCount = 0 }: PgPool = this.#database.pool;
    // An application may never close a pool that it has not used, so a connection would keep its process alive.
    if (totalCount === 0) return this.#warnUnopened?.();
    // A pool that ends never answers its queue, so a checkout timer would also keep the process alive.
    this.#database.pool
      .connect()
      .then((client) => new PostgresConnection(client, this.#database.connections))
      .then((connection) => this.#checkRights(connection).finally(() => connection.release()))
      .catch(() => this.#warnUnopened?.());
  }
}

function requireQuerier(tx: PostgresQuerier): PostgresQuerier {
  if (typeof (tx as Partial<PostgresQuerier>).query === 'function') return tx;
  throw new ConfigurationError([
    'outbox.add needs a "pg" client; wrap other transactions with fromPrisma, fromDrizzle, fromKysely, fromKnex or fromPostgresJs from "pulsework/postgres"',
  ]);
}

class PostgresOutboxLeader implements OutboxLead {
  readonly outboxId: string;
  /** A plain field, because a getter would fail behind a user's `Proxy`. */
  isPolling = false;
  readonly #connection: PostgresConnection;
  readonly #statements: OutboxStatements;
  readonly #database: PostgresDatabase;
  readonly #run: RunStatement;
  readonly #sleep: OutboxSleep | undefined;
  #onNewRows: () => void = () => undefined;
  #isEnded = false;

  /** @param connection holds the lock and listens for new rows */
  constructor(
    connection: PostgresConnection,
    outboxId: string,
    statements: OutboxStatements,
    database: PostgresDatabase,
    pollTimers: Timers | undefined,
  ) {
    this.outboxId = outboxId;
    this.#connection = connection;
    this.#statements = statements;
    this.#database = database;
    this.#run = (doing, text, values) => this.#query(doing, text, values);
    connection.onLost = () => {
      this.#sleep?.close();
      this.#onNewRows();
    };
    this.#sleep =
      pollTimers && new OutboxSleep(statements.createSleepSession(this.#run), pollTimers, () => this.#onNewRows());
    connection.client.on('notification', () => {
      this.#sleep?.countNotification();
      this.#onNewRows();
    });
    database.connections.markHeldUntilClosed(connection);
  }

  claimed(): Promise<readonly ClaimedRow[]> {
    return this.#statements.listClaimed(this.#run);
  }

  async claim(options: Parameters<OutboxLead['claim']>[0]): Promise<readonly ClaimedRow[]> {
    try {
      await this.#sleep?.beforeClaim(options.exceptTopics.length > 0);
      const rows = await this.#statements.claim(this.#run, options);
      this.#sleep?.afterClaim(rows.length);
      this.isPolling = this.#sleep?.isAsleep === false;
      return rows;
    } catch (error) {
      const { cause } = toError(error);
      if (sqlState(cause) !== CARDINALITY_VIOLATION) throw error;
      // Deleting a row here could keep an id under which the old server has used the same row ids.
      const problem = 'the table outbox_relay has more than one row, as after a copy into existing tables';
      const message = `store "${this.#database.name}": ${problem}; ${COPY_REPAIR_ADVICE}`;
      throw new PulseworkError('STORE_FAILED', message, { cause });
    }
  }

  delete(ids: readonly number[]): Promise<void> {
    return this.#statements.delete(this.#run, ids);
  }

  refuse(id: number, { reason }: { readonly reason: string }): Promise<void> {
    return this.#statements.markRejected(this.#run, id, reason);
  }

  async summary(): Promise<OutboxSummary> {
    // The error ends the leadership, which frees the connection for the waiting caller.
    this.#database.connections.checkPoolNotExhausted();
    return this.#statements.readSummary(this.#run, this.#database.clock.now());
  }

  onNews(report: () => void): void {
    this.#onNewRows = report;
  }

  async end(): Promise<void> {
    this.#isEnded = true;
    this.#sleep?.close();
    this.#onNewRows = () => undefined;
    // Unlock explicitly, so that the next leader need not wait. Closing also unlocks, and discards the session's settings.
    await this.#connection.query('SELECT pg_advisory_unlock_all()').catch(() => undefined);
    this.#connection.close();
  }

  async #query(doing: string, text: string, values: unknown[]): ReturnType<RunStatement> {
    if (this.#isEnded || !this.#connection.isOpen) throw this.#leadershipLostError();
    try {
      return await this.#connection.query(text, values);
    } catch (error) {
      const known = this.#database.toStoreError(doing, error);
      throw known.code === 'STORE_UNREACHABLE' ? this.#leadershipLostError(known) : known;
    }
  }

  #leadershipLostError(cause?: Error): PulseworkError {
    const rule = 'the connection holding the relay leader lock was lost; another process may take over';
    return new PulseworkError('OUTBOX_LEAD_LOST', `outbox "${this.#database.name}": ${rule}`, { cause });
  }
}
