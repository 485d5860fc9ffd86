// Runs a statement under advisory locks. READ COMMITTED lets it see the commits that were made while it waited for them.
import { hash } from 'node:crypto';
import type { PipelinedStatement } from './pipeline.js';
import type { PostgresResult } from './postgres-client.js';
import {
  BEGIN_SHORT_TRANSACTION_SQL,
  LOCK_TIMEOUT_MS,
  SHORT_TRANSACTION_LIMITS,
  setConfigSql,
  type PostgresConnection,
} from './postgres-connection.js';
import type { PreparedStatements, Riders } from './prepared-statements.js';

const SET_LIMITS_SQL = `SELECT set_config('lock_timeout', $1, true), ${setConfigSql(SHORT_TRANSACTION_LIMITS)}`;
/** The subquery hides the length of the array, so that the server keeps one plan. */
const LOCK_SQL = 'SELECT count(pg_advisory_xact_lock(n)) FROM unnest((SELECT $1::bigint[])) n';

export interface LockedStatement extends Riders {
  /** Must return only text columns. */
  readonly text: string;
  readonly values: unknown[];
  readonly lockNames: readonly string[];
  readonly lockTimeoutMs?: number | undefined;
  /** Further settings of the transaction, each as `name = value`. */
  readonly settings?: readonly string[] | undefined;
  /** For a frequent statement whose best plan does not depend on its values. */
  readonly isPrepared: boolean;
}

/** Takes one round trip where the driver allows that. Otherwise it takes three, and holds the locks for two. */
export function runLocked(
  connection: PostgresConnection,
  prepared: PreparedStatements,
  schema: string,
  statement: LockedStatement,
): Promise<PostgresResult> {
  const { text, values, lockNames, lockTimeoutMs = LOCK_TIMEOUT_MS, settings = [], isPrepared } = statement;
  const lockTimeout = `lock_timeout = ${lockTimeoutMs}`;
  if (prepared.canPipeline(connection, values)) {
    // One statement is cheaper than six, but RDS Proxy pins a connection that calls `set_config`.
    const limits = prepared.isEnabled
      ? [{ text: SET_LIMITS_SQL, values: [lockTimeoutMs] }]
      : [lockTimeout, ...SHORT_TRANSACTION_LIMITS].map(setLocal);
    const setUp = [...limits, ...settings.map(setLocal), { text: LOCK_SQL, values: [lockKeysOf(schema, lockNames)] }];
    return prepared.transaction(connection, setUp, statement);
  }
  const changed = lockTimeoutMs === LOCK_TIMEOUT_MS ? settings : [lockTimeout, ...settings];
  return connection.transaction(
    () => (isPrepared ? prepared.query(connection, text, values) : connection.query(text, values)),
    beginWithLocksSql(schema, lockNames, changed.map((setting) => `SET LOCAL ${setting};`).join(' ')),
    () => prepared.commit(connection, statement.notification),
  );
}

function setLocal(setting: string): Omit<PipelinedStatement, 'name'> {
  return { text: `SET LOCAL ${setting}`, values: [] };
}

/** Begins a transaction with advisory locks. */
export function beginWithLocksSql(schema: string, names: readonly string[], settings: string = ''): string {
  return `${BEGIN_SHORT_TRANSACTION_SQL} ${settings}
    SELECT count(pg_advisory_xact_lock(n)) FROM unnest('${lockKeysOf(schema, names)}'::bigint[]) n`;
}

/** An SQL array, sorted to prevent deadlocks. */
function lockKeysOf(schema: string, names: readonly string[]): string {
  const keys = names
    .toSorted()
    .map((name) => hash('sha256', `pulsework workflow of ${schema} ${name}`, 'buffer').readBigInt64BE());
  return `{${keys.join()}}`;
}
