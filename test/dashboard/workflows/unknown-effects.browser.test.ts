// The buttons with which an operator answers a saga's question.
import { Runtime, consoleLogger } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { confirmAction, showsStatus } from '../../support/workflow/dashboard-shop.js';
import { lostAnswers } from '../../support/workflow/lost-answers.js';
import { WAIT } from '../charging-service.js';

const browser = useBrowser();

/** @param courier `down` means that the shipments have had no effect. It works again when this returns. */
async function withStuckOrders(courier: 'down' | 'silent', ...ids: readonly string[]) {
  const { providers, order, part } = lostAnswers();
  const board = dashboard({ port: 0 });
  const logger = consoleLogger({ level: 'silent' });
  const runtime = closedAfterTest(
    await Runtime.start({ transport: embedded(), handlers: [], plugins: [board], logger }),
  );
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [order, part] });
  providers[courier].add('ship');
  for (const id of ids) await workflows.start(order, { id, input: null });
  await expect.poll(() => workflows.list({ name: 'order', status: 'stuck' }), WAIT).toHaveLength(ids.length);
  providers.down.clear();
  providers.silent.clear();
  return { board, providers, workflows };
}

it('a waiting rollback shows the key of its step, and keeping the order goes forward with that key', async (context) => {
  const { board, providers } = await withStuckOrders('silent', 'plain');
  const page = await browser.open(context, board, '/workflows/order/plain');

  await page.getByRole('cell', { name: providers.keysOf('ship', 'plain')[0]! }).waitFor();
  await expectAccessible(page);
  await screenshots(page, 'unknown-effect');
  expect(await page.getByRole('button', { name: 'Resume' }).count()).toBe(0);
  await confirmAction(page, 'It had, so keep the order');

  await showsStatus(page, 'completed');
  expect(providers.effectsOf('plain')).toEqual(['charge', 'ship']);
});

it('a pause closes an open Retry dialog, and no retry ends that pause', async (context) => {
  const { board, providers, workflows } = await withStuckOrders('down', 'plain');
  const page = await browser.open(context, board, '/workflows/order/plain');
  await page.getByRole('button', { name: 'It had, so keep the order' }).click();
  await page.getByRole('dialog').getByText('Nothing is undone').waitFor();

  await workflows.pause('order', 'plain');

  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await expect(workflows.retry('order', 'plain')).rejects.toThrow('is paused, and a retry does not end a pause');
  expect(providers.effectsOf('plain')).toEqual(['charge']);
});

it('"It had no effect" lets a held order refund, and the timeline says so', async (context) => {
  const { board, providers } = await withStuckOrders('down', 'held');
  const page = await browser.open(context, board, '/workflows/order/held');

  await confirmAction(page, 'It had no effect');

  await showsStatus(page, 'failed');
  await page.getByRole('option', { name: /ship marked as failed/ }).waitFor();
  expect(providers.effectsOf('held')).toEqual(['charge', 'refund']);
});

it('Mark all steps as done settles every completed child', async (context) => {
  const { board, providers } = await withStuckOrders('down', 'parent');
  const page = await browser.open(context, board, '/workflows/order/parent');

  await page.getByRole('button', { name: 'Mark all steps as done' }).click();
  const dialog = page.getByRole('dialog', { name: 'Mark 3 steps of 1 workflow as done?' });
  await dialog.getByRole('button', { name: 'Mark as done' }).click();

  await showsStatus(page, 'failed');
  expect(providers.effectsOf('parent')).toEqual(['charge', 'pack', 'pack', 'pack', 'refund']);
});

it('the list marks the selected runs, and then all stuck matches', async (context) => {
  const { board, providers } = await withStuckOrders('down', 'plain-1', 'plain-2', 'held');
  const page = await browser.open(context, board, '/workflows?status=stuck');
  const dialog = page.getByRole('dialog');
  const markAsFailed = async (button: string, ...ids: readonly string[]): Promise<void> => {
    await page.getByRole('button', { name: button }).click();
    await dialog.getByRole('cell', { name: ids[0]!, exact: true }).waitFor();
    await expectAccessible(page);
    await screenshots(page, 'mark-failed-all');
    await dialog.getByRole('button', { name: 'Mark as failed' }).click();
    for (const id of ids) await expect.poll(() => providers.effectsOf(id), WAIT).toEqual(['charge', 'refund']);
  };

  await page.getByRole('row', { name: 'plain-1' }).getByRole('checkbox').check();
  await markAsFailed('Mark 1 selected as failed', 'plain-1');
  expect(providers.effectsOf('plain-2')).toEqual(['charge']);

  await markAsFailed('Mark all matches as failed', 'plain-2', 'held');
});
