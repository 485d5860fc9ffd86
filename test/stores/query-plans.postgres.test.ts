// The `query-plans` campaign on small tables. ANALYZE reads every row at this size, so the plans are repeatable.
import { describe, expect } from 'vitest';
import { findScans } from '../campaign/query-plans/query-plans.js';
import { WORKLOADS } from '../campaign/query-plans/workloads.js';
import { test } from '../support/servers/postgres/postgres-test.js';

describe.each([0, 20])('with tables last analysed at %i rows', (analysedAt) => {
  test.for(Object.entries(WORKLOADS))(
    'no SQL statement of the workload "%s" scans a whole table',
    async ([, workload], { postgres: { url, schema } }) => {
      expect(await findScans(workload, { url, schema, rows: 20_000, analysedAt })).toEqual([]);
    },
  );
});
