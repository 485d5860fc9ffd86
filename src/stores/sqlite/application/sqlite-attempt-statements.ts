// SQL for the attempt table. Implements the transitions in core/attempt-records.ts. Call each method in a transaction.
import type { AttemptState } from '../../../core/formats/attempt-records.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import { rowToAttemptRecord } from '../../../ports/attempt-row.js';
import type { AttemptRecord } from '../../../ports/attempt-store.js';
import type { SqliteConnection, SqliteStatement } from '../database/sqlite-driver.js';

/** An update to a record. Other fields are derived from the stored row. */
export interface AttemptUpsert {
  readonly state: Exclude<AttemptState, 'suspect'>;
  /** Lower bound on the attempts used. */
  readonly minAttemptCount: number;
  readonly notBeforeMs: number | undefined;
}

/** The process that has the store open. */
export interface StoreLockHolder {
  readonly host: string;
  readonly processId: number;
  /** Unique each time the store is opened. */
  readonly lockToken: string;
}

const ATTEMPT_TABLE = 'pulsework_attempt';
const LOCK_HOLDER_TABLE = 'pulsework_attempt_holder';
const IS_RUNNING_SQL = `state IN ('open', 'alone')`;

export class SqliteAttemptStatements {
  readonly #connection: SqliteConnection;
  readonly #find: SqliteStatement;
  readonly #put: SqliteStatement;
  readonly #delete: SqliteStatement;
  readonly #evict: SqliteStatement;

  constructor(connection: SqliteConnection) {
    this.#connection = connection;
    this.#find = connection.prepare(
      `SELECT state, attempts, deaths, not_before_ms FROM ${ATTEMPT_TABLE} WHERE key = ?`,
    );
    this.#put = connection.prepare(
      `INSERT INTO ${ATTEMPT_TABLE} AS known (key, state, attempts, not_before_ms, deaths, touched)
       VALUES (?, ?, ?, ?, 0, (SELECT coalesce(max(touched), 0) + 1 FROM ${ATTEMPT_TABLE}))
       ON CONFLICT (key) DO UPDATE SET state = excluded.state, attempts = max(known.attempts, excluded.attempts),
         deaths = CASE WHEN excluded.state = 'closed' THEN 0 ELSE known.deaths END,
         not_before_ms = excluded.not_before_ms, touched = excluded.touched`,
    );
    this.#delete = connection.prepare(`DELETE FROM ${ATTEMPT_TABLE} WHERE key = ?`);
    this.#evict = connection.prepare(
      `DELETE FROM ${ATTEMPT_TABLE} WHERE key IN (SELECT key FROM ${ATTEMPT_TABLE} WHERE NOT ${IS_RUNNING_SQL}
       ORDER BY touched LIMIT max(0, (SELECT count(*) FROM ${ATTEMPT_TABLE}) - ?))`,
    );
  }

  find(key: string): AttemptRecord | undefined {
    const row = this.#find.get(toStorableText(key));
    return row === undefined ? undefined : rowToAttemptRecord(row);
  }

  put(key: string, { state, minAttemptCount, notBeforeMs }: AttemptUpsert): void {
    this.#put.run(toStorableText(key), state, minAttemptCount, notBeforeMs ?? null);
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
      `UPDATE ${ATTEMPT_TABLE} SET state = 'suspect', not_before_ms = NULL, attempts = attempts + (state = 'alone'),
       deaths = deaths + (state = 'alone') WHERE ${IS_RUNNING_SQL}`,
    );
  }

  /** Closes running attempts on a clean shutdown, without counting them. */
  closeRunningAttempts(): void {
    this.#connection.exec(
      `UPDATE ${ATTEMPT_TABLE} SET state = 'closed', deaths = 0, not_before_ms = NULL WHERE ${IS_RUNNING_SQL}`,
    );
  }

  count(): { readonly records: number; readonly suspects: number } {
    const row = this.#connection
      .prepare(
        `SELECT count(*) AS records, count(*) FILTER (WHERE state = 'suspect') AS suspects FROM ${ATTEMPT_TABLE}`,
      )
      .get();
    return { records: Number(row?.['records']), suspects: Number(row?.['suspects']) };
  }

  readLockHolder(): StoreLockHolder | undefined {
    const row = this.#connection.prepare(`SELECT host, process, token FROM ${LOCK_HOLDER_TABLE}`).get();
    if (row === undefined) return undefined;
    return { host: String(row['host']), processId: Number(row['process']), lockToken: String(row['token']) };
  }

  lockStore({ host, processId, lockToken }: StoreLockHolder): void {
    this.#connection.exec(`DELETE FROM ${LOCK_HOLDER_TABLE}`);
    this.#connection
      .prepare(`INSERT INTO ${LOCK_HOLDER_TABLE} (host, process, token) VALUES (?, ?, ?)`)
      .run(host, processId, lockToken);
  }

  unlockStore(token: string): void {
    this.#connection.prepare(`DELETE FROM ${LOCK_HOLDER_TABLE} WHERE token = ?`).run(token);
  }
}
