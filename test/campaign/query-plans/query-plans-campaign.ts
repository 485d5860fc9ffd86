// `query-plans`: no recurring statement of a PostgreSQL or SQLite store scans a table of a million rows.
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import type { Campaign } from '../campaign.js';
import { RELAYS, findRereads } from './old-snapshot.js';
import { findScans } from './query-plans.js';
import { SQLITE_WORKLOADS, findSqliteScans } from './sqlite-plans.js';
import { WORKLOADS } from './workloads.js';

export const queryPlansCampaign: Campaign = {
  name: 'query-plans',
  says: 'runs the SQL stores on a million rows with stale and fresh statistics, and the relays behind an old snapshot; no statement may scan a table',
  defaultRuns: 1,
  runLimitMs: 900_000,
  choices: { tables: ['all', ...Object.keys(WORKLOADS)], rows: ['1000000', '100000'] },
  setUp: async () => postgresMissing(),
  async run(seed, _minutes, { tables = 'all', rows }) {
    const server = await PostgresServer.start({ shared_buffers: '256MB' });
    const check = { url: server.url, schema: 'plans', rows: Number(rows), analysedAt: seed % 2 === 0 ? 0 : 20 };
    const scans: string[] = [];
    try {
      for (const [name, workload] of Object.entries(WORKLOADS)) {
        if (tables === 'all' || tables === name) scans.push(...(await findScans(workload, check)));
      }
      for (const [name, relay] of Object.entries(RELAYS)) {
        if (tables === 'all' || tables === name) {
          scans.push(...(await findRereads(relay, { ...check, messages: check.rows / 5 })));
        }
      }
      for (const [name, workload] of Object.entries(SQLITE_WORKLOADS)) {
        if (tables === 'all' || tables === name) scans.push(...(await findSqliteScans(workload, check.rows)));
      }
      return scans;
    } finally {
      await server.stop();
    }
  },
};
