// The overview and the handler view on real Pulsar, with a partitioned topic and two workers.
import { randomUUID } from 'node:crypto';
import { expect, onTestFinished, vi } from 'vitest';
import { dashboard } from '../../../src/dashboard.js';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  fixedBackoff,
  poison,
  retry,
  success,
  topic,
} from '../../../src/index.js';
import type { HandlerDetail, Overview } from '../../../src/tools/operations/monitor/types.js';
import { wire } from '../../../src/wire.js';
import { screenshots, useBrowser } from '../../support/browser.js';
import { callApi, type DashboardAddress } from '../../support/dashboard-api.js';
import { startCli } from '../../support/fixtures/run-cli.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import type { FindResult } from '../../../src/tools/operations/messages/types.js';

const browser = useBrowser();
const WAIT = { timeout: 120_000, interval: 250 };
const POSITIVE: unknown = expect.toSatisfy((value: number) => value > 0);
const logger = consoleLogger({ level: 'silent' });
const handlers = [
  defineHandler({
    name: 'charge',
    source: 'orders',
    subscription: 'billing',
    retryTopic: true,
    redelivery: { backoff: fixedBackoff(3_600_000) },
    handle: ({ payload }) => (payload === 'invalid' ? poison('invalid') : payload === 'busy' ? retry() : success()),
  }),
  defineHandler({
    name: 'audit',
    source: { pattern: /orders|refunds/ },
    subscription: 'audit',
    handle: () => success(),
  }),
];

async function application({ admin, serviceUrl }: SharedPulsar) {
  const namespace = `public/overview-${randomUUID()}`;
  await admin.createNamespace(namespace);
  await admin.createPartitionedTopic(`persistent://${namespace}/orders`, 3);
  const worker = async (adminUrl?: string) => {
    const plugin = dashboard({ port: 0 });
    const transport = wire({ serviceUrl, adminUrl });
    const runtime = await Runtime.start({ transport, namespace, handlers, plugins: [plugin], logger });
    onTestFinished(async () => {
      await runtime.close();
    });
    return { plugin, runtime, orders: runtime.publisher(topic('orders')) };
  };
  const command = async (PULSAR_ADMIN_URL: string): Promise<DashboardAddress> => {
    const env = { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL };
    const cli = startCli(['dashboard', '--port', '0'], { env, config: { namespace, handlers } });
    onTestFinished(async () => {
      cli.signal();
      await cli.done;
    });
    return { signInUrl: await vi.waitUntil(() => /http\S+#token=[\w-]+/.exec(cli.output.stdout)?.[0], WAIT) };
  };
  return { worker, command };
}

async function charge(address: DashboardAddress): Promise<HandlerDetail> {
  return (await callApi<HandlerDetail>(address, 'handler?handler=charge')).body;
}

test("`pulsework dashboard` shows a handler's message rates and connected consumers without consuming from its subscription", async ({
  pulsar,
  skip,
  onTestFinished,
}) => {
  const { worker, command } = await application(pulsar);
  const address = await command(pulsar.address.adminUrl);
  const page = await browser.open({ skip, onTestFinished }, address, '/');
  await page.getByRole('link', { name: 'charge: not subscribed' }).waitFor();

  await page.getByText('/orders|refunds/', { exact: true }).waitFor();

  const first = await worker();
  const second = await worker();
  for (const order of ['invalid', 'busy']) await first.orders.publish(order);
  const consumers = [{ partitions: 3 }, { partitions: 3 }];
  const flowing = { publishedPerSecond: POSITIVE, deliveredPerSecond: POSITIVE, consumers };
  await expect
    .poll(
      () =>
        first.orders.publish('valid').then(async () => (await callApi<Overview>(address, 'overview')).body.handlers),
      WAIT,
    )
    .toMatchObject([
      { deadLetters: POSITIVE, subscription: { ...flowing, retryBacklog: POSITIVE } },
      { subscription: flowing },
    ]);
  await page.getByRole('table', { name: 'Waiting' }).getByRole('row', { name: 'charge A delay or retry' }).waitFor();
  await screenshots(page, 'overview-standalone');
  await page.getByRole('table', { name: 'Handlers' }).getByRole('link', { name: 'charge', exact: true }).click();
  await expect.poll(() => page.getByRole('cell', { name: 'charge@' }).count(), WAIT).toBe(2);
  await page.getByText('No worker runs in this process').waitFor();
  expect(await page.getByRole('button', { name: 'Pause' }).count()).toBe(0);
  await screenshots(page, 'handler-standalone');

  await Promise.all([first.runtime.drain(), second.runtime.drain()]);
  await page.getByText('No worker is connected to the subscription').waitFor();
});

test('a worker reports the backlog of all partitions, with or without the admin API', async ({ pulsar }) => {
  const { worker, command } = await application(pulsar);
  const plain = await worker();
  const withAdmin = await worker(pulsar.address.adminUrl);
  for (const { plugin } of [plain, withAdmin]) await callApi(plugin, 'handler/pause', { handler: 'charge' });
  await Promise.all(Array.from({ length: 30 }, (_, n) => plain.orders.publish('valid', { key: `key-${n}` })));

  for (const { plugin } of [plain, withAdmin]) {
    await expect.poll(async () => (await charge(plugin)).subscription?.backlog ?? 0, WAIT).toBeGreaterThanOrEqual(30);
  }
  expect(await charge(await command(''))).toMatchObject({ brokerStats: 'no-admin-url', status: { level: 'unknown' } });
  expect((await charge(plain.plugin)).worker?.totals.succeeded).toBe(0);

  for (const { plugin } of [plain, withAdmin]) await callApi(plugin, 'handler/resume', { handler: 'charge' });
  await expect.poll(async () => (await charge(plain.plugin)).subscription?.backlog, WAIT).toBe(0);
});

test('Messages opens with the newest messages of all partitions, without a scan', async ({ pulsar }) => {
  const { plugin, orders } = await (await application(pulsar)).worker(pulsar.address.adminUrl);
  for (let round = 0; round < 30; round++) await Promise.all(Array.from({ length: 100 }, () => orders.publish('old')));
  for (let n = 0; n < 30; n++) await orders.publish('new');

  const { messages, scanned, isComplete } = (await callApi<FindResult>(plugin, 'messages')).body;

  expect([isComplete, ...messages.map(({ payload }) => payload)]).toEqual([true, ...Array<string>(20).fill('new')]);
  expect(scanned).toBeLessThan(700);
});
