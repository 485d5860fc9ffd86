// The attempt store's dedicated connection. Other workers consider this process alive while it is open. If it breaks, a
// new connection immediately takes over the running attempts.
import type { Clock, Timer } from '../../ports/clock.js';
import { PulseworkError } from '../../core/base/errors.js';
import type { AttemptStatements } from './attempt-statements.js';
import type { PostgresClient } from './postgres-client.js';
import type { PostgresDatabase } from './postgres-database.js';

/** Drop an unresponsive connection after this long, because the server may be gone. */
const ANSWER_TIMEOUT_MS = 20_000;
/** Delay between reconnection attempts. */
const RETRY_MS = 1_000;

/**
 * Records must survive a worker crash but not a server crash, so commits are asynchronous. Keepalives let the server
 * detect a dead worker host within 30 seconds. The idle timeout is disabled.
 */
const SETTINGS = `
  SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;
  SET synchronous_commit = off;
  SELECT set_config(name, value, false) FROM pg_catalog.pg_settings JOIN (VALUES ('tcp_keepalives_idle', '10'),
    ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '3'), ('idle_session_timeout', '0')) AS wanted (name, value) USING (name)`;

/** A connection and the process number that it holds. */
interface Connection {
  readonly client: PostgresClient;
  readonly processNumber: number;
  isLost: boolean;
}

export class AttemptSession {
  readonly #database: PostgresDatabase;
  readonly #statements: AttemptStatements;
  readonly #clock: Clock;
  #connection: Connection | undefined;
  #connecting: Promise<Connection> | undefined;
  /** The previous connection's process number. */
  #previousNumber: number | undefined;
  #reconnectTimer: Timer | undefined;
  #isClosed = false;

  constructor(database: PostgresDatabase, statements: AttemptStatements, clock: Clock) {
    this.#database = database;
    this.#statements = statements;
    this.#clock = clock;
  }

  /** @throws PulseworkError STORE_* */
  async open(): Promise<void> {
    await this.#database.ready();
    await this.#database.requireOwnSessions('postgresAttemptStore');
    await this.#ensureConnected();
  }

  /** Calls `act`, and retries once if the connection broke. @throws PulseworkError STORE_* */
  async run<T>(doing: string, act: (client: PostgresClient, processNumber: number) => Promise<T>): Promise<T> {
    this.#database.capacity.checkWaiting();
    for (let tries = 1; ; tries++) {
      const connection = await this.#ensureConnected();
      try {
        return await this.#withTimeout(connection, () => act(connection.client, connection.processNumber));
      } catch (error) {
        const failed = this.#database.failed(doing, error);
        // A server that is shutting down reports an error before the connection breaks.
        if (failed.code === 'STORE_UNREACHABLE') this.#lost(connection);
        if (!connection.isLost || tries > 1) throw failed;
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#reconnectTimer?.cancel();
    if (this.#connection !== undefined) this.#discard(this.#connection);
  }

  #ensureConnected(): Promise<Connection> {
    if (this.#connection !== undefined) return Promise.resolve(this.#connection);
    this.#connecting ??= this.#connect().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  async #connect(): Promise<Connection> {
    const client = await this.#database.connect('connecting');
    this.#database.capacity.held.add(client);
    const connection: Connection = { client, processNumber: 0, isLost: false };
    client.on('error', () => this.#lost(connection));
    try {
      const processNumber = await this.#withTimeout(connection, async () => {
        await client.query(SETTINGS);
        const number = await this.#statements.newProcess(client);
        if (this.#previousNumber !== undefined)
          await this.#statements.moveRunning(client, this.#previousNumber, number);
        return number;
      });
      this.#previousNumber = processNumber;
      this.#connection = Object.assign(connection, { processNumber });
    } catch (error) {
      this.#discard(connection);
      throw this.#database.failed('connecting', error);
    }
    if (this.#isClosed) this.#discard(connection);
    return connection;
  }

  /** Reconnects eagerly, so that long-running attempts are not mistaken for crashed ones. */
  #lost(connection: Connection): void {
    if (connection.isLost) return;
    this.#discard(connection);
    this.#reconnect();
  }

  #reconnect(): void {
    if (this.#isClosed || this.#previousNumber === undefined) return;
    this.#ensureConnected().catch(() => {
      this.#reconnectTimer?.cancel();
      this.#reconnectTimer = this.#clock.setTimer(RETRY_MS, () => this.#reconnect());
    });
  }

  /** Destroys the connection, so that its settings and locks do not leak into the pool. */
  #discard(connection: Connection): void {
    if (connection.isLost) return;
    connection.isLost = true;
    if (this.#connection === connection) this.#connection = undefined;
    this.#database.capacity.held.delete(connection.client);
    connection.client.release(true);
  }

  async #withTimeout<T>(connection: Connection, act: () => Promise<T>): Promise<T> {
    let timer: Timer | undefined;
    const silent = new Promise<never>((_resolve, reject) => {
      timer = this.#clock.setTimer(ANSWER_TIMEOUT_MS, () => {
        this.#lost(connection);
        const rule = `the server did not respond within ${ANSWER_TIMEOUT_MS} ms`;
        reject(new PulseworkError('STORE_UNREACHABLE', `store "${this.#database.name}": ${rule}`));
      });
    });
    try {
      return await Promise.race([act(), silent]);
    } finally {
      timer?.cancel();
    }
  }
}
