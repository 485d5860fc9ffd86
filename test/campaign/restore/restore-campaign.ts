// Follows docs/guides/incidents/database-incidents.md on PostgreSQL and a real broker, which all runs share.
import { minutes } from 'pulsework';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Campaign } from '../campaign.js';
import type { Cluster } from '../drills/cluster.js';
import { restoreDrill, type Plan } from './restore-drill.js';
import { withSite } from './site.js';

const CLUSTER_NAME = 'main';

const totals = new Map<string, number>();
let cluster: Cluster | undefined;

export const restoreCampaign: Campaign = {
  name: 'restore',
  says: 'a backup of the database is restored under traffic: each order has one row, the right balance and a finished workflow',
  defaultRuns: 3,
  runLimitMs: minutes(15),
  choices: { route: ['replay', 'reset'], procedure: ['guide', 'wrong'] },
  async setUp() {
    const missing = postgresMissing() ?? (await missingTools());
    const options = { proxies: 1, settings: { clusterName: CLUSTER_NAME } };
    if (missing === undefined) cluster = { name: CLUSTER_NAME, broker: await startPulsar(options) };
    return missing;
  },
  run(seed, _minutes, { route, procedure }) {
    const plan: Plan = {
      route: route === 'reset' ? 'reset' : 'replay',
      isWrong: procedure === 'wrong',
      crashesUnderWorkers: seed % 2 === 0,
      count: (what, count) => void totals.set(what, (totals.get(what) ?? 0) + count),
    };
    return withSite(cluster!, seed, (site) => restoreDrill(site, plan));
  },
  summary: () => [...totals].map(([what, count]) => `${count} ${what}`).join(', '),
  tearDown: async () => cluster?.broker.stop(),
};
