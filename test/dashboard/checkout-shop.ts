// A shop whose payment provider can be down or lose its answers, and the repairs that two operators attempt in it.
import type { Page } from 'playwright-core';
import { consoleLogger, defineHandler, fixedBackoff, poison, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineWorkflow, memoryWorkflowStore, type RunningStep, type Workflows } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { showsStatus } from '../support/workflow/dashboard-shop.js';
import { Providers } from '../support/workflow/lost-answers.js';
import { WAIT, startWithDashboard } from './charging-service.js';
import { recordedLog } from './server-kit.js';

export const orders = topic('orders', { payload: z.string() });

export function checkoutApplication() {
  const providers = new Providers();
  providers.silent.clear();
  const redelivery = { maxDeliveries: 1, backoff: fixedBackoff(10) };
  const checkout = defineWorkflow({
    name: 'checkout',
    version: 1,
    input: z.null(),
    async run(flow): Promise<void> {
      const call = (service: string) => (step: RunningStep) => providers.call(service, flow.id, step);
      const compensate = { redelivery, run: (_: unknown, step: RunningStep) => call('refund')(step) };
      flow.query('id', () => flow.id);
      await flow.step('charge', call('charge'), { redelivery, compensate });
      for (;;) {
        const order = await flow.signal('order');
        if (order === 'close') return;
        if (order === 'ship') await flow.step('ship', call('ship'), { redelivery, compensate: 'impossible' });
        else await flow.step('top up', call('top up'), { redelivery, compensate: 'unnecessary' });
      }
    },
  });
  const report = defineWorkflow({ name: 'report', version: 1, input: z.null(), run: async () => 'sent' });
  const charged: string[] = [];
  const charge = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'charge',
    redact: [/tok_\w+/g],
    handle({ payload }) {
      if (payload.startsWith('fail ')) return poison(payload.slice('fail '.length));
      charged.push(payload);
      return success();
    },
  });
  const book = defineHandler({
    name: 'book',
    source: orders,
    subscription: 'book',
    type: 'key-shared',
    ordering: 'key',
    onDeadLetter: 'block-key',
    handle: ({ payload }) => (payload.startsWith('tok_') ? poison(`account locked ${payload}`) : success()),
  });
  const config = { handlers: [charge, book], status: true, logger: consoleLogger({ level: 'silent' }) };
  return { providers, charged, config, definitions: [checkout, report] };
}

export interface CheckoutShop {
  readonly providers: Providers;
  readonly workflows: Workflows;
}

/** One worker with the dashboard. */
export async function openCheckoutShop(store = memoryWorkflowStore()) {
  const { config, definitions, ...application } = checkoutApplication();
  const workflows = { store, definitions, scanIntervalMs: 100 };
  const { logger, lines } = recordedLog();
  const loggedChanges = () => lines.filter((line) => JSON.stringify(line).includes('"dashboard change"'));
  const worker = await startWithDashboard({ ...config, workflows, logger }, embedded());
  return { ...application, ...worker, loggedChanges };
}

export async function expectStatus({ workflows }: CheckoutShop, id: string, status: string): Promise<void> {
  await expect.poll(async () => (await workflows.describe('checkout', id))?.status, WAIT).toBe(status);
}

export async function startStuck(shop: CheckoutShop, ...ids: readonly string[]): Promise<void> {
  shop.providers.down.add('charge');
  for (const id of ids) await shop.workflows.start('checkout', { id, input: null });
  for (const id of ids) await expectStatus(shop, id, 'stuck');
  shop.providers.down.clear();
}

export async function startCharged(shop: CheckoutShop, id: string): Promise<void> {
  await shop.workflows.start('checkout', { id, input: null });
  await expectCharged(shop, id);
}

export async function expectCharged({ workflows }: CheckoutShop, id: string): Promise<void> {
  const waits = async () => (await workflows.describe('checkout', id))?.waits;
  await expect.poll(waits, WAIT).toMatchObject([{ name: 'order' }]);
}

/** The provider charges, but its answer is lost, so the run is stuck at the same step again. */
export async function resumeWithLostAnswer(shop: CheckoutShop, id: string): Promise<void> {
  shop.providers.silent.add('charge');
  await shop.workflows.resume('checkout', id);
  await expect.poll(() => shop.providers.effectsOf(id), WAIT).toEqual(['charge']);
  await expectStatus(shop, id, 'stuck');
  shop.providers.silent.clear();
}

export async function clickButton(page: Page, name: string): Promise<void> {
  await page.getByRole('button', { name, exact: true }).click();
}

export async function confirmDialog(page: Page): Promise<void> {
  await page.locator('dialog [type=submit]').click();
}

/** The server makes the change, but the page gets no reply. The operator then confirms again. */
export async function confirmTwice(page: Page, path: string): Promise<void> {
  const loseReply: Parameters<Page['route']>[1] = (route) => route.fetch().then(() => route.abort());
  await page.route(`**/api/${path}`, loseReply, { times: 1 });
  await confirmDialog(page);
  await page.getByRole('dialog').getByText('did not answer').waitFor();
  await confirmDialog(page);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

type Repair = (shop: CheckoutShop, open: (path: string) => Promise<Page>) => Promise<void>;

export const REPAIRS: Readonly<Record<string, Repair>> = {
  async 'a stale "Mark all matches as failed" skips a run that was charged since'(shop, open) {
    await startStuck(shop, 'charged', 'untouched');
    const page = await open('/workflows?status=stuck');
    await clickButton(page, 'Mark all matches as failed');
    await page.getByRole('dialog', { name: 'Mark 2 steps of 2 workflows as failed?' }).waitFor();

    await resumeWithLostAnswer(shop, 'charged');
    await confirmDialog(page);

    await page.getByText(/Marked the steps of 1 workflow\. Skipped 1: .*"charged" has changed/).waitFor();
    await expectStatus(shop, 'untouched', 'failed');
    await clickButton(page, 'Dismiss');
    await page.getByRole('link', { name: 'charged', exact: true }).click();
    await clickButton(page, 'Try again');
    await confirmDialog(page);
    await expectCharged(shop, 'charged');
    expect(shop.providers.effectsOf('charged')).toEqual(['charge']);
  },

  async 'a stale "Cancel all matches" skips a repaired run, and says that a held run stays stuck'(shop, open) {
    await startStuck(shop, 'repaired', 'held');
    const page = await open('/workflows?status=stuck');
    await clickButton(page, 'Cancel all matches');
    await page.getByRole('dialog', { name: 'Cancel 2 workflows?' }).waitFor();

    await shop.workflows.resume('checkout', 'repaired');
    await expectCharged(shop, 'repaired');
    await confirmDialog(page);

    await page.getByText('Cancellation requested for 1 workflow. 1 waits until you resume or mark').waitFor();
    await shop.workflows.handle('checkout', 'repaired').signal('order', 'close');
    await expectStatus(shop, 'repaired', 'completed');
    await page.getByRole('link', { name: 'held', exact: true }).click();
    await page.getByText('you answer the question below').waitFor();
    await clickButton(page, 'Resume');
    await page.getByRole('dialog').getByText('it then undoes that step').waitFor();
    await confirmDialog(page);
    await showsStatus(page, 'cancelled');
    expect(shop.providers.effectsOf('held')).toEqual(['charge', 'refund']);
  },

  async 'a signal is delivered once after a lost reply'(shop, open) {
    await startCharged(shop, 'A');
    const page = await open('/workflows/checkout/A');
    await clickButton(page, 'Signal');
    await page.getByLabel('Signal name').fill('order');

    await confirmTwice(page, 'workflows/signal');

    await shop.workflows.handle('checkout', 'A').signal('order', 'close');
    await showsStatus(page, 'completed');
    expect(shop.providers.effectsOf('A')).toEqual(['charge', 'top up']);
  },

  async 'a trigger starts one run after a lost reply'({ workflows }, open) {
    await workflows.schedules.set('report', 'yearly', { cron: '0 0 29 2 *', input: null });
    const page = await open('/schedules');
    await clickButton(page, 'Trigger');

    await confirmTwice(page, 'schedules/trigger');

    // The schedule applies its commands in order.
    const last = await workflows.schedules.trigger('report', 'yearly');
    await expect.poll(() => workflows.describe('report', last), WAIT).toBeDefined();
    await expect.poll(() => workflows.list({ name: 'report' }), WAIT).toHaveLength(2);
  },
};
