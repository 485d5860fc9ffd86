// The attempt store's dedicated connection. Other workers consider this process alive while it is open. If it breaks, a
// new connection immediately takes over the running attempts.
import { RemoteClockEstimate } from '../../../core/base/remote-clock-estimate.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { AttemptStatements } from './attempt-statements.js';
import { readServerTimeMs } from '../database/database-inspection.js';
import {
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_TIMEOUT_MS,
  sessionIdleTimeoutSql,
  type PostgresConnection,
} from '../database/postgres-connection.js';
import type { PostgresDatabase } from '../database/postgres-database.js';

/** Delay between reconnection attempts. */
const RECONNECT_DELAY_MS = 1_000;

/** Records must survive a worker crash but not a server crash, so commits are asynchronous. */
const SESSION_SETTINGS_SQL = `
  SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;
  SET synchronous_commit = off;
  SELECT ${sessionIdleTimeoutSql(HEARTBEAT_TIMEOUT_MS)}`;

/** A connection and the process number that it holds. */
interface Session {
  readonly connection: PostgresConnection;
  readonly processNumber: number;
}

export class AttemptStoreSession {
  readonly #database: PostgresDatabase;
  readonly #statements: AttemptStatements;
  /** Each heartbeat reads the server's clock. */
  readonly #serverTime: RemoteClockEstimate;
  /** The latest session, which may be lost. */
  #session: Session | undefined;
  #connectPromise: Promise<Session> | undefined;
  /** Sends the next heartbeat, or reconnects. */
  readonly #nextHeartbeat: Alarm;
  #isClosed = false;

  constructor(database: PostgresDatabase, statements: AttemptStatements) {
    this.#database = database;
    this.#statements = statements;
    this.#serverTime = new RemoteClockEstimate(database.clock);
    this.#nextHeartbeat = new Alarm(database.clock, () => void this.#sendHeartbeat());
  }

  /** How far this worker's clock is ahead of the times in the table. */
  get clockSkewMs(): number {
    return this.#database.usesServerClock ? this.#serverTime.skewMs : 0;
  }

  /** @throws PulseworkError STORE_* */
  async open(): Promise<void> {
    await this.#database.ensureMigrated();
    await this.#database.requireDedicatedSessions('postgresAttemptStore');
    await this.#ensureConnected();
  }

  /** Calls `act`, and retries once if the connection broke. @throws PulseworkError STORE_* */
  async run<T>(doing: string, act: (connection: PostgresConnection, processNumber: number) => Promise<T>): Promise<T> {
    this.#database.connections.checkPoolNotExhausted();
    for (let tries = 1; ; tries++) {
      const { connection, processNumber } = await this.#ensureConnected();
      try {
        return await act(connection, processNumber);
      } catch (error) {
        if (connection.isOpen || tries > 1) throw this.#database.toStoreError(doing, error);
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#nextHeartbeat.close();
    this.#session?.connection.close();
  }

  #ensureConnected(): Promise<Session> {
    if (this.#session?.connection.isOpen === true) return Promise.resolve(this.#session);
    this.#connectPromise ??= this.#connect().finally(() => (this.#connectPromise = undefined));
    return this.#connectPromise;
  }

  async #connect(): Promise<Session> {
    const connection = await this.#database.connect('connecting');
    this.#database.connections.markHeldUntilClosed(connection);
    try {
      await connection.query(SESSION_SETTINGS_SQL);
      connection.commitsAsynchronously = true;
      await this.#serverTime.sync(() => readServerTimeMs(connection));
      const processNumber = await this.#statements.allocateProcessNumber(connection);
      if (this.#session !== undefined) {
        await this.#statements.reassignRunningAttempts(connection, this.#session.processNumber, processNumber);
      }
      this.#session = { connection, processNumber };
    } catch (error) {
      connection.close();
      throw this.#database.toStoreError('connecting', error);
    }
    // Reconnects eagerly, so that long-running attempts are not mistaken for crashed ones.
    connection.onLost = () => void this.#sendHeartbeat();
    if (this.#isClosed) connection.close();
    this.#nextHeartbeat.set(HEARTBEAT_INTERVAL_MS);
    return this.#session;
  }

  async #sendHeartbeat(): Promise<void> {
    if (this.#isClosed) return;
    try {
      const connection = this.#session?.connection;
      if (connection?.isOpen === true) await this.#serverTime.sync(() => readServerTimeMs(connection));
      else await this.#ensureConnected();
      this.#nextHeartbeat.set(HEARTBEAT_INTERVAL_MS);
    } catch {
      // The next call of the store reports the failure.
      this.#nextHeartbeat.set(RECONNECT_DELAY_MS);
    }
  }
}
