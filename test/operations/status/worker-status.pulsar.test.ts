// The `status` option on real Pulsar with default settings.
import { randomUUID } from 'node:crypto';
import { expect, onTestFinished } from 'vitest';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  success,
  topic,
  type HandlerDefinition,
  type Logger,
} from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { startCommand } from '../../dashboard/server-kit.js';
import { screenshots, useBrowser } from '../../support/browser.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const browser = useBrowser();
const WAIT = { timeout: 120_000, interval: 100 };
const silent = consoleLogger({ level: 'silent' });

async function application({ admin, serviceUrl, address }: SharedPulsar, handlers: HandlerDefinition[]) {
  const namespace = `public/status-${randomUUID().slice(0, 8)}`;
  await admin.createNamespace(namespace);
  const config = { namespace, handlers, status: true, logger: silent };
  const setup = { config, env: { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: address.adminUrl } };
  const worker = async (version: string, logger: Logger = silent): Promise<Runtime> => {
    const runtime = await Runtime.start({ ...config, transport: wire({ serviceUrl }), status: { version }, logger });
    onTestFinished(async () => {
      await runtime.close();
    });
    return runtime;
  };
  return { namespace, setup, worker };
}

test('an operator finds a failing handler, pauses four workers, resumes, and redrives by search', async ({
  pulsar,
  skip,
  onTestFinished,
  annotate,
}) => {
  const finished: number[] = [];
  let runs = 0;
  let isBroken = false;
  const { setup, worker } = await application(pulsar, [
    defineHandler({ name: 'audit', source: 'orders', subscription: 'audit', handle: () => success() }),
    defineHandler({
      name: 'charge',
      source: 'orders',
      subscription: 'billing',
      redelivery: { maxDeliveries: 1 },
      handle({ payload }) {
        runs += 1;
        if (isBroken) throw new Error('the gateway answered HTTP 502');
        finished.push(payload as number);
        return success();
      },
    }),
  ]);
  const workers = await Promise.all([worker('1.0.0'), worker('1.0.0'), worker('1.0.0')]);
  const orders = workers[0].publisher(topic('orders'));
  const publish = async (from: number, to: number): Promise<void> => {
    for (let n = from; n < to; n++) await orders.publish(n);
  };
  const page = await browser.open({ skip, onTestFinished }, await startCommand(['dashboard', '--port', '0'], setup));
  await publish(0, 30);
  await expect.poll(() => finished.length, WAIT).toBe(30);
  await page.getByText('Nothing needs attention').waitFor();

  isBroken = true;
  const brokenAtMs = performance.now();
  await publish(30, 60);
  const topProblem = page.getByRole('list', { name: 'Problems' }).getByRole('listitem').first();
  await topProblem.filter({ hasText: /charge: failing.*the gateway answered HTTP 502/ }).waitFor();
  await annotate(`the failure was shown after ${Math.round(performance.now() - brokenAtMs)} ms`);
  expect(await page.getByRole('table', { name: 'Handlers' }).locator('tbody tr').first().innerText()).toMatch(
    /^charge/,
  );
  await expect.poll(() => runs, WAIT).toBe(60);
  await screenshots(page, 'all-workers-overview');

  await topProblem.getByRole('link').click();
  await page.getByRole('button', { name: 'Pause' }).click();
  await page.getByLabel('Reason').fill('gateway incident');
  await page.getByRole('dialog').getByRole('button', { name: 'Pause' }).click();
  await page.getByText('3 of 3 workers confirmed').waitFor();
  await page.getByText(/Paused on all workers since [\d :-]+ UTC/).waitFor();
  await page.getByText('Reason: gateway incident').waitFor();
  await publish(60, 90);
  const late = await worker('1.0.1');
  await page.getByText('4 workers', { exact: true }).first().waitFor();
  await screenshots(page, 'all-workers-paused');
  expect([...workers, late].map((each) => each.health()[1]?.state)).toEqual(Array<string>(4).fill('paused'));
  expect(runs).toBe(60);

  isBroken = false;
  await page.getByRole('button', { name: 'Resume' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Resume' }).click();
  await page.getByText('4 of 4 workers confirmed').waitFor();
  await page.evaluate(`location.hash = '/dead-letters?search=gateway'`);
  await page.getByRole('button', { name: 'Redrive all matches' }).click();
  await page.getByRole('button', { name: 'Redrive 30 letters' }).click();
  await expect.poll(() => finished.length, WAIT).toBeGreaterThanOrEqual(90);
  await Promise.all([...workers, late].map((each) => each.drain()));
  expect(finished.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 90 }, (_, n) => n));
});

test('without topic auto-creation, a worker warns until `provision` creates the control topic, and a handler stays paused after that topic is trimmed', async ({
  pulsar,
}) => {
  const { admin } = pulsar;
  const handled: unknown[] = [];
  const warnings: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => void warnings.push(line) });
  const { namespace, setup, worker } = await application(pulsar, [
    defineHandler({
      name: 'charge',
      source: 'orders',
      subscription: 'billing',
      handle: ({ payload }) => (handled.push(payload), success()),
    }),
  ]);
  await admin.createTopic(`persistent://${namespace}/orders`);
  await admin.call('POST', `/namespaces/${namespace}/autoTopicCreation`, { allowAutoTopicCreation: false });
  expect((await runCli(['doctor'], setup)).stdout).toMatch(/the control topic \S+ does not exist/);
  const first = await worker('1.0.0', logger);
  await first.publisher(topic('orders')).publish(1);
  await expect.poll(() => handled, WAIT).toEqual([1]);
  expect(warnings.join('\n')).toMatch(/cannot read the pause state.*pulsework provision/);

  expect((await runCli(['provision'], setup)).code).toBe(0);
  expect((await runCli(['doctor'], setup)).code).toBe(0);
  await runCli(['pause', 'charge'], setup);
  await expect.poll(() => first.health()[0]?.state, WAIT).toBe('paused');
  await first.drain();

  // An unload closes the ledger, so that the broker deletes it unless a subscription needs it.
  const control = `persistent://${namespace}/pulsework-control`;
  await admin.unload(control);
  await admin.trim(control);
  expect((await worker('1.0.1')).health()[0]?.state).toBe('paused');
});

test.for(['producer_request_hold', 'producer_exception'])(
  '`resume` works under an exceeded backlog quota with %s, and keeps the other pauses',
  { timeout: 300_000 },
  async (policy, { pulsar }) => {
    const { admin } = pulsar;
    const { namespace, setup, worker } = await application(
      pulsar,
      ['charge', 'audit'].map((name) =>
        defineHandler({ name, source: 'orders', subscription: name, handle: () => success() }),
      ),
    );
    const first = await worker('1.0.0');
    for (const name of ['charge', 'audit']) {
      expect((await runCli(['pause', name, '--timeout', '60s'], setup)).code).toBe(0);
    }
    // The broker judges only the age of closed ledgers, and an unload closes one.
    const control = `persistent://${namespace}/pulsework-control`;
    await admin.unload(control);
    const quota = { limitSize: -1, limitTime: 1, policy };
    await admin.call('POST', `/namespaces/${namespace}/backlogQuota?backlogQuotaType=message_age`, quota);
    const probe = wire({ serviceUrl: pulsar.serviceUrl, operationTimeoutMs: 1_000 });
    onTestFinished(() => probe.close());
    const openProducer = () => probe.publisher(control).then((publisher) => publisher.close(), String);
    await expect.poll(openProducer, { ...WAIT, interval: 1_000 }).toEqual(expect.stringContaining('Quota'));

    expect(await runCli(['resume', 'charge', '--timeout', '60s'], setup)).toMatchObject({ code: 0, stderr: '' });

    await admin.trim(control);
    for (const runtime of [first, await worker('1.0.1')]) {
      expect(runtime.health().map(({ state }) => state)).toEqual(['running', 'paused']);
    }
  },
);

test('repeating a command that was killed after it released the backlog keeps the other pauses', async ({ pulsar }) => {
  const { admin } = pulsar;
  const { namespace, setup, worker } = await application(
    pulsar,
    ['charge', 'audit'].map((name) =>
      defineHandler({ name, source: 'orders', subscription: name, handle: () => success() }),
    ),
  );
  for (const name of ['charge', 'audit']) expect((await runCli(['pause', name], setup)).code).toBe(0);
  const control = `persistent://${namespace}/pulsework-control`;
  await admin.unload(control);
  const killed = wire({ serviceUrl: pulsar.serviceUrl });
  const names = { subscription: 'pulsework-control', consumerName: 'killed' };
  const retention = await killed.subscribe({
    ...names,
    topics: [control],
    type: 'shared',
    initialPosition: 'earliest',
    prefetch: 0,
  });
  await retention.seek('latest');
  await killed.close();

  expect((await runCli(['resume', 'charge'], setup)).code).toBe(0);

  await admin.trim(control);
  expect((await worker('1.0.1')).health().map(({ state }) => state)).toEqual(['running', 'paused']);
});
