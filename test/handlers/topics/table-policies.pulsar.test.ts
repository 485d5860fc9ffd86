// The policies that keep the keys of a table: what `provision` sets, and what `doctor` reports.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { table, topic } from 'pulsework';
import { diagnose, provision } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const MIB = 1024 * 1024;
const EVICT = 'consumer_backlog_eviction';
const byAge = (policy: string) => ['message_age', { limitTime: 3_600, limitSize: -1, policy }] as const;
const bySize = (limitSize: number, policy: string) =>
  ['destination_storage', { limitSize, limitTime: -1, policy }] as const;
type Quota = ReturnType<typeof byAge | typeof bySize>;

async function shop(pulsar: SharedPulsar, adminUrl = pulsar.address.adminUrl) {
  const namespace = `public/table-policies-${randomUUID()}`;
  const paths = { namespace: `/namespaces/${namespace}`, topic: `/persistent/${namespace}/prices` };
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.createTopic(`persistent://${namespace}/prices`);
  const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl, adminUrl }));
  const config = { namespace, tables: [table(topic('prices'))] };
  const ownQuotas = () => pulsar.admin.call('GET', `${paths.topic}/backlogQuotaMap`);
  return {
    paths,
    ownQuotas,
    setQuota: async (level: keyof typeof paths, [type, quota]: Quota) => {
      await pulsar.admin.call('POST', `${paths[level]}/backlogQuota?backlogQuotaType=${type}`, quota);
      if (level === 'topic') await expect.poll(ownQuotas).toHaveProperty(type);
    },
    provision: async () => (await provision(config, transport)).map(({ status, detail }) => `${status}: ${detail}`),
    risks: async () =>
      (await diagnose(config, transport)).flatMap(({ check, status, message }) =>
        check === 'retention' && status !== 'ok' ? `${status}: ${message}` : [],
      ),
  };
}

test.for([
  { quota: byAge(EVICT), harm: 'delete its keys' },
  { quota: byAge('producer_exception'), harm: 'block its producers' },
  { quota: bySize(1_000 * MIB, EVICT), harm: 'delete its keys' },
  { quota: bySize(MIB, 'producer_request_hold'), harm: 'block its producers' },
])('provision exempts a table from the quota of its namespace: $quota', async ({ quota, harm }, { pulsar }) => {
  const { setQuota, provision, risks, ownQuotas } = await shop(pulsar);
  await setQuota('namespace', quota);
  expect(await risks()).toContainEqual(expect.stringMatching(`^warning: the backlog quota .* can ${harm}`));

  await provision();

  expect(await ownQuotas()).toMatchObject({ [quota[0]]: { limitSize: -1, limitTime: -1 } });
  expect(await risks()).toEqual([]);
  expect((await provision()).filter((step) => !step.startsWith('exists'))).toEqual([]);
});

test('provision keeps a size quota that compaction stays below, and doctor sees a later one', async ({ pulsar }) => {
  const { setQuota, provision, risks, ownQuotas } = await shop(pulsar);
  await setQuota('namespace', bySize(1_000 * MIB, 'producer_request_hold'));
  await provision();
  expect([Object.keys((await ownQuotas()) as object), await risks()]).toEqual([['message_age'], []]);

  await setQuota('namespace', bySize(1_000 * MIB, EVICT));

  expect(await risks()).toEqual([expect.stringContaining('can delete its keys')]);
});

test("provision keeps a topic's own quota, and both commands report it", async ({ pulsar }) => {
  const { setQuota, provision, risks, ownQuotas } = await shop(pulsar);
  await setQuota('topic', byAge(EVICT));

  expect(await provision()).toContainEqual(expect.stringMatching(/^skipped: the topic's own backlog quota by age/));
  expect(await ownQuotas()).toMatchObject({ message_age: { limitTime: 3_600, policy: EVICT } });
  expect(await risks()).toEqual([expect.stringContaining('can delete its keys')]);
});

test('provision reports a quota that its role may not lift, and goes on', async ({ pulsar }) => {
  const denyQuotas = createServer((request, response) => {
    const { url = '', method = 'GET' } = request;
    if (method === 'POST' && url.includes('backlogQuota')) return void response.writeHead(403).end();
    void text(request).then(async (body) => {
      const headers = { 'content-type': 'application/json' };
      const answer = await fetch(pulsar.address.adminUrl + url, { method, headers, ...(body !== '' && { body }) });
      response.writeHead(answer.status).end(await answer.text());
    });
  }).listen(0, '127.0.0.1');
  await once(denyQuotas, 'listening');
  onTestFinished(() => denyQuotas.close().closeAllConnections());
  const { port } = denyQuotas.address() as AddressInfo;
  const { setQuota, provision, risks } = await shop(pulsar, `http://127.0.0.1:${port}`);
  await setQuota('namespace', byAge(EVICT));

  expect(await provision()).toContainEqual(expect.stringMatching(/^skipped: the role may not set topic policies/));
  expect(await risks()).toEqual([expect.stringContaining('can delete its keys')]);
});

test('doctor reports a table that the broker deletes while it is inactive', async ({ pulsar }) => {
  const { paths, provision, risks } = await shop(pulsar);
  await pulsar.admin.call('POST', `${paths.namespace}/inactiveTopicPolicies`, {
    inactiveTopicDeleteMode: 'delete_when_subscriptions_caught_up',
    maxInactiveDurationSeconds: 3_600,
    deleteWhileInactive: true,
  });
  expect(await risks()).toContainEqual(expect.stringContaining('with all its keys while no worker runs'));

  await provision();

  expect(await risks()).toEqual([]);
});
