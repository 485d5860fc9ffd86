// Runs the recurring operations of the PostgreSQL stores on large tables. The server's auto_explain module reports how
// many rows each statement read.
import pg from 'pg';
import { PENDING_ROW_COUNT_LIMIT } from '../../../src/core/formats/outbox-record.js';
import { postgresOutbox } from '../../../src/postgres.js';
import { nodesOf, openExplainingPool, summarizeSql, type Plan } from './explaining-pool.js';
import type { Workload } from './workloads.js';

/** No statement of the workloads needs more. */
const MAX_ROWS_READ = 2_000;

export interface PlanCheck {
  readonly url: string;
  readonly schema: string;
  readonly rows: number;
  /** The size of the tables when the stale statistics are gathered. */
  readonly analysedAt: number;
}

/** Describes each statement that read too many rows, first with stale statistics and then with fresh ones. */
export async function findScans(
  workload: Workload,
  { url, schema, rows, analysedAt }: PlanCheck,
): Promise<readonly string[]> {
  const admin = new pg.Pool({ connectionString: url, options: `-c search_path=${schema}` });
  const { pool, takePlans } = openExplainingPool(url);
  const tables = Object.keys(workload.fill);
  const fill = async (first: number, last: number): Promise<void> => {
    for (const [table, select] of Object.entries(workload.fill)) {
      await admin.query(`INSERT INTO ${table} ${select} FROM generate_series(${first}, ${last}) n`);
    }
  };
  const run = async (statistics: string): Promise<string[]> => {
    await workload.run({ pool, schema }, statistics);
    return takePlans().flatMap((plan) =>
      scansOf(plan, workload.size?.maxRowsRead ?? MAX_ROWS_READ).map((scan) => `${statistics} statistics: ${scan}`),
    );
  };
  try {
    await postgresOutbox({ pool: admin, schema }).open();
    for (const table of tables) await admin.query(`ALTER TABLE ${table} SET (autovacuum_enabled = off)`);
    await fill(1, analysedAt);
    await admin.query(`VACUUM ANALYZE ${tables.join()}`);
    await fill(analysedAt + 1, workload.size?.rows ?? rows);
    const stale = await run('stale');
    await admin.query(`ANALYZE ${tables.join()}`);
    return [...new Set([...stale, ...(await run('fresh'))])];
  } finally {
    void pool.end();
    await admin.query(`DROP SCHEMA ${schema} CASCADE`);
    await admin.end();
  }
}

function scansOf({ text, root }: Plan, maxRowsRead: number): string[] {
  return nodesOf(root).flatMap((node) => {
    const table = node['Relation Name'];
    const read = (node['Actual Rows'] + (node['Rows Removed by Filter'] ?? 0)) * node['Actual Loops'];
    if (table === undefined || table.startsWith('pg_') || read <= allowedRows(text, maxRowsRead)) return [];
    return `${node['Node Type']} of ${node['Index Name'] ?? table} read ${read} rows in ${summarizeSql(text)}`;
  });
}

/** Two counts read more by design. The outbox caps its count, and `maxRecords` caps the attempt table. */
function allowedRows(text: string, maxRowsRead: number): number {
  if (text.includes('AS waiting')) return PENDING_ROW_COUNT_LIMIT + maxRowsRead;
  return /count\(\*\).* FROM \S+\.attempt\b/.test(text) ? Infinity : maxRowsRead;
}
