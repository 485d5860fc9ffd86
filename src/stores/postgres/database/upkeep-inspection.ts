// Reads what goes wrong in a database over time: sequences that a copy left behind, and snapshots that hold back vacuum.
import type { LaggingSequence, VacuumBlocker } from '../../../ports/store-database.js';
import type { PostgresQuerier, PostgresRow } from './postgres-client.js';
import { isUnanswerable } from './postgres-errors.js';
import { quoteIdentifier } from './postgres-migrations.js';

/** No index finds the highest number of all histories or streams, so only the newest workflows are read. */
const MAX_ROWS_READ = 100_000;

/** `newestFirst` follows an index. */
const SEQUENCES = [
  { sequence: 'workflow_number_seq', table: 'workflow', column: 'number', newestFirst: 'number' },
  { sequence: 'workflow_entry_seq_seq', table: 'workflow_entry', column: 'seq', newestFirst: 'workflow' },
  { sequence: 'workflow_stream_seq_seq', table: 'workflow_stream', column: 'seq', newestFirst: 'workflow' },
  { sequence: 'workflow_outgoing_seq_seq', table: 'workflow_outgoing', column: 'seq', newestFirst: 'seq' },
  { sequence: 'workflow_signal_seq_seq', table: 'workflow_signal', column: 'seq', newestFirst: 'seq' },
  { sequence: 'outbox_id_seq', table: 'outbox', column: 'id', newestFirst: 'id' },
  { sequence: 'attempt_touched', table: 'attempt', column: 'touched', newestFirst: 'touched' },
] as const;

const SEQUENCE_RIGHTS_SQL = `SELECT oid::bigint AS id, has_sequence_privilege(oid, 'SELECT') AS may_select,
  has_sequence_privilege(oid, 'SELECT, USAGE') AS may_read FROM to_regclass($1) AS oid`;

/**
 * A write in any database is part of every later snapshot, so it comes before the snapshots of the same age. A standby
 * without a slot has a session without a database. Vacuum ignores other vacuums.
 */
const OLDEST_BLOCKER_SQL = `WITH sessions AS (
    SELECT *, format('process %s of role %s%s', pid, usename, ' (' || nullif(application_name, '') || ')') AS who
    FROM pg_catalog.pg_stat_activity
    WHERE pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum))
  SELECT name, age(xid) AS age FROM (
    SELECT 'the transaction of ' || who, backend_xid, 1 FROM sessions
    UNION ALL SELECT format('the prepared transaction %L', gid), transaction, 1 FROM pg_catalog.pg_prepared_xacts
    UNION ALL SELECT 'the transaction of ' || who, backend_xmin, 2 FROM sessions WHERE datname = current_database()
    UNION ALL SELECT 'the standby of ' || who, backend_xmin, 2 FROM sessions WHERE datname IS NULL
    UNION ALL SELECT format('the replication slot %L', slot_name), xmin, 2 FROM pg_catalog.pg_replication_slots
  ) AS blockers (name, xid, place) WHERE xid IS NOT NULL ORDER BY age DESC, place LIMIT 1`;

/** Leaves out the sequences that do not exist yet, and those that the role may not read. */
export async function findLaggingSequences(querier: PostgresQuerier, schema: string): Promise<LaggingSequence[]> {
  const lagging: LaggingSequence[] = [];
  for (const { sequence, table, column, newestFirst } of SEQUENCES) {
    const name = `${quoteIdentifier(schema)}.${sequence}`;
    const rights = await readIfAllowed(querier, SEQUENCE_RIGHTS_SQL, [name]);
    if (rights?.['may_read'] !== true) continue;
    // The right USAGE shows a position only once the sequence has been used or set with `is_called`.
    const position =
      rights['may_select'] === true
        ? `SELECT last_value - (NOT is_called)::integer FROM ${name}`
        : `SELECT pg_sequence_last_value(${Number(rights['id'])}::oid)`;
    // A sequence ignores the snapshot, so it is never older than the rows.
    const sql = `SELECT max(${column}) > (${position}) AS is_behind FROM (SELECT ${column}
      FROM ${quoteIdentifier(schema)}.${table} ORDER BY ${newestFirst} DESC LIMIT ${MAX_ROWS_READ}) newest HAVING count(*) > 0`;
    const row = await readIfAllowed(querier, sql, []);
    if (row !== undefined && row['is_behind'] !== false) {
      lagging.push({ sequence, table, isCertain: row['is_behind'] === true });
    }
  }
  return lagging;
}

export async function findVacuumBlocker(querier: PostgresQuerier): Promise<VacuumBlocker | undefined> {
  const row = await readIfAllowed(querier, OLDEST_BLOCKER_SQL, []);
  return row && { name: String(row['name']), ageInTransactions: Number(row['age']) };
}

async function readIfAllowed(
  querier: PostgresQuerier,
  sql: string,
  values: unknown[],
): Promise<PostgresRow | undefined> {
  try {
    return (await querier.query(sql, values)).rows[0];
  } catch (error) {
    if (isUnanswerable(error)) return undefined;
    throw error;
  }
}
