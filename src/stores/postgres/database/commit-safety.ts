// Decides which statements may be cancelled, and keeps the others from piling up on the server.
//
// A cancel request ends a commit's wait for the synchronous standby. The write then becomes visible, although a
// failover would lose it. Closing the connection instead leaves the write hidden until the standby has it.
import type { PostgresQuerier } from './postgres-client.js';
import { isUnanswerable } from './postgres-errors.js';

/** A comment that the server answers, to show that the connection works. `isRead` recognises it. */
export const HEARTBEAT_SQL = '-- pulsework heartbeat';

/** An SQL expression that makes the current transaction durable. Any `synchronous_commit` other than `off` is kept. */
export const COMMIT_DURABLY_SQL = `CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) END`;

/** Matches at the start of a statement, also after a comment. Most ends of a CASE or a DO block do not match. */
const COMMIT_PATTERN = /(^|;|\*\/|--.*[\r\n])\s*(COMMIT\b|END\b\s*($|WORK\b|TRANSACTION\b|AND\b|--|\/\*|;(?!\s*\$)))/i;
/** A leading DO block, whose body cannot end a surrounding transaction. Later in the SQL, `$$` may be part of a string. */
const DO_BLOCK_PATTERN = /^(?:\s|--.*[\r\n])*DO\s+(?:LANGUAGE\s+\w+\s+)?(\$\w*\$)[^]*?\1/i;
const BEGIN_PATTERN = /^\s*BEGIN\b/i;
const QUERY_PATTERN = new RegExp(String.raw`^\s*($|SELECT\b|WITH\b|${HEARTBEAT_SQL}$)`, 'i');
const WRITE_PATTERN = /\b(INSERT|UPDATE|DELETE|MERGE)\b/i;

/**
 * After SET ROLE, the view hides the statements of the session's own login. The subquery returns to the login role until
 * the transaction ends, so never use it inside one. It depends on no row, so the server runs it before it reads the view.
 */
const OWN_STATEMENTS_SQL = `pg_catalog.pg_stat_activity
  WHERE (SELECT set_config('role', 'none', true)) IS NOT NULL
  AND usename = session_user AND datname = current_database() AND state = 'active'`;
/**
 * The statement must be found, because a new connection may lead to a promoted standby. A pooler hides the process id.
 * The server truncates the text, and the text of a COMMIT identifies nothing.
 */
const FIND_CANCELLABLE_SQL = `SELECT FROM ${OWN_STATEMENTS_SQL} AND current_setting('synchronous_standby_names') = ''
  AND starts_with($1, query) AND (pid = $2 OR wait_event_type = 'Lock' AND query <> 'COMMIT')`;
const FIND_OLD_WRITES_SQL = `SELECT wait_event, query = 'COMMIT' AS is_commit FROM ${OWN_STATEMENTS_SQL}
  AND (backend_xid IS NOT NULL OR wait_event_type = 'Lock') AND query_start < now() - $1::float8 * interval '1 millisecond'`;

/** False for any statement that is not recognised. */
export function isRead(sql: string): boolean {
  return QUERY_PATTERN.test(sql) && !WRITE_PATTERN.test(sql);
}

/** A write outside a transaction commits by itself. */
export function mayCommit(sql: string, isInTransaction: boolean): boolean {
  const hasCommit = COMMIT_PATTERN.test(sql.replace(DO_BLOCK_PATTERN, ''));
  return hasCommit || !(isInTransaction || BEGIN_PATTERN.test(sql) || isRead(sql));
}

/** Whether the statement runs on a server that has no synchronous standby. @param other a second connection */
export async function runsWithoutStandby(other: PostgresQuerier, sql: string, processId: number): Promise<boolean> {
  return (await other.query(FIND_CANCELLABLE_SQL, [sql, processId])).rows.length > 0;
}

/** The writes of one pool whose connections were closed without a cancel request. Each keeps its server process. */
export class AbandonedWrites {
  readonly #maxSlowCommits: number;
  #count = 0;
  #endedCount = 0;

  constructor(maxSlowCommits: number) {
    this.#maxSlowCommits = maxSlowCommits;
  }

  /** While this is true, each write needs a `check` and a transaction, in which it can be cancelled. */
  get mayBeRunning(): boolean {
    return this.#count > this.#endedCount;
  }

  add(): void {
    this.#count += 1;
  }

  /**
   * Asks the server for the statements of this role that are older than `minAgeMs`.
   * @throws Error if one waits for the standby, as the next commit would too, or if too many commits are slow
   */
  async check(querier: PostgresQuerier, minAgeMs: number): Promise<void> {
    const count = this.#count;
    const { rows } = await querier.query(FIND_OLD_WRITES_SQL, [minAgeMs]).catch((error: unknown) => {
      if (isUnanswerable(error)) return { rows: [] };
      throw error;
    });
    if (rows.length === 0) this.#endedCount = Math.max(this.#endedCount, count);
    if (rows.some((row) => row['wait_event'] === 'SyncRep')) {
      throw new Error('an earlier commit still waiting on the server; check the synchronous standby');
    }
    if (rows.filter((row) => row['is_commit'] === true).length >= this.#maxSlowCommits) {
      throw new Error('too many earlier commits still running on the server; check pg_stat_activity');
    }
  }
}
