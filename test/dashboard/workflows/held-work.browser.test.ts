// The dashboard shows a stuck child in its parent, and warns before a held payment is cancelled.
import { expect, it, type TestContext } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { heldOrders } from '../../support/workflow/held-orders.js';
import { WAIT, startWithDashboard } from '../charging-service.js';

const browser = useBrowser();

async function openOrders(context: TestContext, ids: readonly string[], stuckCount: number, path: string) {
  const { bank, config, order } = heldOrders();
  const { board, workflows } = await startWithDashboard(config);
  for (const id of ids) await workflows.start(order, { id, input: null });
  await expect.poll(() => workflows.list({ status: 'stuck' }), WAIT).toHaveLength(stuckCount);
  return { keys: [...bank.chargedKeys], page: await browser.open(context, board, path) };
}

it("a parent's page shows its stuck child, and its cancel dialog names the child's payment", async (context) => {
  const { keys, page } = await openOrders(context, ['parent'], 1, '/workflows/order/parent');

  await expect
    .poll(() => page.locator('.workflow-child').first().innerText(), WAIT)
    .toMatch(/held-21-of-parent\s+stuck/);
  await page.getByLabel('Rows', { exact: true }).selectOption('Problems');
  await expect
    .poll(() => page.locator('.timeline-state').allInnerTexts(), WAIT)
    .toEqual([expect.stringContaining('stuck')]);
  await expectAccessible(page);
  await screenshots(page, 'stuck-child');

  await page.getByRole('button', { name: 'Cancel', exact: true }).click();
  await page.getByRole('dialog').getByText('1 failing step may have moved money').waitFor();
  expect(await page.getByRole('dialog').innerText()).toContain(`take-payment: ${keys[0]}`);
  await expectAccessible(page);
  await screenshots(page, 'cancel-held');
});

it('the bulk dialogs warn of the held payments that are not rerun, and a phone shows the errors', async (context) => {
  const { page } = await openOrders(context, ['held-1', 'held-2', 'rerun-1', 'waiting-1'], 3, '/workflows');
  const dialog = page.getByRole('dialog');

  await page.getByRole('button', { name: 'Cancel all matches' }).click();
  await dialog.getByText('2 failing steps may have moved money').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'cancel-all-held');
  await page.keyboard.press('Escape');
  for (const id of ['held-1', 'rerun-1']) await page.getByRole('row', { name: id }).getByRole('checkbox').check();
  await page.getByRole('button', { name: 'Cancel 2 selected' }).click();
  await dialog.getByText('1 failing step may have moved money').waitFor();
  await page.keyboard.press('Escape');

  await screenshots(page, 'stuck-list');
  await page.setViewportSize({ width: 390, height: 800 });
  const detail = page.getByRole('row', { name: 'held-1' }).locator('.phone-detail');
  const { x = NaN, width = NaN, height = 0 } = (await detail.boundingBox()) ?? {};
  expect(await detail.getAttribute('data-text')).toContain('the gateway timed out');
  expect(x + width).toBeLessThan(390);
  expect(height).toBeGreaterThan(0);
});

it('the overview gives one number for the stuck workflows', async (context) => {
  const ids = Array.from({ length: 30 }, (_, n) => `held-${n}`);
  const { page } = await openOrders(context, ids, 30, '/');

  await page.getByRole('link', { name: 'order: 30 stuck workflows' }).first().waitFor();
  expect(await page.getByRole('main').innerText()).not.toContain('at least');
  await screenshots(page, 'stuck-overview');
});
