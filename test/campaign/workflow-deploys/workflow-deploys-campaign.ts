// `workflow-deploys`: rolling deploys of changed workflows, with real processes on Pulsar and PostgreSQL.
import { randomUUID } from 'node:crypto';
import process from 'node:process';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Campaign } from '../campaign.js';
import { runDeploys } from './deploy-run.js';

const givenPulsarUrl = process.env['PULSAR_URL'] ?? '';
const totals = { deploys: 0, orders: 0 };
let postgres: PostgresServer | undefined;
let pulsar: RealPulsar | undefined;

export const workflowDeploysCampaign: Campaign = {
  name: 'workflow-deploys',
  says: 'deploys changed workflows 10 times per run; each order is charged its quote once, and each tick runs once',
  defaultRuns: 5,
  runLimitMs: 600_000,
  atOnce: 5,
  async setUp() {
    const missing = postgresMissing() ?? (givenPulsarUrl === '' ? await missingTools() : undefined);
    if (missing !== undefined) return missing;
    postgres = await PostgresServer.start();
    if (givenPulsarUrl === '') pulsar = await startPulsar({ memoryMb: 512 });
    return undefined;
  },
  async run(seed) {
    const { deploys, orders, violations } = await runDeploys(seed, {
      pulsarUrl: pulsar?.serviceUrl ?? givenPulsarUrl,
      postgresUrl: postgres?.url ?? '',
      name: `shop_${randomUUID().slice(0, 8)}`,
    });
    totals.deploys += deploys;
    totals.orders += orders;
    return violations;
  },
  summary: () => `${totals.deploys} deploys, ${totals.orders} orders`,
  async tearDown() {
    await postgres?.stop();
    await pulsar?.stop();
  },
};
