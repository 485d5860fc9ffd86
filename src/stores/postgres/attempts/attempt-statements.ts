// SQL for the attempt table. Implements the transitions in core/attempt-records.ts for records shared by several
// processes.
import type { AttemptState } from '../../../core/formats/attempt-records.js';
import type { PostgresQuerier, PostgresRow } from '../database/postgres-client.js';
import type { PostgresConnection } from '../database/postgres-connection.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';

/** An update to a record. Other fields are derived from the stored row. */
export interface AttemptUpsert {
  /** The encoded column value. */
  readonly key: string;
  readonly state: Exclude<AttemptState, 'suspect'>;
  /** Lower bound on the attempts used. */
  readonly minAttemptCount: number;
  readonly notBeforeMs: number | undefined;
}

const IS_RUNNING_SQL = `state IN ('open', 'alone')`;
/** A crash counts as an attempt only if the message was running alone. */
const CRASH_ATTEMPT_INCREMENT_SQL = `(state = 'alone')::integer`;

export class AttemptStatements {
  readonly #table: string;
  readonly #processNumberSequenceName: string;
  readonly #updateOrderSequenceName: string;
  /** The schema's advisory lock namespace. Each process locks its own number; 0 guards crash recovery. */
  readonly #advisoryLockNamespaceSql: string;

  constructor(schema: string) {
    const quoted = quoteIdentifier(schema);
    this.#table = `${quoted}.attempt`;
    this.#processNumberSequenceName = `${quoted}.attempt_process`.replaceAll("'", "''");
    this.#updateOrderSequenceName = `${quoted}.attempt_touched`.replaceAll("'", "''");
    this.#advisoryLockNamespaceSql = `hashtext('pulsework attempts of ${schema.replaceAll("'", "''")}')`;
  }

  /** Allocates a process number, which stays locked while this connection is open. */
  async allocateProcessNumber(client: PostgresQuerier): Promise<number> {
    for (;;) {
      const { rows } = await client.query(
        `SELECT number, pg_try_advisory_lock(${this.#advisoryLockNamespaceSql}, number) AS is_ours
         FROM (SELECT nextval('${this.#processNumberSequenceName}')::integer AS number OFFSET 0) AS next`,
      );
      // The sequence wraps at about two billion, so the number may be in use.
      if (rows[0]?.['is_ours'] === true) return Number(rows[0]['number']);
    }
  }

  async find(client: PostgresQuerier, keys: readonly string[]): Promise<readonly PostgresRow[]> {
    const columns = 'key, state, attempts, deaths, not_before_ms, process';
    return (await client.query(`SELECT ${columns} FROM ${this.#table} WHERE key = ANY($1::text[])`, [keys])).rows;
  }

  /** Keys must be unique. They are sorted to prevent deadlocks between processes. */
  async put(client: PostgresQuerier, processNumber: number, puts: readonly AttemptUpsert[]): Promise<void> {
    const sorted = [...puts].sort((one, other) => (one.key < other.key ? -1 : 1));
    await client.query(
      `INSERT INTO ${this.#table} AS known (key, state, attempts, deaths, not_before_ms, process, touched)
       SELECT key, state, attempts, 0, not_before_ms, $5, nextval('${this.#updateOrderSequenceName}')
       FROM unnest($1::text[], $2::text[], $3::bigint[], $4::double precision[]) AS put (key, state, attempts, not_before_ms)
       ON CONFLICT (key) DO UPDATE SET state = excluded.state, attempts = greatest(known.attempts, excluded.attempts),
         deaths = CASE WHEN excluded.state = 'closed' THEN 0 ELSE known.deaths END, judged = NULL,
         not_before_ms = excluded.not_before_ms, process = excluded.process, touched = excluded.touched`,
      [
        sorted.map(({ key }) => key),
        sorted.map(({ state }) => state),
        sorted.map(({ minAttemptCount }) => minAttemptCount),
        sorted.map(({ notBeforeMs }) => notBeforeMs ?? null),
        processNumber,
      ],
    );
  }

  async delete(client: PostgresQuerier, keys: readonly string[]): Promise<void> {
    await client.query(`DELETE FROM ${this.#table} WHERE key = ANY($1::text[])`, [[...keys].sort()]);
  }

  /** Marks the running attempts of dead processes as suspect. Serialized, so that a waiting process sees the result. */
  async markCrashedAttempts(client: PostgresConnection, processNumber: number): Promise<void> {
    await client.transaction(async () => {
      await client.query(`SELECT pg_advisory_xact_lock(${this.#advisoryLockNamespaceSql}, 0)`);
      await client.query(
        `WITH gone AS MATERIALIZED (
           SELECT process FROM (SELECT DISTINCT process FROM ${this.#table} WHERE ${IS_RUNNING_SQL} AND process <> $1) AS others
           WHERE pg_try_advisory_xact_lock(${this.#advisoryLockNamespaceSql}, process))
         UPDATE ${this.#table} AS known SET judged = state, state = 'suspect', not_before_ms = NULL,
           attempts = attempts + ${CRASH_ATTEMPT_INCREMENT_SQL}, deaths = deaths + ${CRASH_ATTEMPT_INCREMENT_SQL}
         FROM gone WHERE known.process = gone.process AND ${IS_RUNNING_SQL}`,
        [processNumber],
      );
    });
  }

  /** Moves running attempts to a new process number after a reconnect, and reverts any crash marks made meanwhile. */
  async reassignRunningAttempts(client: PostgresQuerier, from: number, to: number): Promise<void> {
    const convicted = `(judged = 'alone')::integer`;
    await client.query(
      `UPDATE ${this.#table} SET process = $2, state = coalesce(judged, state), judged = NULL,
         attempts = attempts - coalesce(${convicted}, 0), deaths = deaths - coalesce(${convicted}, 0)
       WHERE process = $1 AND (${IS_RUNNING_SQL} OR judged IS NOT NULL)`,
      [from, to],
    );
  }

  /** Closes running attempts on a clean shutdown, without counting them. */
  async closeRunningAttempts(client: PostgresQuerier, processNumber: number): Promise<void> {
    const closed = `state = 'closed', deaths = 0, not_before_ms = NULL`;
    await client.query(`UPDATE ${this.#table} SET ${closed} WHERE process = $1 AND ${IS_RUNNING_SQL}`, [processNumber]);
  }

  async count(client: PostgresQuerier): Promise<{ readonly records: number; readonly suspects: number }> {
    const { rows } = await client.query(
      `SELECT count(*) AS records, count(*) FILTER (WHERE state = 'suspect') AS suspects FROM ${this.#table}`,
    );
    return { records: Number(rows[0]?.['records']), suspects: Number(rows[0]?.['suspects']) };
  }

  /** Evicts the least recently updated records above the limit, except running ones. @returns the number evicted */
  async evictExcess(client: PostgresQuerier, maxRecords: number): Promise<number> {
    const { rowCount } = await client.query(
      `DELETE FROM ${this.#table} WHERE key = ANY (ARRAY(SELECT key FROM ${this.#table} WHERE NOT ${IS_RUNNING_SQL}
       ORDER BY touched LIMIT greatest(0, (SELECT count(*) FROM ${this.#table}) - $1)))`,
      [maxRecords],
    );
    return rowCount ?? 0;
  }
}
