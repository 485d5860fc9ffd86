// SQL for the attempt table. Implements the transitions in core/attempt-records.ts. Call each method in a transaction.
import type { AttemptState } from '../../../core/records/attempt-records.js';
import { toStorableText } from '../../../core/records/stored-text.js';
import { attemptOfRow } from '../../../ports/attempt-row.js';
import type { AttemptRecord } from '../../../ports/attempt-store.js';
import type { SqliteConnection, SqliteStatement } from '../database/sqlite-driver.js';

/** An update to a record. Other fields are derived from the stored row. */
export interface AttemptPut {
  readonly state: Exclude<AttemptState, 'suspect'>;
  /** Lower bound on the attempts used. */
  readonly attempts: number;
  readonly notBeforeMs: number | undefined;
}

/** The process that has the store open. */
export interface AttemptHolder {
  readonly host: string;
  readonly processId: number;
  /** Unique each time the store is opened. */
  readonly token: string;
}

const TABLE = 'pulsework_attempt';
const HOLDER_TABLE = 'pulsework_attempt_holder';
const IS_RUNNING_SQL = `state IN ('open', 'alone')`;

export class SqliteAttemptStatements {
  readonly #connection: SqliteConnection;
  readonly #find: SqliteStatement;
  readonly #put: SqliteStatement;
  readonly #delete: SqliteStatement;
  readonly #evict: SqliteStatement;

  constructor(connection: SqliteConnection) {
    this.#connection = connection;
    this.#find = connection.prepare(`SELECT state, attempts, deaths, not_before_ms FROM ${TABLE} WHERE key = ?`);
    this.#put = connection.prepare(
      `INSERT INTO ${TABLE} AS known (key, state, attempts, not_before_ms, deaths, touched)
       VALUES (?, ?, ?, ?, 0, (SELECT coalesce(max(touched), 0) + 1 FROM ${TABLE}))
       ON CONFLICT (key) DO UPDATE SET state = excluded.state, attempts = max(known.attempts, excluded.attempts),
         deaths = CASE WHEN excluded.state = 'closed' THEN 0 ELSE known.deaths END,
         not_before_ms = excluded.not_before_ms, touched = excluded.touched`,
    );
    this.#delete = connection.prepare(`DELETE FROM ${TABLE} WHERE key = ?`);
    this.#evict = connection.prepare(
      `DELETE FROM ${TABLE} WHERE key IN (SELECT key FROM ${TABLE} WHERE NOT ${IS_RUNNING_SQL}
       ORDER BY touched LIMIT max(0, (SELECT count(*) FROM ${TABLE}) - ?))`,
    );
  }

  find(key: string): AttemptRecord | undefined {
    const row = this.#find.get(toStorableText(key));
    return row === undefined ? undefined : attemptOfRow(row);
  }

  put(key: string, { state, attempts, notBeforeMs }: AttemptPut): void {
    this.#put.run(toStorableText(key), state, attempts, notBeforeMs ?? null);
  }

  delete(key: string): void {
    this.#delete.run(toStorableText(key));
  }

  /** Evicts the least recently updated records above the limit, except running ones. @returns the number evicted */
  evictExcess(maxRecords: number): number {
    return this.#evict.run(maxRecords);
  }

  /** Marks running attempts as suspect after a crash. Counts the crash against a message that ran alone. */
  markCrashedAttempts(): void {
    this.#connection.exec(
      `UPDATE ${TABLE} SET state = 'suspect', not_before_ms = NULL, attempts = attempts + (state = 'alone'),
       deaths = deaths + (state = 'alone') WHERE ${IS_RUNNING_SQL}`,
    );
  }

  /** Closes running attempts on a clean shutdown, without counting them. */
  closeRunning(): void {
    this.#connection.exec(
      `UPDATE ${TABLE} SET state = 'closed', deaths = 0, not_before_ms = NULL WHERE ${IS_RUNNING_SQL}`,
    );
  }

  count(): { readonly records: number; readonly suspects: number } {
    const row = this.#connection
      .prepare(`SELECT count(*) AS records, count(*) FILTER (WHERE state = 'suspect') AS suspects FROM ${TABLE}`)
      .get();
    return { records: Number(row?.['records']), suspects: Number(row?.['suspects']) };
  }

  holder(): AttemptHolder | undefined {
    const row = this.#connection.prepare(`SELECT host, process, token FROM ${HOLDER_TABLE}`).get();
    if (row === undefined) return undefined;
    return { host: String(row['host']), processId: Number(row['process']), token: String(row['token']) };
  }

  lock({ host, processId, token }: AttemptHolder): void {
    this.#connection.exec(`DELETE FROM ${HOLDER_TABLE}`);
    this.#connection
      .prepare(`INSERT INTO ${HOLDER_TABLE} (host, process, token) VALUES (?, ?, ?)`)
      .run(host, processId, token);
  }

  unlock(token: string): void {
    this.#connection.prepare(`DELETE FROM ${HOLDER_TABLE} WHERE token = ?`).run(token);
  }
}
