// Kills, freezes and stops a private broker, and connects to it with invalid credentials. No message may be lost.
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { afterAll, describe, expect } from 'vitest';
import { defineHandler, success } from '../../src/index.js';
import { startApplication } from '../../src/operations.js';
import { ORDERS, billing, collectInto, distinct, orders } from '../stories/support/shop.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { problemLog } from '../support/problem-log.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { runOutage } from '../campaign/outage/outage-run.js';
import {
  WireClient,
  basicAuthentication,
  oauth2Authentication,
  tlsAuthentication,
  tokenAuthentication,
  tokenFileAuthentication,
  wire,
  type Authentication,
  type TlsOptions,
  type WireOptions,
} from '../../src/wire.js';
import { CountingPublisher, consume, texts } from '../support/fixtures/fault-clients.js';
import { ADMIN, BrokerSecurity } from '../support/servers/real-pulsar/broker-security.js';
import { testWithBroker } from '../support/servers/real-pulsar/integration-test.js';
import { isAlive } from '../support/servers/real-pulsar/processes.js';
import type { PulsarPeer } from '../support/servers/real-pulsar/pulsar-peer.js';
import type { RealPulsar } from '../support/servers/real-pulsar/real-pulsar.js';
import { TestAuthority } from '../support/fixtures/test-certificates.js';
import { TokenServer } from '../support/fakes/token-server.js';

// A broker starts within seconds; on an overloaded machine within minutes.
const PATIENT = { timeout: 600_000 };

const security = await BrokerSecurity.create();
afterAll(() => security.remove());
const test = testWithBroker({ proxies: 0, settings: security.settings });

/** Taken for dead after one and a half seconds of silence. */
const QUICK_TO_NOTICE = { keepAliveMs: 500, connectTimeoutMs: 1_000, operationTimeoutMs: 120_000 };
/** Calls time out in the middle of the outage, and the broker's return is seen at once. */
const QUICK_OPTIONS = {
  wire: { ...QUICK_TO_NOTICE, reconnectMinMs: 10, reconnectMaxMs: 500 },
  // Also limits the first subscribe.
  callTimeoutMs: 10_000,
};
const OUTAGE_MS = 12_000;

/** A publisher and a consumer that go on through whatever happens to the broker. */
async function flow(serviceUrl: string, topic: string) {
  const consumer = await consume(serviceUrl, topic, { prefetch: 50 }, QUICK_TO_NOTICE);
  const publisher = await CountingPublisher.open(serviceUrl, topic, {}, QUICK_TO_NOTICE);
  let over = false;
  const publish = async (): Promise<readonly string[]> => {
    let sent = 0;
    while (!over) {
      await publisher.publishAll(texts(sent, 20));
      sent += 20;
      await sleep(50);
    }
    return texts(0, sent);
  };
  const publishing = publish();
  publishing.catch(() => undefined); // `end` tells it.
  await consumer.until(100);
  return {
    connections: () => consumer.connections,
    /** What was published and is missing; every message has its receipt. */
    end: async () => {
      over = true;
      const all = await publishing;
      await consumer.until(all.length);
      return consumer.missing(all);
    },
  };
}

/** Half of a hundred messages is acknowledged. Gives what of the others does not come any more. */
async function halfAcknowledged(serviceUrl: string, java: PulsarPeer) {
  const messages = Array.from({ length: 100 }, (_, index) => ({ value: `message ${index}` }));
  await java.produce(serviceUrl, 'kept', messages);
  const before = await java.subscribe(serviceUrl, 'kept', { subscription: 's' });
  await before.acknowledge((await before.receive(100)).slice(0, 50));
  await before.close();
  return async () => {
    const after = await java.subscribe(serviceUrl, 'kept', { subscription: 's' });
    // Of the acknowledged ones some may come again: a receipt says that the broker knows, not that its disk does.
    const received = new Set<string>();
    while (!received.has('message 99')) {
      const [next] = await after.receive(1, 60_000);
      if (next === undefined) break;
      received.add(String(next.value));
    }
    return messages.slice(50).filter(({ value }) => !received.has(value));
  };
}

// The gate's share of the campaign `outage`: a shorter one, noticed sooner. One outage of each kind serves all: a broker takes
// long to start.
describe('during a broker outage', PATIENT, () => {
  test('acknowledging, publishing and receiving resume after the broker was frozen, and nothing is lost', async ({
    broker,
  }) => {
    const through = await flow(broker.serviceUrl, 'frozen');
    const connections = through.connections();

    const outage = await runOutage(broker, { how: 'frozen', durationMs: OUTAGE_MS, ...QUICK_OPTIONS });

    expect(outage.violations).toEqual([]);
    expect(outage.before).toBeLessThan(outage.after);
    expect(await through.end()).toEqual([]);
    expect(through.connections()).toBeGreaterThan(connections);
  });

  test('acknowledging, publishing and receiving resume after the broker was killed and restarted, and nothing is lost', async ({
    broker,
    java,
  }) => {
    const lostOfHalf = await halfAcknowledged(broker.serviceUrl, java);
    const through = await flow(broker.serviceUrl, 'killed');
    const connections = through.connections();

    const outage = await runOutage(broker, { how: 'killed', durationMs: OUTAGE_MS, ...QUICK_OPTIONS });

    expect(outage.violations).toEqual([]);
    expect(outage.before).toBeLessThan(outage.after);
    expect(await through.end()).toEqual([]);
    expect(through.connections()).toBeGreaterThan(connections);
    expect(await lostOfHalf()).toEqual([]);
  });
});

describe('authentication', PATIENT, () => {
  const { ca } = security.authority;
  const nowSeconds = (): number => Math.floor(Date.now() / 1_000);
  const clients: WireClient[] = [];
  /** What clients wrote and threw: none of it may show a secret. */
  const said: unknown[] = [];
  afterAll(() => {
    const text = inspect(said, { depth: Infinity, maxStringLength: null, maxArrayLength: null });
    for (const secret of [security.password, security.token(ADMIN), security.token('nobody')]) {
      expect(text).not.toContain(secret);
    }
  });

  function connect(_: RealPulsar, authentication?: Authentication, options: Partial<WireOptions> = {}): WireClient {
    const log = (...line: unknown[]): void => void said.push(line);
    const logger = { debug: log, info: log, warn: log, error: log };
    const client = new WireClient({ serviceUrl: security.tlsUrl, tls: { ca }, authentication, logger, ...options });
    clients.push(client);
    said.push(client);
    return client;
  }

  /** One message there and back. */
  async function exchange(client: WireClient, topic: string): Promise<string> {
    const consumer = await client.subscribe({ topics: [topic], subscription: 's' });
    const publisher = await client.publisher(topic);
    await publisher.publish({ payload: Buffer.from(topic), properties: {} }, publisher.nextSequenceId());
    const message = await consumer.receive(AbortSignal.timeout(30_000));
    return Buffer.from(message?.payload ?? []).toString();
  }

  async function failureOf(client: WireClient): Promise<unknown> {
    const error: unknown = await client.publisher('forbidden').catch((thrown: unknown) => thrown);
    said.push(error, (error as Error).message);
    await client.close();
    return error;
  }

  const identity = (): TlsOptions => ({ ca, ...security.authority.issue({ name: ADMIN }) });

  test('a client authenticates over TLS by token, password or certificate', async ({ broker }) => {
    const known = [
      connect(
        broker,
        tokenAuthentication(async () => security.token(ADMIN, nowSeconds() + 60)),
      ),
      connect(broker, basicAuthentication({ username: ADMIN, password: () => security.password })),
      connect(broker, tlsAuthentication(), { tls: identity() }),
    ];

    const texts = await Promise.all(known.map((client, index) => exchange(client, `known-${index}`)));
    expect(texts).toEqual(['known-0', 'known-1', 'known-2']);
    for (const client of known) await client.close();
  });

  test('rotated token and certificate files take effect without a restart', async ({ broker }) => {
    const pathOf = (name: string): string => join(broker.folder, `client.${name}`);
    const issue = (days: number): void => {
      const { cert, key } = security.authority.issue({ name: ADMIN, isExpired: days < 0 });
      const token = security.token(ADMIN, nowSeconds() + days * 86_400);
      for (const [name, text] of Object.entries({ cert, key, token })) writeFileSync(pathOf(name), text);
    };
    issue(-1);
    const rotating = [
      connect(broker, tokenFileAuthentication(pathOf('token'))),
      connect(broker, tlsAuthentication(), { tls: { ca, certFile: pathOf('cert'), keyFile: pathOf('key') } }),
    ];
    for (const client of rotating) {
      await expect(client.publisher('rotated')).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' });
    }

    issue(1);
    for (const [index, client] of rotating.entries()) {
      expect(await exchange(client, `rotated-${index}`)).toBe(`rotated-${index}`);
      await client.close();
    }
  });

  test('three workers report a token that expired before its rotation, and continue without a restart', async ({
    broker,
  }) => {
    const charged: string[] = [];
    const tokenFile = join(broker.folder, 'worker.token');
    const config = { ...billing(collectInto(charged)), logger: problemLog().logger };
    const start = async (authentication: Authentication, handlers = config.handlers) => {
      const transport = wire({ serviceUrl: security.tlsUrl, tls: { ca }, authentication, reconnectMaxMs: 500 });
      return closedAfterTest((await startApplication({ ...config, handlers }, transport)).runtime);
    };
    const shop = await start(tokenAuthentication(security.token(ADMIN)), []);
    const place = (placed: string[]) => Promise.all(placed.map((id) => shop.publisher(orders).publish(id)));
    await place(ORDERS.slice(0, 4));
    writeFileSync(tokenFile, security.token(ADMIN, nowSeconds() + 20));
    const workers = await Promise.all([1, 2, 3].map(() => start(tokenFileAuthentication(tokenFile))));
    const states = () => workers.map((runtime) => runtime.health()[0]?.state);

    await expect.poll(states, { timeout: 120_000 }).toEqual(['degraded', 'degraded', 'degraded']);
    await place(ORDERS.slice(4));
    writeFileSync(tokenFile, security.token(ADMIN));

    await expect.poll(states).toEqual(['running', 'running', 'running']);
    await expect.poll(() => distinct(charged)).toEqual(ORDERS);
  });

  test('a client stays connected when its OAuth2 tokens expire', async ({ broker }) => {
    const server = await TokenServer.start(() => {
      // The token outlives `expires_in`, so that it is still valid when a slow broker checks it.
      const body = { access_token: security.token(ADMIN, nowSeconds() + 9), expires_in: 1 };
      return { body };
    });
    const credentials = { issuerUrl: server.url, clientId: 'shop', clientSecret: 'of the shop' };
    const client = connect(broker, oauth2Authentication(credentials));
    const consumer = await client.subscribe({ topics: ['refreshed'], subscription: 's' });
    const states: string[] = [];
    consumer.onState(({ state }) => states.push(state));
    const sent = server.forms.length;
    await server.until(() => server.forms.length >= sent + 2);

    expect(await exchange(client, 'refreshed-2')).toBe('refreshed-2');
    expect(states).toEqual(['connected']);
    await client.close();
    await server.close();
  });

  test.for([
    ['with an expired token', () => tokenAuthentication(security.token(ADMIN, nowSeconds() - 10))],
    ['with an invalid token signature', () => tokenAuthentication(`${security.token(ADMIN).slice(0, -4)}AAAA`)],
    ['with a wrong password', () => basicAuthentication({ username: ADMIN, password: 'a guess' })],
  ] as const)(
    'a client %s fails with a non-retriable AUTHENTICATION_FAILED',
    async ([, authentication], { broker }) => {
      const expected = { code: 'AUTHENTICATION_FAILED', retriable: false };

      await expect(failureOf(connect(broker, authentication()))).resolves.toMatchObject(expected);
    },
  );

  test('an operation that the role may not perform fails with NOT_ALLOWED', async ({ broker }) => {
    const forbidden = { code: 'NOT_ALLOWED', retriable: false };
    const byToken = connect(broker, tokenAuthentication(security.token('nobody')));
    const subscribing = byToken.subscribe({ topics: ['forbidden'], subscription: 's' });
    const nobody = { ca, ...security.authority.issue({ name: 'nobody' }) };

    await expect(subscribing).rejects.toMatchObject(forbidden);
    await expect(failureOf(byToken)).resolves.toMatchObject(forbidden);
    await expect(failureOf(connect(broker, tlsAuthentication(), { tls: nobody }))).resolves.toMatchObject(forbidden);
  });

  test('doctor distinguishes a missing permission from rejected credentials', async ({ broker }) => {
    const handlers = [defineHandler({ name: 'h', source: 'checked', subscription: 's', handle: () => success() })];
    const config = { handlers, connection: { tls: { ca }, operationTimeoutMs: 60_000 } };
    const doctor = (token: string) =>
      runCli(['doctor'], { config, env: { PULSAR_URL: security.tlsUrl, PULSAR_TOKEN: token } });
    await broker.admin.call('POST', '/namespaces/public/default/permissions/reader', ['consume']);
    await broker.admin.call('POST', '/namespaces/public/default/permissions/writer', ['produce']);
    for (const name of ['checked', 'checked-s-DLQ']) {
      await broker.admin.createSubscription(`persistent://public/default/${name}`, 's');
    }

    const results = await Promise.all(
      [ADMIN, 'reader', 'writer', 'nobody'].map((role) => doctor(security.token(role))),
    );
    said.push(results);

    expect(results.map(({ stdout }) => stdout.match(/(?<=may not )\w+/g))).toEqual([
      null,
      ['produce'],
      ['consume', 'consume'],
      ['access', 'access'],
    ]);
    expect(await doctor('not-a-valid-token')).toMatchObject({
      code: 3,
      stdout: expect.stringContaining('PULSAR_TOKEN'),
    });
  });

  test('a client certificate is rejected when it is expired or from an unknown authority', async ({ broker }) => {
    const stranger = new TestAuthority();
    const identities = [stranger.issue({ name: ADMIN }), security.authority.issue({ name: ADMIN, isExpired: true })];
    stranger.remove();
    for (const one of identities) {
      const client = connect(broker, tlsAuthentication(), { tls: { ca, ...one } });
      await expect(failureOf(client)).resolves.toMatchObject({ code: 'AUTHENTICATION_FAILED', retriable: false });
    }
  });

  test("the broker's certificate must be trusted and match the host name", async ({ broker }) => {
    const unknown = connect(broker, undefined, { tls: {} });
    const misnamed = connect(broker, undefined, { serviceUrl: security.tlsUrl.replace('127.0.0.1', 'localhost') });

    await expect(failureOf(unknown)).resolves.toMatchObject({ code: 'CERTIFICATE_UNTRUSTED', retriable: false });
    await expect(failureOf(misnamed)).resolves.toMatchObject({ code: 'CERTIFICATE_NAME_MISMATCH', retriable: false });
  });
});

describe('the test harness that starts and stops real brokers', PATIENT, () => {
  test('a frozen broker answers only after it resumes', async ({ broker, java }) => {
    broker.freeze();
    const sending = java.produce(broker.serviceUrl, 'frozen-briefly', [{ value: 'a' }]);
    const first = await Promise.race([sending.then(() => 'answer'), broker.freezeFor(1_000).then(() => 'going on')]);

    expect(first).toBe('going on');
    await expect(sending).resolves.toHaveLength(1);
  });

  test('startBroker() reports the exit code and log of a broker that cannot start', async ({ startBroker }) => {
    await expect(startBroker({ settings: { brokerServicePort: 'not a number' } })).rejects.toThrow(
      /the broker ended \(exit code \d+\); its log ended with:[\s\S]*not a number/,
    );
  });

  test('a stopped broker leaves neither its process nor its data', async ({ broker }) => {
    const { pid, folder } = broker;

    await broker.stop();

    expect({ alive: isAlive(pid), data: existsSync(folder) }).toEqual({ alive: false, data: false });
  });
});
