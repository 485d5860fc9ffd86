// The overview and the handler view in a browser.
import type { Page } from 'playwright-core';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { dashboard } from '../../../src/dashboard.js';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { embedded } from '../../../src/embedded.js';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  fixedBackoff,
  poison,
  retry,
  success,
  topic,
  type HandlerDefinition,
  type Outcome,
} from '../../../src/index.js';
import { SyncOutbox } from '../../../src/handlers/effects/outbox.js';
import { MemoryOutboxStore } from '../../../src/stores/memory/memory-outbox-store.js';
import { wire } from '../../../src/wire.js';
import { Workflows, defineWorkflow, memoryWorkflowStore, startOn } from '../../../src/workflow.js';
import { MARKUP, expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { callApi } from '../../support/dashboard-api.js';
import { World } from '../../support/fixtures/runtime-world.js';

const browser = useBrowser();
const WAIT = { timeout: 60_000 };
const logger = consoleLogger({ level: 'silent' });
const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: (): Outcome => success() };
const blocking = { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' } as const;

async function start(handlers: HandlerDefinition[], readOnly = false) {
  const plugin = dashboard({ port: 0, readOnly });
  const runtime = await Runtime.start({ transport: embedded(), handlers, plugins: [plugin], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  return { plugin, runtime, orders: runtime.publisher(topic('orders')) };
}

async function confirm(page: Page, key: string, name: string): Promise<void> {
  await page.getByRole('row', { name: key }).getByRole('button', { name, disabled: false }).press('Enter');
  await screenshots(page, `handler-${name.toLowerCase()}`);
  await page.getByRole('dialog').getByRole('button', { name, disabled: false }).press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
}

it('the view of a handler lists its routes', async (context) => {
  const routes = ['created', ['paid', 'refunded']].map((type) => defineHandler({ ...base, when: { type } }));
  const { plugin } = await start(routes);
  const page = await browser.open(context, plugin, '/');
  await page.getByRole('link', { name: 'charge' }).first().press('Enter');
  await page.getByText('type = paid, refunded').waitFor();
  expect(await page.getByText('Other types fail').count()).toBe(1);
});

it('an operator releases one blocked key, skips the message of another, and pauses and resumes the handler by keyboard', async (context) => {
  const handled: unknown[] = [];
  let isBroken = true;
  const handler = defineHandler({
    ...base,
    ...blocking,
    handle({ payload }) {
      if (isBroken) return poison('card declined');
      handled.push(payload);
      return success();
    },
  });
  const { plugin, runtime, orders } = await start([handler]);
  const page = await browser.open(context, plugin, '/');
  await page.getByText('Nothing needs attention').waitFor();
  for (const id of ['alice-1', 'bob-1', 'bob-2']) await orders.publish(id, { key: id.slice(0, -2) });
  await page.getByText('2 messages need manual intervention. For example: card declined').waitFor();
  await page.getByRole('link', { name: 'charge: blocked' }).press('Enter');

  isBroken = false;
  await confirm(page, 'alice', 'Release');
  await confirm(page, 'bob', 'Skip');
  await page.getByText('No blocked keys').waitFor();
  await expect.poll(() => handled, WAIT).toEqual(['alice-1', 'bob-2']);

  await page.getByRole('button', { name: 'Pause in this worker' }).press('Enter');
  await page.getByRole('button', { name: 'Resume in this worker', disabled: false }).waitFor();
  expect(runtime.health()[0]?.pausedBy).toEqual(['operator']);
  await page.keyboard.press('Enter');
  await page.getByRole('dialog').getByRole('button', { name: 'Resume' }).click();
  await expect.poll(() => runtime.health()[0]?.pausedBy, WAIT).toEqual([]);
});

it('the handler view charts outcomes and latency, and shows the retry policy', async (context) => {
  const world = new World();
  const plugin = dashboard({ port: 0 });
  const handler = defineHandler({
    ...base,
    redelivery: { maxDeliveries: 3, backoff: fixedBackoff(120_000) },
    async handle({ payload }) {
      await new Promise<void>((resolve) => world.clock.setTimer(10 * (payload as number), resolve));
      return payload === 8 ? retry('the payment service answered HTTP 503') : success();
    },
  });
  await world.start({ handlers: [handler], plugins: [plugin] });
  onTestFinished(() => world.end());
  for (const messages of [4, 6, 5, 9, 12, 7, 6, 0, 5, 7, 13, 11]) {
    await callApi(plugin, 'overview');
    for (let n = 1; n <= messages; n++) await world.publish('orders', n);
    await world.clock.advanceBy(5_000);
  }
  const page = await browser.open(context, plugin, '/handlers/charge');

  expect(await page.getByRole('list', { name: 'Outcomes values' }).innerText()).toMatch(
    /Succeeded 2\/s\s+Retried 0.2\/s/,
  );
  expect(await page.getByRole('list', { name: 'Latency values' }).innerText()).toContain('p99 110 ms');
  await page.getByRole('img', { name: 'Latency over time' }).locator('canvas').waitFor();
  await page.getByText('2 min, 2 min').waitFor();
  await page.getByText('Times in UTC').first().waitFor();
  expect(await page.getByRole('table', { name: 'Waiting retries' }).locator('tbody tr').count()).toBe(4);
  await expectAccessible(page);
  await screenshots(page, 'handler');
});

it('the overview fits 30 handlers on two screens with the failing one first and no name cut, hides workflow event handlers, and can be filtered', async (context) => {
  const areas = [
    'orders',
    'payments',
    'shipments',
    'returns',
    'customer-account-events-eu',
    'customer-account-events-us',
  ];
  const handlers = areas.toReversed().flatMap((area) =>
    ['validate', 'audit', 'store', 'notify', 'index'].map((verb, i) =>
      defineHandler({
        name: `${verb}-${area}`,
        source: i < 2 ? area : `valid-${area}`,
        subscription: verb,
        retryTopic: verb === 'notify',
        publishes: i === 0 ? [topic(`valid-${area}`)] : [],
        handle: () => (i === 0 ? poison('unknown currency') : success()),
      }),
    ),
  );
  const { plugin, runtime, orders } = await start(handlers);
  const fulfil = defineWorkflow({
    name: 'fulfil',
    version: 1,
    input: z.number(),
    run: (flow) => flow.step('ship', () => poison(MARKUP)),
  });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [fulfil] });
  await workflows.start(fulfil, { id: 'A-1', input: 1 });
  await orders.publish(1);
  const page = await browser.open(context, plugin, '/');
  await page.getByRole('listitem').filter({ hasText: 'fulfil: 1 failed workflow' }).getByText(MARKUP).waitFor();
  await page.getByRole('link', { name: 'validate-orders: 1 dead letter' }).waitFor();
  await page.locator('.node-workflow').getByText('fulfil workflow').waitFor();

  const nodes = page.locator('.node-handler');
  const edges = (kind: string): Promise<number> => page.locator(`.topology .edge-${kind}`).count();
  expect([await nodes.count(), await edges('retry'), await edges('dead')]).toEqual([30, 0, 1]);
  const boxes = await page.evaluate<Record<'left' | 'right' | 'top' | 'bottom', number>[]>(
    `[...document.querySelectorAll('.node')].map((node) => node.getBoundingClientRect().toJSON())`,
  );
  expect(
    boxes.filter((a) =>
      boxes.some((b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom),
    ),
  ).toEqual([]);
  const rows = page.getByRole('table', { name: 'Handlers' }).locator('tbody tr');
  expect([await rows.count(), await rows.first().innerText()]).toEqual([10, expect.stringMatching(/Failing/)]);
  expect(await page.evaluate<number>('document.documentElement.scrollHeight')).toBeLessThan(2 * 860);
  const cutLabels = `[...document.querySelectorAll('.node > span, .node > strong')]
    .filter((label) => label.scrollWidth > label.clientWidth).map((label) => label.textContent)`;
  expect(await page.evaluate(cutLabels)).toEqual([]);
  await screenshots(page, 'overview-30');
  await page.getByRole('button', { name: 'Show all 30 handlers' }).click();
  await expect.poll(() => rows.count(), WAIT).toBe(30);

  await page.getByLabel('Show 1 workflow event handler').press('Space');
  await expect.poll(() => nodes.count(), WAIT).toBe(31);
  await page.getByRole('searchbox').pressSequentially('ord');
  await page.waitForResponse(/api\/overview/);
  await page.keyboard.type('ers');
  await page.waitForURL(/filter=orders/);
  await expect.poll(() => nodes.count(), WAIT).toBe(5);
  await expectAccessible(page);
  await screenshots(page, 'overview');
});

it('the topology connects a workflow to its trigger and outputs, and leads to its counts by status', async (context) => {
  const { plugin, runtime, orders } = await start([]);
  const fulfil = defineWorkflow({
    name: 'fulfil',
    version: 1,
    input: z.number(),
    triggers: [startOn(topic('orders', { payload: z.number() }), { id: ({ payload }) => `order-${payload}` })],
    publishes: [topic('parcels')],
    async run(flow, n) {
      if (n < 2) await flow.sleep('wait', 3_600_000);
      if (n === 2) await flow.step('ship', () => poison('no courier'));
    },
  });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [fulfil] });
  for (let n = 0; n < 104; n++) await orders.publish(n);
  const count = async (status: 'running' | 'completed') => (await workflows.list({ status, limit: 200 })).length;
  await expect.poll(() => Promise.all([count('running'), count('completed')]), WAIT).toEqual([2, 101]);
  const page = await browser.open(context, plugin, '/');

  await expect
    .poll(async () => (await page.locator('.node > :first-child').allInnerTexts()).sort(), WAIT)
    .toEqual(['fulfil workflow', 'fulfil, from orders', 'orders', 'parcels']);
  expect(await page.locator('.topology .edge-message').count()).toBe(3);
  await page.getByRole('link', { name: 'fulfil workflow 2 running' }).click();
  const counts = page.getByRole('navigation', { name: 'Counts' }).getByRole('link');
  await expect
    .poll(() => counts.allInnerTexts(), WAIT)
    .toEqual(['2 running', '0 blocked', '0 stuck', '1 failed', '100+ completed', '0 cancelled', '0 terminated']);
  await expectAccessible(page);
  await screenshots(page, 'workflow-counts');
  await counts.getByText('1 failed').click();
  await page.getByText('1 workflow on this page').waitFor();
});

it('the overview shows an outbox that no worker relays, with the age of its oldest message', async (context) => {
  const world = new World();
  const store = new MemoryOutboxStore(world.clock);
  const outbox = new SyncOutbox(store, world.clock);
  await store.lead();
  const plugin = dashboard({ port: 0 });
  await world.start({ handlers: [defineHandler(base)], outbox, plugins: [plugin] });
  onTestFinished(() => world.end());
  const tx = store.begin();
  for (const n of [1, 2, 3]) outbox.add(tx, topic('receipts').message(n));
  tx.commit();
  await world.clock.advanceBy(120_000);
  const page = await browser.open(context, plugin, '/');

  await page
    .getByRole('listitem')
    .filter({ hasText: /The outbox is behind.*3 messages are waiting, the oldest for 2 min/ })
    .waitFor();
  expect(await page.getByRole('table', { name: 'Outbox' }).locator('td').allInnerTexts()).toEqual(['3', '2 min', '0']);
  await expectAccessible(page);
  await screenshots(page, 'overview-outbox');

  const summary = await store.summary();
  store.summary = async () => ({ ...summary, waiting: 100_000 });
  await world.clock.advanceBy(60_000);
  await page.reload();
  await page.getByRole('cell', { name: '100,000+', exact: true }).waitFor();
});

it("the namespace stays visible at a phone's width", async (context) => {
  const { plugin } = await start([]);
  const page = await browser.open(context, plugin, '/');
  await page.setViewportSize({ width: 320, height: 700 });

  await page.getByRole('banner').getByText('public/default').waitFor({ state: 'visible' });
  expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(320);
});

it('the handler view shows markup as text, and offers no controls when read-only', async (context) => {
  const handler = defineHandler({
    ...blocking,
    name: MARKUP,
    source: MARKUP,
    subscription: MARKUP,
    publishes: [topic(`${MARKUP}-out`)],
    outage: [{ dependency: MARKUP }],
    handle: () => poison(MARKUP),
  });
  const { plugin, runtime } = await start([handler], true);
  await runtime.publisher(topic(MARKUP)).publish(1, { key: MARKUP });
  const page = await browser.open(context, plugin, '/');
  await page.getByText(`Error: ${MARKUP}`).waitFor();
  await page.getByText(`${MARKUP}-out`).waitFor();
  await page.locator('.node-handler').press('Enter');

  await page.getByRole('heading', { name: MARKUP }).waitFor();
  for (const [name, cells] of [
    ['Blocked keys', 2],
    ['Recent failures', 2],
    ['Consumers', 1],
  ] as const) {
    await expect.poll(() => page.getByRole('table', { name }).getByText(MARKUP).count(), WAIT).toBe(cells);
  }
  expect(await page.locator('main img, main button').count()).toBe(0);
  expect((await callApi(plugin, 'handler/pause', { handler: MARKUP })).status).toBe(403);
  await screenshots(page, 'handler-markup');
});

it("a timestamp's tooltip in the dashboard shows the UTC offset of the browser's time zone", async (context) => {
  const { plugin, orders } = await start([defineHandler({ ...base, handle: () => poison('invalid') })]);
  await orders.publish(1);
  const page = await browser.open(context, plugin, '/handlers/charge', 'America/St_Johns');
  const time = page.getByRole('table', { name: 'Recent failures' }).locator('time');

  const [shown = '', iso = ''] = (await time.getAttribute('title'))?.split('\n') ?? [];
  expect(shown).toMatch(/ UTC-0[23]:30$/);
  expect(Date.parse(shown.replace(' ', 'T').replace(' UTC', ''))).toBe(Math.floor(Date.parse(iso) / 1_000) * 1_000);
});

it('the overview and the handler view show empty, loading and error states', async (context) => {
  const { plugin } = await start([]);
  const page = await browser.open(context, plugin, '/handlers/missing');
  await page.getByText('There is no handler "missing"').waitFor();

  let answer!: () => void;
  const answered = new Promise<void>((resolve) => (answer = resolve));
  await page.route(/api\/overview/, (route) => answered.then(() => route.fallback()), { times: 1 });
  await page.getByRole('main').getByRole('link', { name: 'Overview' }).click();
  await page.getByText('Loading').waitFor();
  answer();
  expect(await page.getByText('Add handlers').innerText()).toContain('pulsework.config.ts');
});

it('the overview shows the backlog on the development broker, and reports a broker outage', async (context) => {
  const local = embedded();
  const server = await serveBroker(local.broker);
  onTestFinished(() => server.close().then(() => local.close()));
  const plugin = dashboard({ port: 0 });
  const handler = defineHandler({
    ...base,
    redelivery: { backoff: fixedBackoff(600_000) },
    handle: ({ payload }) => (payload === 0 ? poison('invalid') : retry('busy')),
  });
  const transport = wire({ serviceUrl: server.serviceUrl });
  const runtime = await Runtime.start({ transport, handlers: [handler], plugins: [plugin], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  for (const n of [0, 1, 2]) await runtime.publisher(topic('orders')).publish(n);
  const page = await browser.open(context, plugin, '/');
  await page.getByText('backlog 2').waitFor();
  await page.getByText('Live', { exact: true }).waitFor();
  await page.getByText('2 retries in worker').waitFor();
  await page.getByRole('link', { name: 'charge: 1 dead letter' }).waitFor();
  await page.getByText('PULSAR_ADMIN_URL').waitFor();

  await server.close();
  await page.getByText('The broker connection is down').waitFor();
  await page.getByRole('banner').getByText('Broker unreachable').waitFor();
  expect(await page.getByText('Live', { exact: true }).count()).toBe(0);
  await expect.poll(() => page.locator('.node-handler small').innerText(), WAIT).toBe('Stalled');
  await screenshots(page, 'overview-broker-down');
});
