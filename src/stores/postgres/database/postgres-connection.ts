// A checked-out connection with the limits that apply to every store. The worker closes a connection that stops
// answering or turns read-only, and the server ends a transaction whose worker stops talking.
import { toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';
import { HEARTBEAT_SQL, mayCommit, type AbandonedWrites } from './commit-safety.js';
import { cancelStatement, closeSocket, queryTimeoutMsOf, runningSql, type PgClient } from './pg-driver.js';
import type { PostgresClient, PostgresQuerier, PostgresResult, PostgresRow } from './postgres-client.js';
import { isConnectionError, isQueryTimeout, isReadOnlyServerError } from './postgres-errors.js';
import { StatementQueue } from './statement-queue.js';

/** The server ends a short transaction after this long without a statement. */
const SHORT_TRANSACTION_IDLE_TIMEOUT_MS = seconds(10);
/** Shorter than `SHORT_TRANSACTION_IDLE_TIMEOUT_MS`, so that the waiting statements of a lost worker never inherit its lock. */
export const LOCK_TIMEOUT_MS: number = seconds(5);
/** The server ends a long transaction or a session that holds a lock after this long without a heartbeat. */
export const HEARTBEAT_TIMEOUT_MS: number = seconds(30);
export const HEARTBEAT_INTERVAL_MS: number = seconds(5);
/** A connection that does not answer for this many intervals causes a check from a second connection. */
const MISSED_HEARTBEATS_BEFORE_PROBE = 2;
/** Closing the connection also rolls back. */
const ROLLBACK_TIMEOUT_MS = seconds(4);
/** Detects a lost machine in the middle of a statement or of its result, when no idle timeout runs. */
const TCP_KEEPALIVE_SETTINGS = [
  'tcp_keepalives_idle = 10',
  'tcp_keepalives_interval = 5',
  'tcp_keepalives_count = 3',
  `tcp_user_timeout = ${HEARTBEAT_TIMEOUT_MS}`,
];

/** Begins a transaction of a few quick statements. Its settings end with it. */
export const BEGIN_SHORT_TRANSACTION_SQL: string = `${beginSql('ISOLATION LEVEL READ COMMITTED', SHORT_TRANSACTION_IDLE_TIMEOUT_MS)}
  SET LOCAL lock_timeout = ${LOCK_TIMEOUT_MS};`;

/** The settings of `BEGIN_SHORT_TRANSACTION_SQL`, except the lock timeout. */
export const SHORT_TRANSACTION_LIMITS: readonly string[] = transactionLimits(SHORT_TRANSACTION_IDLE_TIMEOUT_MS);

/** The settings of `beginLongTransactionSql`. */
export const LONG_TRANSACTION_LIMITS: readonly string[] = transactionLimits(HEARTBEAT_TIMEOUT_MS);

/** The settings of `beginLongTransactionSql`, for a transaction that is already open. */
export const LONG_TRANSACTION_LIMITS_SQL: string = limitsSql(HEARTBEAT_TIMEOUT_MS);

/** Begins a transaction of any duration, which needs `keepTransactionAlive`. Its settings end with it. */
export function beginLongTransactionSql(mode: string = ''): string {
  return beginSql(mode, HEARTBEAT_TIMEOUT_MS);
}

/**
 * An SQL expression that makes the server end the session after `idleMs` without a statement. Such a session must not
 * return to the pool. PostgreSQL 13 lacks the idle timeout and relies on TCP keepalive.
 */
export function sessionIdleTimeoutSql(idleMs: number): string {
  const rows = [...TCP_KEEPALIVE_SETTINGS, `idle_session_timeout = ${idleMs}`].map(
    (each) => `('${each.replace(' = ', "', '")}')`,
  );
  return `(SELECT count(set_config(name, value, false))
    FROM pg_catalog.pg_settings JOIN (VALUES ${rows.join(', ')}) AS wanted (name, value) USING (name))`;
}

/**
 * An SQL expression for a single statement that locks rows and may return a large result. The server commits only after
 * sending the result, which blocks if the worker is lost.
 */
export const SET_TCP_USER_TIMEOUT_SQL: string = `set_config('tcp_user_timeout', '${HEARTBEAT_TIMEOUT_MS}', true)`;

/** A select list that applies settings, each as `name = value`, until the transaction ends. */
export function setConfigSql(settings: readonly string[]): string {
  return settings.map((each) => `set_config('${each.replace(' = ', "', '")}', true)`).join(', ');
}

/** One message, so that the transaction is never open without its limits. */
function beginSql(mode: string, idleMs: number): string {
  return `BEGIN ${mode}; ${limitsSql(idleMs)}`;
}

function limitsSql(idleMs: number): string {
  return transactionLimits(idleMs)
    .map((setting) => `SET LOCAL ${setting};`)
    .join(' ');
}

function transactionLimits(idleMs: number): readonly string[] {
  return [`idle_in_transaction_session_timeout = ${idleMs}`, ...TCP_KEEPALIVE_SETTINGS];
}

/** A prepared statement or a custom query of `pg`. */
interface PgQuery {
  readonly name?: string;
  readonly text: string;
  /** The result of a custom query. */
  readonly answer?: Promise<PostgresResult>;
}

/** A wait for the server's answer to a heartbeat, or to the statement that ran when one was due. */
interface Silence {
  intervals: number;
  isChecking: boolean;
  hasEnded: boolean;
}

export interface ConnectionOwner {
  readonly clock: Clock;
  readonly statementTimeoutMs: number;
  readonly abandonedWrites: AbandonedWrites;
  /** Called when a connection shows that the server may have failed over. */
  reportPossibleFailover(client: PostgresClient): void;
  /** Asks on another connection. Resolves with false if the answer is unknown. */
  hasTransactionEnded(id: string): Promise<boolean>;
  /** Asks on another connection. Resolves with false if the answer is unknown or late. */
  runsWithoutStandby(client: PgClient, sql: string): Promise<boolean>;
}

export class PostgresConnection implements PostgresQuerier {
  /** The driver's client. Statements that run directly on it have no timeout. */
  readonly client: PgClient;
  /** Called once if the connection fails. It is already closed by then. */
  onLost: (() => void) | undefined;
  /** Called once, when the pool has the connection back or it is closed. */
  onReleased: (() => void) | undefined;
  /** Set for a session whose commits never wait, so that all its statements can be cancelled. */
  commitsAsynchronously = false;
  readonly #owner: ConnectionOwner;
  readonly #statements: StatementQueue;
  readonly #pendingQueryRejectCallbacks: Set<(error: Error) => void> = new Set();
  readonly #onConnectionError = (error: Error): void => {
    this.#failure ??= error;
    if (this.#isReleased) return;
    this.close();
    this.onLost?.();
  };
  readonly #onReady = ({ status }: { readonly status: string }): void => {
    this.#transactionStatus = status;
    this.#silence = undefined;
  };
  /** As the server reports it: `I` outside a transaction, `T` inside one, and `E` inside an aborted one. */
  #transactionStatus = 'I';
  #unansweredSql = '';
  #failure: Error | undefined;
  #heartbeat: PollingLoop | undefined;
  #silence: Silence | undefined;
  #isReleased = false;

  constructor(client: PostgresClient, owner: ConnectionOwner) {
    this.client = client;
    this.#owner = owner;
    this.#statements = new StatementQueue(client);
    client.on('error', this.#onConnectionError);
    this.client.connection?.on?.('readyForQuery', this.#onReady);
  }

  /** False after a failure or a release. */
  get isOpen(): boolean {
    return this.#failure === undefined && !this.#isReleased;
  }

  /**
   * @param statement a function is called once the earlier statements have ended
   * @param timeoutMs by default none during `keepTransactionAlive`, which detects a dead connection itself
   */
  query(
    statement: string | PgQuery | (() => string),
    values?: unknown[],
    timeoutMs: number = this.#heartbeat === undefined ? this.#owner.statementTimeoutMs : Infinity,
  ): Promise<PostgresResult> {
    if (!this.isOpen) return Promise.reject(this.#failure ?? new Error('the connection was closed'));
    return new Promise((resolve, reject) => {
      // The driver's own timeout does not cover the wait in the queue.
      const limitMs = this.#statements.isIdle ? timeoutMs : Math.min(timeoutMs, queryTimeoutMsOf(this.client));
      const answer = this.#statements.run(() =>
        this.#send(typeof statement === 'function' ? statement() : statement, values),
      );
      const timer =
        limitMs === Infinity ? undefined : this.#owner.clock.setTimer(limitMs, () => this.#onStatementTimeout(limitMs));
      const stopWaiting = (): void => {
        timer?.cancel();
        this.#pendingQueryRejectCallbacks.delete(fail);
      };
      const fail = (error: Error): void => {
        stopWaiting();
        reject(error);
      };
      this.#pendingQueryRejectCallbacks.add(fail);
      answer.then(
        (result) => {
          // PostgreSQL reports success for a commit whose wait for the standby was cancelled.
          if (this.#failure !== undefined) return fail(this.#failure);
          this.#unansweredSql = '';
          stopWaiting();
          resolve(result);
        },
        (thrown: unknown) => {
          const error = toError(thrown);
          if (isQueryTimeout(error)) return this.#onStatementTimeout(this.#owner.statementTimeoutMs);
          fail(this.#failure ?? error);
          if (isReadOnlyServerError(error)) this.#owner.reportPossibleFailover(this.client);
          if (isReadOnlyServerError(error) || isConnectionError(error)) this.#onConnectionError(error);
        },
      );
    });
  }

  #send(statement: string | PgQuery, values: unknown[] | undefined): Promise<PostgresResult> {
    if (!this.isOpen) return Promise.reject(new Error('the connection was closed'));
    const answer = this.client.query(statement as string, values);
    this.#unansweredSql = typeof statement === 'string' ? statement : statement.text;
    if (typeof statement === 'string' || statement.answer === undefined) return answer;
    // Code around `client.query` may wait for a callback of its own, which `pg` ignores for a custom query.
    return Promise.race([answer, statement.answer]);
  }

  /** @param begin `BEGIN_SHORT_TRANSACTION_SQL`, optionally followed by more statements */
  async transaction<T>(
    act: () => Promise<T>,
    begin: string = BEGIN_SHORT_TRANSACTION_SQL,
    commit: () => Promise<void> = () => this.commit(),
  ): Promise<T> {
    try {
      await this.query(begin);
      const result = await act();
      await commit();
      return result;
    } catch (error) {
      await this.rollback();
      throw error;
    }
  }

  async commit(): Promise<void> {
    this.#heartbeat?.close();
    await this.query('COMMIT', undefined, this.#owner.statementTimeoutMs);
  }

  /** Never rejects. */
  async rollback(): Promise<void> {
    await this.#sendRollback('ROLLBACK');
  }

  /** Never rejects. */
  async rollBackAndRelease(): Promise<void> {
    await this.rollback();
    this.release();
  }

  /** Like `rollback`, but first runs a query in the same round trip. @returns its row, unless the transaction is aborted */
  async readAndRollBack(sql: string): Promise<PostgresRow | undefined> {
    const results = await this.#sendRollback(() => (this.#transactionStatus === 'T' ? `${sql}; ROLLBACK` : 'ROLLBACK'));
    return Array.isArray(results) ? (results[0] as PostgresResult).rows[0] : undefined;
  }

  #sendRollback(statement: string | (() => string)): Promise<unknown> {
    this.#heartbeat?.close();
    return this.query(statement, undefined, ROLLBACK_TIMEOUT_MS).catch((error: unknown) => {
      if (this.isOpen) this.#onConnectionError(toError(error));
    });
  }

  /** For use after a transaction. Never rejects. */
  async tryNotify(channel: string): Promise<void> {
    await this.query(`SELECT pg_notify($1, '')`, [channel], this.#owner.statementTimeoutMs).catch(() => undefined);
  }

  /**
   * Sends heartbeats until the transaction ends. A running statement needs none, and may rightly take hours. Only the
   * server can tell that from a dead connection, so the worker asks it about the transaction.
   * @param id the result of `txid_current()`
   */
  keepTransactionAlive(id: string): void {
    if (!this.isOpen) return;
    this.#heartbeat = new PollingLoop(this.#owner.clock, HEARTBEAT_INTERVAL_MS, () => {
      if (this.#silence === undefined) this.#sendHeartbeat();
      else this.#checkSilence(this.#silence, id);
    });
    this.#heartbeat.start();
  }

  #sendHeartbeat(): void {
    this.#silence = { intervals: 0, isChecking: false, hasEnded: false };
    if (!this.#statements.isIdle) return;
    const answered = (): void => {
      this.#silence = undefined;
    };
    // An empty statement is also valid in a failed transaction.
    this.client.query(HEARTBEAT_SQL).then(answered, answered);
  }

  #checkSilence(silence: Silence, id: string): void {
    if (silence.hasEnded) {
      this.#owner.reportPossibleFailover(this.client);
      this.#onConnectionError(new Error('the connection stopped responding, and the server has ended its transaction'));
      return;
    }
    silence.intervals += 1;
    if (silence.intervals % MISSED_HEARTBEATS_BEFORE_PROBE !== 0 || silence.isChecking) return;
    silence.isChecking = true;
    void this.#owner.hasTransactionEnded(id).then((hasEnded) => {
      silence.isChecking = false;
      silence.hasEnded = hasEnded;
    });
  }

  /** Returns the connection to the pool, unless it has failed. Extra calls are allowed. */
  release(): void {
    // After a timeout, the connection closes at the end of `abort`.
    if (this.#failure === undefined) this.#releaseOrClose(false);
  }

  /** Closes the connection, which ends its transaction and discards its settings and locks. */
  close(): void {
    this.#releaseOrClose(true);
  }

  #releaseOrClose(closes: boolean): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#heartbeat?.close();
    this.client.off('error', this.#onConnectionError);
    this.client.connection?.off?.('readyForQuery', this.#onReady);
    if (closes && this.#committingSql() !== undefined) this.#owner.abandonedWrites.add();
    if (closes) closeSocket(this.client);
    else this.client.release();
    this.onReleased?.();
    for (const fail of this.#pendingQueryRejectCallbacks) fail(this.#failure ?? new Error('the connection was closed'));
  }

  /**
   * Closes the connection, and first cancels the running statement if that is safe. The server does not notice a closed
   * connection while it runs a statement, which would keep its locks.
   */
  abort(reason: Error): void {
    if (!this.isOpen) return;
    this.#failure = reason;
    // The cancel request must not hit a COMMIT that is sent in the meantime.
    this.client.connection?.stream?.cork?.();
    const close = (): void => this.#onConnectionError(reason);
    const cancel = (): void => cancelStatement(this.client, this.#owner.clock, close);
    const sql = this.#committingSql();
    if (sql === undefined) cancel();
    else void this.#owner.runsWithoutStandby(this.client, sql).then((isSafe) => (isSafe ? cancel() : close()));
  }

  /** Returns the running statement if it may be committing. */
  #committingSql(): string | undefined {
    const sql = runningSql(this.client) ?? this.#unansweredSql;
    return !this.commitsAsynchronously && mayCommit(sql, this.#transactionStatus !== 'I') ? sql : undefined;
  }

  #onStatementTimeout(timeoutMs: number): void {
    if (!this.isOpen) return;
    this.#owner.reportPossibleFailover(this.client);
    this.abort(new Error(`no response from the server within ${timeoutMs} ms`));
  }
}
