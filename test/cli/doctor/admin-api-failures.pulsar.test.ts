// `doctor`, `provision` and `pause` on real Pulsar, with an admin API that fails some requests.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import Database from 'libsql';
import { expect, onTestFinished } from 'vitest';
import { Runtime, consoleLogger, defineHandler, success } from '../../../src/index.js';
import type { PulseworkConfig } from '../../../src/tools/operations/config.js';
import { sqliteOutbox } from '../../../src/sqlite.js';
import { wire } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const WAIT = { timeout: 120_000, interval: 100 };

/** Returns the status to answer with, or undefined to pass the request on. */
type Fault = (request: string) => number | undefined;

async function application({ admin, serviceUrl, address }: SharedPulsar, subscription = 'billing') {
  const namespace = `public/admin-${randomUUID().slice(0, 8)}`;
  await admin.createNamespace(namespace);
  const handlers = [defineHandler({ name: 'charge', source: 'orders', subscription, handle: () => success() })];
  const config = { namespace, handlers, logger: consoleLogger({ level: 'silent' }) };
  const run = async (args: readonly string[], fault: Fault = () => undefined, changes: PulseworkConfig = {}) => {
    const proxy = createServer((request, response) => {
      const { method = 'GET', url } = request;
      const forward = async (): Promise<void> => {
        const body = await text(request);
        const failure = fault(`${method} ${url}`);
        if (failure !== undefined) return void response.writeHead(failure).end();
        const headers = { 'content-type': 'application/json' };
        const answer = await fetch(`${address.adminUrl}${url}`, { method, headers, body: body || null });
        response.writeHead(answer.status).end(await answer.text());
      };
      void forward();
    }).listen(0, '127.0.0.1');
    onTestFinished(() => void proxy.close());
    await once(proxy, 'listening');
    const adminUrl = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    return runCli(args, {
      config: { ...config, ...changes },
      env: { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: adminUrl },
    });
  };
  return { namespace, config, run };
}

const failing =
  (path: RegExp, status: number): Fault =>
  (request) =>
    path.test(request) ? status : undefined;

test('`doctor` repeats a rate-limited request, fails on a check without an answer, and names a denied one', async ({
  pulsar,
}) => {
  const { namespace, run } = await application(pulsar);
  expect((await run(['provision'])).code).toBe(0);
  const ttl = `/persistent/${namespace}/orders-billing-DLQ/messageTTL`;
  await pulsar.admin.call('POST', `${ttl}?messageTTL=3600`);
  await expect.poll(() => pulsar.admin.call('GET', ttl), WAIT).toBe(3_600);
  const seen = new Set<string>();
  const limitedOnce: Fault = (request) => (seen.has(request) ? undefined : (seen.add(request), 429));

  const results = [
    await run(['doctor'], limitedOnce),
    await run(['doctor'], failing(/DLQ\/messageTTL/, 429)),
    await run(['doctor'], failing(/DLQ\/messageTTL/, 403)),
    await run(['doctor'], failing(/RETRY\/stats/, 500)),
    await run(['doctor'], failing(/internalStats/, 503)),
  ];

  expect(results.map(({ code, stdout }) => `${code} ${stdout}`)).toEqual([
    expect.stringMatching(/^0 [^]*warning +retention: the TTL of \S+DLQ/),
    expect.stringMatching(/^1 [^]*error +retention: cannot read the policies.*HTTP 429/),
    expect.stringMatching(/^0 [^]*skipped +retention: the role may not read every policy of \S+DLQ/),
    expect.stringMatching(/^1 [^]*error +topics: cannot read the backlog.*HTTP 500/),
    expect.stringMatching(/^1 [^]*error +topics: .*HTTP 503/),
  ]);
});

test('`doctor --strict` passes if the role may not make an optional check, and fails for a required one', async ({
  pulsar,
}) => {
  const { run } = await application(pulsar);
  expect((await run(['provision'])).code).toBe(0);

  const results = [
    await run(['doctor', '--strict'], failing(/DLQ\/retention|RETRY\/stats/, 403)),
    await run(['doctor', '--strict'], failing(/namespaces\/public\/[^/]+$/, 403)),
  ];

  expect(results.map(({ code, stdout }) => `${code} ${stdout}`)).toEqual([
    expect.stringMatching(/^0 [^]*skipped +topics: cannot read the backlog[^]*skipped +retention: the role may not/),
    expect.stringMatching(/^1 [^]*skipped +retention: cannot read the policies/),
  ]);
});

test('`doctor` passes without the default namespace if the application does not use it', async ({ pulsar }) => {
  const { namespace, run } = await application(pulsar);
  const source = `persistent://${namespace}/orders`;
  const handlers = [defineHandler({ name: 'charge', source, subscription: 'billing', handle: () => success() })];
  const outbox = sqliteOutbox({ database: closedAfterTest(new Database(':memory:')) });
  const fullNames = { namespace: undefined, handlers, outbox };
  const defaultNamespace = /namespaces\/public\/default$/;
  expect((await run(['provision', '--partitions', '2'], undefined, fullNames)).code).toBe(0);

  const results = [
    await run(['doctor'], undefined, fullNames),
    await run(['doctor'], failing(defaultNamespace, 404), fullNames),
    await run(['doctor'], failing(defaultNamespace, 403), fullNames),
    await run(['doctor'], failing(defaultNamespace, 404), { ...fullNames, handlers: [] }),
  ];

  expect(results.map(({ code, stdout }) => [code, stdout.includes('producer limit')])).toEqual(
    results.map(() => [0, false]),
  );
});

test.for(['sms+mail', 'sample-10%', 'a b%2B'])(
  '`provision` creates the subscription "%s" under that name',
  async (name, { pulsar }) => {
    const { namespace, run } = await application(pulsar, name);

    expect(await run(['provision', '--role', 'a+b'])).toMatchObject({ code: 0, stderr: '' });

    expect(await pulsar.admin.call('GET', `/persistent/${namespace}/orders/subscriptions`)).toEqual([name]);
  },
);

test('`provision` fails if it cannot look up a topic, or does not find what the broker accepted', async ({
  pulsar,
}) => {
  const { run } = await application(pulsar);

  const results = [
    await run(['provision'], failing(/scalable/, 500)),
    await run(['provision'], failing(/^PUT .*subscription/, 204)),
  ];

  expect(results.map(({ code, stderr }) => `${code} ${stderr}`)).toEqual([
    expect.stringMatching(/^1 .*cannot look up the topic/),
    expect.stringMatching(/^1 .*accepted the subscription "billing" .* but does not list it/),
  ]);
});

test('`pause` fails for a consumer that reports no status or for a failed check, and names a denied check', async ({
  pulsar,
}) => {
  const { config, run } = await application(pulsar);
  const worker = async (status: boolean) =>
    closedAfterTest(await Runtime.start({ ...config, status, transport: wire({ serviceUrl: pulsar.serviceUrl }) }));
  const command = async (args: readonly string[], fault?: Fault): Promise<string> => {
    const { code, stdout, stderr } = await run(args, fault, { status: true });
    return `${code} ${stdout}${stderr}`;
  };
  const pause = (fault?: Fault): Promise<string> => command(['pause', 'charge', '--timeout', '60s'], fault);
  await worker(true);
  const silent = await worker(false);

  expect(await pause()).toMatch(
    /^1 Paused charge. 1 of 2 workers confirmed[^]*not confirmed +charge@\S+: .*reports no status/,
  );
  expect(await command(['status'])).toMatch(/consumer charge@\S+ reports no status/);
  await silent.drain();
  expect(await pause()).toMatch(/^0 Paused charge. 1 of 1 worker confirmed.\n.*\n$/);
  expect(await pause(failing(/stats/, 500))).toMatch(/^1 [^]*consumers could not be checked.*HTTP 500/);
  expect(await pause(failing(/stats/, 403))).toMatch(/^0 [^]*consumers were not checked.*HTTP 403/);
});
