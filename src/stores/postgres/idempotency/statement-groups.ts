// Sends the idempotency statements of one event loop turn together, so that the messages of a batch share a round trip
// and a commit.
import { CallBatcher, type GroupedCall } from '../database/call-batcher.js';
import type { PostgresResult } from '../database/postgres-client.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import type { RunStatement } from './idempotency-statements.js';

/** Bounds the size of a statement, and the time for which it locks its rows. */
const MAX_KEYS_PER_STATEMENT = 1_000;
const VALUE_POSITIONS = [0, 1, 2, 3];

interface Call extends GroupedCall {
  readonly doing: string;
  readonly values: unknown[];
}

/**
 * @param groupSqlBySql see `IdempotencyStatements.groupSqlBySql`. Any other statement runs alone.
 * @param nextTick resolves in the next turn of the real event loop
 */
export function createGroupingRunner(
  database: PostgresDatabase,
  groupSqlBySql: ReadonlyMap<string, string>,
  nextTick: () => Promise<void>,
): RunStatement {
  const batcherBySql = new Map<string, CallBatcher<Call, PostgresResult>>();
  for (const [sql, groupSql] of groupSqlBySql) {
    const batcher = new CallBatcher<Call, PostgresResult>({
      clock: database.clock,
      nextTick,
      maxCallsPerGroup: MAX_KEYS_PER_STATEMENT,
      keepsKeyOrder: true,
      runBatch: (calls) => runGroup(database, groupSql, calls),
      runSingle: ({ doing, values }) => database.query(doing, sql, values),
    });
    batcherBySql.set(sql, batcher);
  }
  return (doing, sql, values) =>
    batcherBySql.get(sql)?.run({ key: String(values[0]), argumentsJson: JSON.stringify(values), doing, values }) ??
    database.query(doing, sql, values);
}

async function runGroup(database: PostgresDatabase, sql: string, calls: readonly Call[]): Promise<PostgresResult[]> {
  const [first, second] = calls;
  // The statement for one key is cheaper to plan.
  if (first === undefined || second === undefined) return [];
  const columns = VALUE_POSITIONS.map((position) => calls.map(({ values }) => textOf(values[position])));
  const { rows } = await database.query(first.doing, sql, columns);
  const rowByKey = new Map(rows.map((row) => [row['key'], row]));
  return calls.map(({ key }) => {
    const row = rowByKey.get(key);
    return row === undefined ? { rows: [], rowCount: 0 } : { rows: [row], rowCount: 1 };
  });
}

/** The values of these statements are texts and numbers. A missing one is sent as an empty text. */
function textOf(value: unknown): string {
  return String((value as string | number | null | undefined) ?? '');
}
