// The buttons that resume many workflows, and that mark a refund as done.
import { Runtime, consoleLogger } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { confirmAction, showsStatus } from '../../support/workflow/dashboard-shop.js';
import { stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { WAIT } from '../charging-service.js';

const browser = useBrowser();

/** Every service works again when this returns. */
async function withStuckOrders(ids: readonly string[], readOnly = false) {
  const { ledger, order } = stuckRefunds();
  const board = dashboard({ port: 0, readOnly });
  const logger = consoleLogger({ level: 'silent' });
  const runtime = closedAfterTest(
    await Runtime.start({ transport: embedded(), handlers: [], plugins: [board], logger }),
  );
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [order] });
  for (const id of ids) await workflows.start(order, { id, input: null });
  await expect.poll(() => workflows.list({ status: 'stuck' }), WAIT).toHaveLength(ids.length);
  ledger.down.clear();
  return { board, ledger, workflows };
}

it('Resume continues the selected or matching runs, and leaves a paused one alone', async (context) => {
  const { board, ledger, workflows } = await withStuckOrders(['plain-1', 'plain-2', 'plain-3']);
  await workflows.pause('order', 'plain-3');
  const page = await browser.open(context, board, '/workflows');
  const dialog = page.getByRole('dialog');
  const resumeOne = async (button: string, id: string): Promise<void> => {
    await page.getByRole('button', { name: button }).click();
    await dialog.getByText('Left out because they are paused: plain-3.').waitFor();
    await expectAccessible(page);
    await screenshots(page, 'resume-all');
    await dialog.getByRole('button', { name: 'Resume 1 workflow' }).click();
    await dialog.waitFor({ state: 'detached' });
    await expect.poll(() => ledger.of(id), WAIT).toEqual(['reserve', 'charge', 'refund', 'release']);
  };

  for (const id of ['plain-1', 'plain-3']) await page.getByRole('row', { name: id }).getByRole('checkbox').check();
  await resumeOne('Resume 2 selected', 'plain-1');
  await resumeOne('Resume all matches', 'plain-2');

  const workflowsOfRepeat = ['plain-1', 'plain-3'].map((id) => ({ name: 'order', id }));
  expect((await callApi(board, 'workflows/resume-all', { workflows: workflowsOfRepeat })).body).toMatchObject({
    completed: 0,
  });
  expect(ledger.of('plain-3')).toEqual(['reserve', 'charge']);
});

it('"I have undone it" skips the refund, and the timeline says so', async (context) => {
  const { board, ledger } = await withStuckOrders(['plain']);
  const page = await browser.open(context, board, '/workflows/order/plain');
  await page.getByRole('button', { name: 'I have undone it' }).click();
  await page.getByRole('dialog').getByText('Mark the compensation of "charge" as done?').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'mark-done');
  await page.keyboard.press('Escape');

  await confirmAction(page, 'I have undone it');

  await showsStatus(page, 'failed');
  await page.getByRole('option', { name: /compensation of charge done by hand/ }).waitFor();
  expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'release']);
  expect(await callApi(board, 'workflows/mark-done', { name: 'order', id: 'plain', step: 'charge' })).toMatchObject({
    status: 409,
  });
});

it('a held step cannot be marked as done, and a second cancellation has a warning', async (context) => {
  const { board, workflows } = await withStuckOrders(['held']);
  const loan = await workflows.start('order', { id: 'loan', input: null });
  await expect.poll(() => loan.describe(), WAIT).toMatchObject({ waits: [{ name: 'due' }] });
  await loan.cancel();
  await expect.poll(() => loan.describe(), WAIT).toMatchObject({ waits: [{ name: 'returned' }] });

  const heldPage = await browser.open(context, board, '/workflows/order/held');
  await heldPage.getByRole('button', { name: 'Resume' }).waitFor();
  expect(await heldPage.getByRole('button', { name: 'I have undone it' }).count()).toBe(0);

  const loanPage = await browser.open(context, board, '/workflows/order/loan');
  await loanPage.getByRole('button', { name: 'Cancel', exact: true }).click();
  await loanPage.getByRole('dialog').getByText('Another cancellation does not disturb the cleanup').waitFor();
});

it('a read-only dashboard hides both buttons, and refuses their requests', async (context) => {
  const { board, workflows } = await withStuckOrders(['plain'], true);
  const key = { name: 'order', id: 'plain' };
  const page = await browser.open(context, board, '/workflows');

  await page.getByRole('link', { name: 'plain', exact: true }).waitFor();
  expect(await page.getByRole('button', { name: 'Resume' }).count()).toBe(0);
  await page.getByRole('link', { name: 'plain', exact: true }).click();
  await showsStatus(page, 'stuck');
  expect(await page.getByRole('button', { name: 'I have undone it' }).count()).toBe(0);

  expect(await callApi(board, 'workflows/resume-all', { workflows: [key] })).toMatchObject({ status: 403 });
  expect(await callApi(board, 'workflows/mark-done', { ...key, step: 'charge' })).toMatchObject({ status: 403 });
  expect(await workflows.describe('order', 'plain')).toMatchObject({ status: 'stuck' });
});
