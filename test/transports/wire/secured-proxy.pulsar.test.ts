// A proxy with tokens in front of a broker with its own settings: plain connections to the proxy, and TLS behind it.
import { randomUUID } from 'node:crypto';
import { Runtime, bytesCodec, defineHandler, success, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { afterAll, expect, vi } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard } from '../../support/fixtures/letter-dashboard.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { problemLog } from '../../support/problem-log.js';
import { test as base, needsClient } from '../../support/servers/real-pulsar/integration-test.js';
import { wireOptionsFor } from '../../support/servers/real-pulsar/proxy/proxy-access.js';
import { startSecuredProxy, type SecuredProxy } from '../../support/servers/real-pulsar/proxy/secured-proxy.js';

const MIB = 1024 * 1024;
const SETTINGS = { maxMessageSize: 8 * MIB, nettyMaxFrameSizeBytes: 9 * MIB };

let started: Promise<SecuredProxy> | undefined;
afterAll(async () => (await started)?.stop());

const test = base.extend<{ secured: SecuredProxy }>({
  secured: async ({ skip }, use) => {
    await needsClient('java', skip);
    await use(await (started ??= startSecuredProxy('to-broker', { settings: SETTINGS })));
  },
});

test("a worker behind the proxy uses the broker's message size limit", async ({ secured }) => {
  const source = topic(`large-${randomUUID()}`, { codec: bytesCodec });
  const sizes: number[] = [];
  const handler = defineHandler({
    name: 'sizes',
    source,
    subscription: 's',
    handle: ({ payload }) => (sizes.push(payload.length), success()),
  });
  const transport = wire(wireOptionsFor(secured.access()));
  const runtime = closedAfterTest(await Runtime.start({ transport, handlers: [handler], logger: problemLog().logger }));
  const publisher = await transport.client.publisher(source.name);

  await runtime.publisher(source).publish(new Uint8Array(6 * MIB));

  await vi.waitFor(() => expect(sizes).toEqual([6 * MIB]), 60_000);
  expect(transport.maxMessageBytes).toBe(8 * MIB);
  await expect(publisher.publish({ payload: new Uint8Array(9 * MIB), properties: {} })).rejects.toMatchObject({
    code: 'MESSAGE_TOO_LARGE',
  });
});

test("behind the proxy, a pattern consumer without matching topics and `publish --dry-run` both learn the broker's message size limit", async ({
  secured,
}) => {
  const access = secured.access();
  const { client } = closedAfterTest(wire(wireOptionsFor(access)));
  const env = { PULSAR_URL: access.serviceUrl, PULSAR_TOKEN: access.token };

  await client.subscribe({ pattern: 'persistent://public/default/none-.*', subscription: 's' });
  const dryRun = await runCli(['publish', 'orders', '--dry-run'], { env, stdin: JSON.stringify('x'.repeat(6 * MIB)) });

  expect(client.maxMessageBytes).toBe(8 * MIB);
  expect(dryRun.code, dryRun.stderr).toBe(0);
});

test('tail and the dashboard open their readers in a namespace with subscriptionAuthMode=Prefix', async ({
  secured,
}) => {
  const { admin } = secured.broker;
  const source = await admin.newTopicWithPolicy('subscriptionAuthMode', 'Prefix');
  await admin.call('POST', `/namespaces/${source.split('/').slice(2, 4).join('/')}/permissions/billing`, [
    'produce',
    'consume',
  ]);
  const access = secured.access('billing');
  const world = new DeadLetterWorld(() => wire(wireOptionsFor(access)), source);
  await world.store(2);
  const env = { PULSAR_URL: access.serviceUrl, PULSAR_TOKEN: access.token };

  const tailed = await runCli(['tail', world.queue, '--no-follow', '--json'], { env });

  expect(tailed.json(), tailed.stderr).toMatchObject([{ payload: { n: 0 } }, { payload: { n: 1 } }]);
  expect((await (await LetterDashboard.start(world)).find('k1')).payload.text).toContain('"n": 1');
  await expect(
    world.transport().subscribe({
      topics: [source],
      subscription: 'other',
      type: 'shared',
      initialPosition: 'earliest',
      prefetch: 1,
      consumerName: 'c',
    }),
  ).rejects.toThrow('prefixed');
});

test.for([
  ['a wrong token', 'AUTHENTICATION_FAILED'],
  ['a role without permissions', 'NOT_ALLOWED'],
])('a client with %s gets a permanent error through the proxy', async ([who, code], { secured }) => {
  const access = secured.access('stranger');
  const transport = closedAfterTest(
    wire(wireOptionsFor(who === 'a wrong token' ? { ...access, token: 'a.b.c' } : access)),
  );

  for (const name of ['orders', 'orders-partition-0']) {
    await expect(transport.publisher(name)).rejects.toMatchObject({ code, retriable: false });
  }
  await expect(transport.listTopics('public/default')).rejects.toMatchObject({ code, retriable: false });
});
