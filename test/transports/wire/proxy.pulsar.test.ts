// The wire client behind the real Pulsar Proxy, in its most common set-up: TLS to the proxy, and plain connections behind it.
import { randomInt } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { conformanceCases } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { afterAll, describe, expect } from 'vitest';
import { runOnRealBroker, wireHarness } from '../../conformance/real-broker-harness.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard } from '../../support/fixtures/letter-dashboard.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { TestAuthority } from '../../support/fixtures/test-certificates.js';
import { receive, texts } from '../../support/received.js';
import { freePorts } from '../../support/servers/real-pulsar/free-ports.js';
import { test as base, needsClient, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { startProxy } from '../../support/servers/real-pulsar/proxy/pulsar-proxy.js';

/** Only Linux has further loopback addresses, on which the proxy can take the standard port without a conflict. */
const HAS_OWN_ADDRESS = process.platform === 'linux';

async function startTlsProxy(pulsar: SharedPulsar) {
  const host = HAS_OWN_ADDRESS ? `127.66.${randomInt(256)}.${randomInt(1, 255)}` : '127.0.0.1';
  const [freePort = 0, webServicePortTls = 0] = await freePorts(2);
  const servicePortTls = HAS_OWN_ADDRESS ? 6651 : freePort;
  const authority = new TestAuthority();
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-proxy-'));
  const files = { ...authority.issue({ alternativeName: `IP:${host}` }), ca: authority.ca };
  authority.remove();
  for (const [name, pem] of Object.entries(files)) writeFileSync(join(folder, name), pem);
  const proxy = await startProxy(pulsar.address, {
    bindAddress: host,
    servicePortTls,
    webServicePortTls,
    tlsCertificateFilePath: join(folder, 'cert'),
    tlsKeyFilePath: join(folder, 'key'),
  });
  return {
    ...proxy,
    folder,
    httpsUrl: `https://${host}:${webServicePortTls}`,
    connection: { serviceUrl: `pulsar+ssl://${host}:${servicePortTls}`, tls: { caFile: join(folder, 'ca') } },
  };
}

let started: ReturnType<typeof startTlsProxy> | undefined;
afterAll(async () => {
  const proxy = await started;
  await proxy?.stop();
  if (proxy !== undefined) rmSync(proxy.folder, { recursive: true });
});

const test = base.extend<{ tlsProxy: Awaited<ReturnType<typeof startTlsProxy>> }>({
  tlsProxy: async ({ pulsar, skip }, use) => {
    await needsClient('java', skip);
    await use(await (started ??= startTlsProxy(pulsar)));
  },
});

const DESCRIPTIONS = new Set(conformanceCases.map(({ description }) => description));

/** Whether the same case exists for Shared or Failover. A proxy forwards commands without regard to the type. */
function repeatsAnotherType(description = ''): boolean {
  const twin = description.replace('key-shared:', 'shared:').replace('exclusive:', 'failover:');
  return twin !== description && DESCRIPTIONS.has(twin);
}

// The shared broker has no transactions. The `deployments` campaign runs the whole suite through the proxy.
const CASES = conformanceCases.filter(
  ({ description, needs = [], realTime = 'gate' }) =>
    realTime === 'gate' && !needs.includes('transactions') && !repeatsAnotherType(description),
);

describe.concurrent('through Pulsar Proxy', () => {
  for (const one of CASES) {
    if (one.needs?.includes('producer-batches') === true) {
      test(one.description, ({ pulsar, java, tlsProxy, skip }) =>
        runOnRealBroker(one, wireHarness(pulsar, java, tlsProxy.connection), skip),
      );
    } else {
      test(one.description, ({ pulsar, tlsProxy, skip }) =>
        runOnRealBroker(one, wireHarness(pulsar, undefined, tlsProxy.connection), skip),
      );
    }
  }
});

test.for(['pulsar+ssl', 'https', 'http'])(
  'publish and tail work through the proxy with a %s URL',
  async (scheme, { pulsar, tlsProxy, skip }) => {
    skip(scheme === 'https' && !HAS_OWN_ADDRESS, 'the proxy needs the standard port on an address of its own');
    const { connection, httpsUrl, adminUrl } = tlsProxy;
    const env =
      scheme === 'http'
        ? { PULSAR_URL: adminUrl }
        : {
            PULSAR_URL: scheme === 'https' ? httpsUrl : connection.serviceUrl,
            PULSAR_TLS_CA_FILE: connection.tls.caFile,
          };
    const topic = pulsar.newTopic();
    await pulsar.admin.createSubscription(topic, 'retains');

    expect(await runCli(['publish', topic, '-d', '{"n":1}'], { env })).toMatchObject({ code: 0 });
    expect((await runCli(['tail', topic, '--no-follow', '--json'], { env })).json()).toMatchObject([
      { payload: { n: 1 } },
    ]);
  },
);

test('the dashboard lists and redrives dead letters through the proxy', async ({ pulsar, tlsProxy }) => {
  const world = new DeadLetterWorld(
    () => wire({ ...tlsProxy.connection, adminUrl: tlsProxy.httpsUrl }),
    pulsar.newTopic(),
  );
  await world.store(2);
  const view = await LetterDashboard.start(world);
  const { id, payload } = await view.find('k1');
  const env = {
    PULSAR_URL: tlsProxy.connection.serviceUrl,
    PULSAR_TLS_CA_FILE: tlsProxy.connection.tls.caFile,
    PULSAR_ADMIN_URL: tlsProxy.httpsUrl,
  };

  expect(payload.text).toContain('"n": 1');
  expect(await view.count({ action: 'redrive', id })).toMatchObject({ counted: { selected: 1 } });
  expect(await runCli(['doctor'], { env, config: { handlers: [world.handler()] } })).toMatchObject({ code: 0 });
});

test('a lookup in a missing namespace fails at once, although the proxy reports it as transient', async ({
  tlsProxy,
}) => {
  const { client } = closedAfterTest(wire(tlsProxy.connection));

  await expect(client.publisher('public/missing/orders-partition-0')).rejects.toMatchObject({
    code: 'TOPIC_NOT_FOUND',
    message: expect.stringContaining('TopicNotFound, "Namespace not found"'),
  });
});

test('a producer and a consumer continue after the proxy restarts', async ({ pulsar, tlsProxy }) => {
  const { client } = closedAfterTest(wire({ ...tlsProxy.connection, reconnectMaxMs: 500 }));
  const topic = pulsar.newTopic();
  const consumer = await client.subscribe({ topics: [topic], subscription: 's' });
  const publisher = await client.publisher(topic);

  await tlsProxy.restart();
  await publisher.publish({ payload: Buffer.from('after'), properties: {} });

  expect(texts(await receive(consumer, 1, 60_000))).toEqual(['after']);
});
