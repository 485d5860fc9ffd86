// The drill in which a worker's roles lack their rights on the broker and in the database.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { jwt } from '../../../../support/fakes/token-server.js';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import type { Site } from '../../site.js';

const HEADING = 'The worker does not start';
const TOKEN_SECRET = randomBytes(32);

/** Starts a worker with its own roles, while the operator's terminal keeps those of an administrator. */
function spawnWithWorkerRoles(site: Site) {
  const administrator = { ...site.env };
  const databaseUrl = new URL(site.servers.databaseUrl);
  databaseUrl.username = 'worker';
  databaseUrl.password = 'worker';
  Object.assign(site.env, { DATABASE_URL: databaseUrl.href, PULSAR_TOKEN: jwt({ sub: 'billing' }, TOKEN_SECRET) });
  const worker = site.spawnWorker();
  Object.assign(site.env, administrator, { PULSAR_TOKEN: undefined });
  return worker;
}

export const MISSING_GRANTS: Drill = {
  title: 'a worker starts after its grants, and repeating them disturbs no message',
  sections: [HEADING],
  service: new URL('../../services/stalling-billing.ts', import.meta.url),
  owns: ['broker'],
  brokerSettings: {
    authenticationEnabled: true,
    authorizationEnabled: true,
    authenticationProviders: 'org.apache.pulsar.broker.authentication.AuthenticationProviderToken',
    tokenSecretKey: `data:;base64,${TOKEN_SECRET.toString('base64')}`,
    anonymousUserRole: 'administrator',
    superUserRoles: 'administrator',
  },
  async run(site) {
    const block = site.section(HEADING).block(0);
    await site.sql("CREATE ROLE worker LOGIN PASSWORD 'worker'");
    const healthy = site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['charge'] });
    const rejected = spawnWithWorkerRoles(site);
    await site.until('a failed start', () => !rejected.isRunning);
    assert.match(rejected.log.join('\n'), /AuthorizationError|permission denied/);
    await site.expectEffects({ 'healthy-1': [] });

    await site.paste(block);
    spawnWithWorkerRoles(site);
    await site.expectEffects({ 'healthy-1': ['charge'] });
    await site.paste(block);
    await site.publishIds('orders', ['A-1']);
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'receipts');
    await site.expectEffects({ 'A-1': ['charge'], 'receipt-A-1': ['mail'], 'receipt-healthy-1': ['mail'] });
  },
};
