// The workflow list shows what holds a workflow up, and a bulk dialog tells the truth before and after its change.
import type { Page } from 'playwright-core';
import { days, poison, retry } from 'pulsework';
import { expect, test, type TestContext } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { confirmAction, openShop, type Shop } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';

const browser = useBrowser();
/** One request holds 50 workflows. */
const TWO_REQUESTS = 52;
const ONCE = { redelivery: { maxDeliveries: 1 } };

function click(page: Page, name: string): Promise<void> {
  return page.getByRole('button', { name, exact: true }).click();
}

function toastOf(page: Page): Promise<string | null> {
  return page.locator('.toast span').textContent();
}

function expectBadges(page: Page, id: string, badges: readonly string[]): Promise<void> {
  const row = page.getByRole('row').filter({ has: page.getByRole('link', { name: id, exact: true }) });
  return expect.poll(() => row.locator('.badge').allTextContents()).toEqual(badges);
}

async function startMany({ workflows }: Shop, name: string, count: number, status: 'running' | 'stuck' | 'failed') {
  for (let n = 0; n < count; n++) await workflows.start(name, { id: `w-${n}`, input: 'go' });
  await expect.poll(() => workflows.list({ name, status })).toHaveLength(count);
}

/** The worker reads all paused types at once, with its next scan. A parcel that does not complete shows that it has. */
async function pauseTypeAndWait({ workflows }: Shop, name: string): Promise<void> {
  for (const type of [name, 'parcel']) await workflows.pauseType(type);
  let count = 0;
  const isProbeParked = async (): Promise<boolean> => {
    await workflows.start('parcel', { id: `probe-${count++}`, input: 'tea' });
    return (await workflows.list({ name: 'parcel', status: 'running' })).some(({ error }) => error !== undefined);
  };
  await expect.poll(isProbeParked, { interval: 200 }).toBe(true);
}

/** Each purchase charges, fails to ship and refunds. If the answer is `lost`, its rollback waits instead. */
async function openPurchases(context: TestContext, count: number, answer: 'refused' | 'lost') {
  const shop = new PayingShop();
  const shipments: string[] = [];
  const purchase = define('purchase', async (flow) => {
    await shop.pay(flow, 'charge');
    const ship = (): unknown => {
      shipments.push(flow.id);
      return answer === 'refused' ? poison('no courier') : Promise.reject(new Error('no answer'));
    };
    await flow.step('ship', ship, ONCE);
  });
  const opened = await openShop(context, { definitions: [purchase] });
  await startMany(opened, 'purchase', count, answer === 'refused' ? 'failed' : 'stuck');
  return { ...opened, ledger: shop.ledger, shipments, page: await browser.open(context, opened.board, '/workflows') };
}

test('a bulk retry leaves out a paused workflow, also one that is paused while the dialog is open', async (context) => {
  const { page, workflows, shipments } = await openPurchases(context, 3, 'lost');
  await workflows.pause('purchase', 'w-0');
  await expectBadges(page, 'w-0', ['stuck', 'paused']);

  await click(page, 'Retry all matches');
  await page.getByText('Left out because they are paused: w-0.').waitFor();
  await workflows.pause('purchase', 'w-1');
  await click(page, 'Retry 2 workflows');

  expect(await toastOf(page)).toMatch(
    /^Retry requested for 1 workflow\. Skipped 1: .*"w-1" has changed since it was shown/,
  );
  await expect.poll(() => shipments.slice(3)).toEqual(['w-2']);
});

test('a retry of a whole page revives stopped workflows only if the search asks for their status', async (context) => {
  const shop = await openShop(context);
  const { workflows, reaches } = shop;
  await startMany(shop, 'approval', 2, 'running');
  await workflows.cancel('approval', 'w-0');
  await workflows.terminate('approval', 'w-1');
  await reaches('approval', 'w-0', 'cancelled');
  await reaches('approval', 'w-1', 'terminated');
  const page = await browser.open(context, shop.board, '/workflows');

  await page.getByLabel('Select this page').check();
  await click(page, 'Retry 2 selected');
  await page.getByRole('heading', { name: 'No workflows to retry' }).waitFor();
  await page.getByText('Left out because somebody stopped them').waitFor();
  await click(page, 'Close');

  await page.getByRole('link', { name: '1 cancelled' }).click();
  await page.getByText('1 workflow on this page').waitFor();
  await page.getByLabel('Select this page').check();
  await confirmAction(page, 'Retry 1 selected');
  await reaches('approval', 'w-0', 'running');
});

test('a bulk cancellation says that it waits for a stuck rollback, but not for a held step', async (context) => {
  const held = define('held', (flow) => flow.step('ship', () => retry(), { ...ONCE, onExhausted: 'hold' }));
  const shop = await openShop(context, { definitions: [held] });
  shop.faults.refunds = true;
  for (const name of ['order', 'held']) await startMany(shop, name, 1, 'stuck');
  const page = await browser.open(context, shop.board, '/workflows');

  await confirmAction(page, 'Cancel all matches');

  expect(await toastOf(page)).toBe(
    'Cancellation requested for 2 workflows. 1 waits until you resume or mark the stuck step.',
  );
  await shop.reaches('held', 'w-0', 'cancelled');
});

test('a bulk retry opens at its main warning, and does not charge again after a lost reply', async (context) => {
  const { page, workflows, ledger } = await openPurchases(context, TWO_REQUESTS, 'refused');
  const haveFailedAgain = (count: number) =>
    expect
      .poll(async () => (await workflows.list({ status: 'failed' })).filter(({ run }) => run > 1))
      .toHaveLength(count);
  await page.setViewportSize({ width: 1280, height: 800 });
  await page.route(/retry-all/, (route) => route.fetch().then(() => route.abort()), { times: 1 });

  await click(page, 'Retry all matches');
  const warning = await page.getByText('Compensated work of 52 ended workflows runs again').boundingBox();
  expect(warning?.y).toBeGreaterThan(0);
  expect(warning?.y).toBeLessThan(400);
  await click(page, 'Retry 52 workflows');
  await page.getByText('did not answer').waitFor();
  await haveFailedAgain(50);
  await click(page, 'Retry 52 workflows');

  expect(await toastOf(page)).toBe('Retry requested for 52 workflows.');
  await haveFailedAgain(TWO_REQUESTS);
  expect(ledger.filter((entry) => entry.startsWith('charge'))).toHaveLength(2 * TWO_REQUESTS);
});

test('a bulk retry shows identical refusals and warnings once, and takes the step that answers them', async (context) => {
  const shop = new PayingShop();
  const purchase = define('purchase', async (flow) => {
    await shop.pay(flow, 'charge');
    await shop.work(flow, 'pack');
    await flow.step('ship', () => shop.isFixed || poison('no courier'));
  });
  const opened = await openShop(context, { definitions: [purchase] });
  await startMany(opened, 'purchase', 7, 'failed');
  shop.isFixed = true;
  const page = await browser.open(context, opened.board, '/workflows');
  const notices = page.getByRole('dialog').locator('.notice', { hasText: 'step "pack"' });

  await click(page, 'Retry all matches');
  await expect.poll(() => notices.allTextContents()).toEqual([expect.stringMatching(/and 2 more: .*has finished/)]);
  await expectAccessible(page);
  await screenshots(page, 'workflows-bulk-refusals');
  await page.getByLabel('First step to run again').fill('charge');
  await click(page, 'Preview this choice');
  await expect.poll(() => notices.allTextContents()).toEqual([expect.stringMatching(/and 2 more: .*may run again/)]);
  await page.getByLabel('First step to run again').fill('pack');
  await page.getByRole('button', { name: 'Retry 7 workflows', disabled: true }).waitFor();
  await page.getByLabel('First step to run again').fill('charge');
  await click(page, 'Retry 7 workflows');

  await expect.poll(() => opened.workflows.list({ status: 'completed' })).toHaveLength(7);
  expect(shop.ledger.filter((entry) => entry.startsWith('pack'))).toHaveLength(14);
});

test('a bulk cancellation counts blocked workflows, and says that they wait', async (context) => {
  const { board, store } = await openShop(context);
  for (const n of [1, 2]) {
    const record = storedRecord('approval', n, { status: 'blocked', endedMs: undefined, input: 'go' });
    const journal = [{ kind: 'command', at: 0, atMs: record.createdMs, command: 'step', name: 'removed' }] as const;
    await store.restore({ record, journal });
  }
  const page = await browser.open(context, board, '/workflows?status=blocked');

  await page.getByLabel('Select this page').check();
  await confirmAction(page, 'Cancel 2 selected');

  expect(await toastOf(page)).toBe('Cancellation requested for 2 workflows. 2 wait until you deploy corrected code.');
  await expectBadges(page, 'w-1', ['blocked', 'cancellation pending']);
});

test('the list and the bulk dialogs show that a request waits for a paused type', async (context) => {
  const shop = await openShop(context);
  shop.faults.refunds = true;
  await startMany(shop, 'order', 2, 'stuck');
  await pauseTypeAndWait(shop, 'order');
  const page = await browser.open(context, shop.board, '/workflows');
  await expectBadges(page, 'w-0', ['stuck', 'type paused']);

  await click(page, 'Resume all matches');
  await page.getByText('The request waits until the pause of the type ends').waitFor();
  await screenshots(page, 'workflows-type-paused');
  await click(page, 'Resume 2 workflows');

  expect(await toastOf(page)).toBe('Resume requested for 2 workflows. 2 wait until the pause of the type ends.');
  await expectBadges(page, 'w-0', ['running', 'type paused', 'resume pending']);
});

test('a repeated bulk action says that the workflows have the request already', async (context) => {
  const shop = await openShop(context);
  await startMany(shop, 'approval', 1, 'running');
  await shop.workflows.pause('approval', 'w-0');
  await expect.poll(async () => (await shop.workflows.describe('approval', 'w-0'))?.error).toBeDefined();
  const page = await browser.open(context, shop.board, '/workflows');

  await confirmAction(page, 'Cancel all matches');
  expect(await toastOf(page)).toBe(
    'Cancellation requested for 1 workflow. 1 waits until the pause of the workflow ends.',
  );
  await expectBadges(page, 'w-0', ['running', 'paused', 'cancellation pending']);
  await click(page, 'Cancel all matches');

  await page.getByText('Left out because an earlier request is still waiting: w-0.').waitFor();
  expect(await page.getByText('Only unfinished workflows').count()).toBe(0);
});

test('closing a bulk dialog reports the workflows that were not sent', async (context) => {
  const shop = await openShop(context);
  await startMany(shop, 'approval', TWO_REQUESTS, 'running');
  const page = await browser.open(context, shop.board, '/workflows');
  await page.route(/cancel-all/, async (route) => {
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await route.continue();
  });

  await click(page, 'Cancel all matches');
  await click(page, 'Cancel 52 workflows');

  expect(await toastOf(page)).toBe('Cancellation requested for 50 workflows. Stopped, with 2 workflows not sent.');
  await expect.poll(() => shop.workflows.list({ status: 'running' })).toHaveLength(2);
});

test('closing a bulk dialog after a failed request reports what is unknown', async (context) => {
  const shop = await openShop(context);
  await startMany(shop, 'approval', TWO_REQUESTS, 'running');
  const page = await browser.open(context, shop.board, '/workflows');
  await page.route(/cancel-all/, (route) => route.abort());

  await click(page, 'Cancel all matches');
  await click(page, 'Cancel 52 workflows');
  await page.getByText('did not answer').waitFor();
  await click(page, 'Close');

  expect(await toastOf(page)).toBe(
    'Cancellation requested for 0 workflows. A failed request may have changed 50 more. Stopped, with 2 workflows not sent.',
  );
});

test('Start offers the type of the list, and trims the id as the search does', async (context) => {
  const { board, reaches } = await openShop(context);
  const page = await browser.open(context, board, '/workflows?name=parcel');

  await click(page, 'Start a workflow');
  await page.getByLabel('New id').fill(' P-1 ');
  await page.getByLabel('Input').fill('"tea"');
  await click(page, 'Start');

  await reaches('parcel', 'P-1', 'completed');
});

test('a schedule shows that its type is paused, and offers no Delete if it is in the config', async (context) => {
  const schedules = [{ workflow: 'parcel', id: 'nightly', everyMs: days(10_000), input: 'tea' }];
  const { board, workflows } = await openShop(context, { schedules });
  await workflows.pauseType('parcel');
  const page = await browser.open(context, board, '/schedules');

  await expectBadges(page, 'nightly', ['type paused']);
  expect(await page.getByRole('button', { name: 'Delete' }).count()).toBe(0);
  await click(page, 'Trigger');
  await page.getByRole('dialog').getByText('waits until the type is unpaused').waitFor();
});

test('a small phone shows the status of a workflow and the buttons of a schedule', async (context) => {
  const { board, workflows, reaches } = await openShop(context);
  const id = 'order-2025-03-01-0123456789abcdef';
  await workflows.start('parcel', { id, input: 'tea' });
  await workflows.schedules.set('parcel', id, { everyMs: days(10_000), input: 'tea' });
  await reaches('parcel', id, 'completed');
  const page = await browser.open(context, board, '/workflows');
  await page.setViewportSize({ width: 320, height: 640 });
  const expectInView = async (selector: string): Promise<void> => {
    const box = (await page.locator(selector).boundingBox())!;
    const table = (await page.locator('.table-scroll').boundingBox())!;
    expect(box.x + box.width).toBeLessThanOrEqual(table.x + table.width);
  };

  await expectInView('tbody .badge');
  await page.goto(`${board.url}#/schedules`);
  await expectInView('tbody button.danger');
  await expectAccessible(page);
  await screenshots(page, 'schedules');
});
