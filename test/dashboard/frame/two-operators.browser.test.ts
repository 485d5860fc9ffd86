// A dialog acts only on what its operator saw, acts once, and offers only what can work.
import { consoleLogger, fixedBackoff, poison } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, type TestContext } from 'vitest';
import { hasIrreversibleWork } from '../../../src/core/formats/workflow-journal.js';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { showsStatus } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { lostAnswers } from '../../support/workflow/lost-answers.js';
import { WAIT, startWithDashboard } from '../charging-service.js';
import {
  REPAIRS,
  clickButton,
  confirmDialog,
  expectStatus,
  openCheckoutShop,
  orders,
  resumeWithLostAnswer,
  startCharged,
  startStuck,
} from '../checkout-shop.js';

const browser = useBrowser();

it.for(Object.entries(REPAIRS))('%s', async ([, repair], context) => {
  const shop = await openCheckoutShop();
  await repair(shop, (path) => browser.open(context, shop.board, path));
});

it('a stale "It had no effect" is refused after a resume, and says so', async (context) => {
  const shop = await openCheckoutShop();
  await startStuck(shop, 'A');
  const page = await browser.open(context, shop.board, '/workflows/checkout/A');
  await clickButton(page, 'It had no effect');
  await page.getByRole('dialog').waitFor();
  await page.route(/workflows\/show/, (route) => route.abort());
  await page.getByText('Showing data from').first().waitFor();

  await resumeWithLostAnswer(shop, 'A');
  await confirmDialog(page);

  await page.getByText('has changed since it was shown').waitFor();
  await expectStatus(shop, 'A', 'stuck');
});

it('a stuck run has its answers and their consequences, and no page has a command', async (context) => {
  const shop = await openCheckoutShop();
  await startStuck(shop, 'A');

  for (const path of ['/', '/workflows', '/workflows/checkout/A']) {
    const page = await browser.open(context, shop.board, path);
    await page.getByText('connection refused').first().waitFor({ state: 'attached' });
    expect(await page.content(), path).not.toContain('pulsework workflows');
    if (path !== '/workflows/checkout/A') continue;
    await page.getByText('The step then fails, and the saga undoes the earlier steps.').waitFor();
    await expectAccessible(page);
    await screenshots(page, 'held-step');
  }
});

async function serve(context: TestContext, path: string, ...definitions: readonly ReturnType<typeof define>[]) {
  const { board, workflows } = await startWithDashboard({
    workflows: { store: memoryWorkflowStore(), definitions, scanIntervalMs: 100 },
    logger: consoleLogger({ level: 'silent' }),
  });
  return { workflows, open: () => browser.open(context, board, path) };
}

it('a stuck run offers to keep the order only if a retry is accepted', async (context) => {
  const job = define('job', async (flow) => {
    await flow.step('charge', () => 'paid', { compensate: () => undefined });
    const redelivery = { maxDeliveries: 1, backoff: fixedBackoff(10) };
    try {
      await flow.step('ship', () => Promise.reject(new Error('connection reset')), { redelivery });
    } finally {
      await flow.step('unlock', () => 'unlocked');
    }
  });
  const { workflows, open } = await serve(context, '/workflows/job/A', job);
  await workflows.start(job, { id: 'A', input: null });
  const page = await open();

  await page.getByRole('button', { name: 'It had no effect' }).waitFor();

  await expect(workflows.retry('job', 'A')).rejects.toThrow('"unlock" has finished');
  await expect(workflows.retry('job', 'A', { keepFinished: true })).rejects.toThrow('"unlock" has finished');
  expect(await page.getByRole('button', { name: 'keep the order' }).count()).toBe(0);
});

it('a refused retry names the controls of its dialog, which has only those that can work', async (context) => {
  const job = define('job', async (flow) => {
    await flow.step('lock', () => 'locked');
    try {
      await flow.step('work', () => poison('broken'));
    } finally {
      await flow.step('unlock', () => 'unlocked');
    }
  });
  const { workflows, open } = await serve(context, '/workflows/job/A', job);
  await workflows.start(job, { id: 'A', input: null });
  const page = await open();
  const dialog = page.getByRole('dialog');

  await clickButton(page, 'Retry');

  await dialog.getByText('set "First step to run again" to the earliest step that this work has undone').waitFor();
  expect(await dialog.getByLabel('Keep the finished work').count()).toBe(0);
  await dialog.getByLabel('First step to run again').fill('lock ');
  await dialog.getByText('is never undone').waitFor();
  await confirmDialog(page);
  await expect.poll(() => workflows.describe('job', 'A'), WAIT).toMatchObject({ retries: 1 });
});

it('"Resume all matches" leaves out the runs that wait for an answer', async (context) => {
  const { order, part } = lostAnswers();
  const { board, workflows } = await startWithDashboard({
    workflows: { store: memoryWorkflowStore(), definitions: [order, part] },
    logger: consoleLogger({ level: 'silent' }),
  });
  for (const id of ['plain', 'held']) await workflows.start(order, { id, input: null });
  await expect.poll(() => workflows.list({ name: 'order', status: 'stuck' }), WAIT).toHaveLength(2);
  const page = await browser.open(context, board, '/workflows?status=stuck');

  await clickButton(page, 'Resume all matches');

  const dialog = page.getByRole('dialog', { name: 'Resume 1 workflow?' });
  await dialog.getByText('Left out because they wait for an answer: plain.').waitFor();
});

it('a bulk cancellation leaves out a shipped order, and the counts follow it', async (context) => {
  const shop = await openCheckoutShop();
  for (const id of ['shipped', 'open']) await startCharged(shop, id);
  await shop.workflows.handle('checkout', 'shipped').signal('order', 'ship');
  const journal = async () => (await shop.workflows.history('checkout', 'shipped')).journal;
  await expect.poll(async () => hasIrreversibleWork(await journal()), WAIT).toBe(true);
  const page = await browser.open(context, shop.board, '/workflows');
  await clickButton(page, 'Cancel all matches');
  await page.getByText('Left out because they have passed their point of no return: shipped.').waitFor();
  await confirmDialog(page);
  await page.getByRole('link', { name: '1 cancelled' }).waitFor();
});

it('the counts are read as often as the list', async (context) => {
  const shop = await openCheckoutShop();
  await startCharged(shop, 'A');
  const page = await browser.open(context, shop.board, '/workflows');
  await page.getByRole('link', { name: '1 running' }).waitFor();
  let listReads = 0;
  page.on('request', (request) => void (listReads += Number(request.url().endsWith('/api/workflows'))));

  await shop.workflows.handle('checkout', 'A').cancel();
  await expectStatus(shop, 'A', 'cancelled');
  listReads = 0;

  await page.getByRole('link', { name: '1 cancelled' }).waitFor();
  expect(listReads).toBeLessThan(4);
});

it('a completed run is forked only from a step, and a deleted run has no buttons', async (context) => {
  const job = define('job', (flow) => flow.step('pack', () => 'packed'));
  const { workflows, open } = await serve(context, '/workflows/job/A', job);
  const handle = await workflows.start(job, { id: 'A', input: null });
  const page = await open();
  await showsStatus(page, 'completed');
  await clickButton(page, 'Fork');
  await page.getByLabel('New id').fill('B');
  await confirmDialog(page);
  expect(await page.locator('dialog [name=from]:invalid').count()).toBe(1);

  await handle.delete();

  await page.getByText('Not found', { exact: true }).waitFor();
  expect(await page.getByRole('button', { name: /Fork|Delete/ }).count()).toBe(0);
  expect(await workflows.describe('job', 'B')).toBeUndefined();
});

it("a message's page masks the error of a blocked key, and Find finds a key that was pasted with a space", async (context) => {
  const shop = await openCheckoutShop();
  const page = await browser.open(context, shop.board, '/messages');
  await clickButton(page, 'Publish a message');
  await page.getByRole('dialog').getByLabel('Key').fill('ann ');
  await page.getByRole('dialog').getByLabel('Payload').fill('"tok_live_BOOK"');
  await confirmDialog(page);
  await expect.poll(() => shop.runtime.subscription('book', 'orders').blockedKeys(), WAIT).toHaveLength(1);

  const found = await browser.open(context, shop.board, '/messages?term=ann');
  await found.locator('tbody a').first().click();

  await found.getByText('it blocks its key: account locked [redacted]').waitFor();
  expect(await found.content()).not.toContain('tok_live');
});

it('a replay to a handler that records no work warns that a payment runs again', async (context) => {
  const shop = await openCheckoutShop();
  const page = await browser.open(context, shop.board, '/messages');
  const dialog = page.getByRole('dialog');
  await clickButton(page, 'Replay');
  await dialog.getByLabel('Handler').selectOption('charge');

  await dialog.getByLabel('Only count the messages').uncheck();

  await dialog.getByText('Finished work runs again, including any payment').waitFor();
  expect(await dialog.textContent()).not.toContain('admin API');
});

it('the overview names the most common error, and not the latest', async (context) => {
  const shop = await openCheckoutShop();
  const reasons = [
    ...Array.from({ length: 20 }, (_, n) => `gateway 503 for order ${n}`),
    ...Array<string>(11).fill('negative amount'),
  ];
  for (const reason of reasons) await shop.runtime.publisher(orders).publish(`fail ${reason}`, { key: 'k' });
  const page = await browser.open(context, shop.board, '/');

  await page.getByText('31 of 31 runs failed in the last minute. Most common error: gateway 503').waitFor();
  await page.getByText(/redriven or purged since\): gateway 503/).waitFor();
});

it('the list shows a whole "paused" badge on a small phone, and says when a selected row has left', async (context) => {
  const shop = await openCheckoutShop();
  const id = 'an-order-whose-id-is-long';
  await startCharged(shop, id);
  await shop.workflows.pause('checkout', id);
  const page = await browser.open(context, shop.board, '/workflows?status=running');
  await page.setViewportSize({ width: 320, height: 640 });
  await page.getByLabel('Select this page').check();

  const badge = (await page.locator('.badge', { hasText: 'paused' }).boundingBox())!;
  const list = (await page.locator('.table-scroll').boundingBox())!;
  expect(badge.x + badge.width).toBeLessThanOrEqual(list.x + list.width);

  await shop.workflows.handle('checkout', id).terminate();
  await page.getByText('1 selected workflow has left this page').waitFor();
});
