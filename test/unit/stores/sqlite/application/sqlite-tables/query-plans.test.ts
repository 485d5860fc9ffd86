// The SQLite part of the `query-plans` campaign, on small tables.
import { expect, it } from 'vitest';
import { SQLITE_WORKLOADS, findSqliteScans } from '../../../../../campaign/query-plans/sqlite-plans.js';

it.each(Object.entries(SQLITE_WORKLOADS))(
  'no SQLite statement of the workload "%s" scans a table',
  async (_, workload) => {
    expect(await findSqliteScans(workload, 20_000)).toEqual([]);
  },
);
