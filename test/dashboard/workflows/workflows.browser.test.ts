// The workflow and schedule views in a browser.
import { days, poison, retryAfter } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { createRecordIfAbsent } from '../../../src/workflow/storage/stored-records.js';
import { EMPTY_SCHEDULE_STATE } from '../../../src/workflow/schedules/schedule-state.js';
import { MARKUP, expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { confirmAction, openShop, retryFailedOrder, showsStatus } from '../../support/workflow/dashboard-shop.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { longHistory, storedRecord } from '../../support/workflow/stored-workflows.js';
import { recordKeyOf } from '../../../src/workflow/storage/internal/record-kinds.js';

const browser = useBrowser();
const RARELY = { everyMs: days(10_000) };

test('an operator finds a failed workflow, retries it and sees it complete', async (context) => {
  const shop = await openShop(context);
  expect(await retryFailedOrder(shop, await browser.open(context, shop.board, '/workflows'))).toBe('shipped tea');
});

test('the workflow view shows markup as text, resumes a stuck workflow and retries it from a step', async (context) => {
  const { board, workflows, faults, reaches } = await openShop(context);
  faults.refunds = true;
  await workflows.start('order', { id: MARKUP, input: MARKUP, attributes: { [MARKUP]: MARKUP } });
  await reaches('order', MARKUP, 'stuck');
  const page = await browser.open(context, board, '/workflows');
  const link = (name: string) => page.getByRole('link', { name, exact: true });
  await page.getByText(`no refund ${MARKUP}`).waitFor();
  await link(MARKUP).click();
  await link(`${MARKUP}=${MARKUP}`).click();
  await page.getByText('1 workflow on this page').waitFor();
  await expectAccessible(page);
  await link(MARKUP).click();
  await page.getByRole('option', { name: `step charge ${MARKUP}` }).click();
  await page.getByLabel('Attempts').getByText(`busy ${MARKUP}`).waitFor();
  await expectAccessible(page);
  await page.keyboard.press('ArrowUp');
  await page.locator('dt:text-is("Child") + dd').getByText(`parcel of ${MARKUP}`).click();
  await showsStatus(page, 'completed');
  await link(MARKUP).click();

  Object.assign(faults, { refunds: false, shipping: false });
  await confirmAction(page, 'Resume');
  await showsStatus(page, 'failed');
  await page.getByRole('option', { name: `step charge ${MARKUP}` }).click();
  await confirmAction(page, 'Run again from here');
  await page.getByText(`shipped ${MARKUP}`).waitFor();
});

test('the retry dialog of a child workflow links to its parent', async (context) => {
  const child = defineWorkflow({
    name: 'child',
    version: 1,
    input: z.null(),
    run: () => Promise.reject(new Error('no')),
  });
  const parent = defineWorkflow({
    name: 'parent',
    version: 1,
    input: z.null(),
    run: (flow) => flow.child(child, null, { id: 'c' }),
  });
  const { board, workflows, reaches } = await openShop(context, { definitions: [parent, child] });
  await workflows.start(parent, { id: 'p', input: null });
  await reaches('parent', 'p', 'failed');
  const page = await browser.open(context, board, '/workflows/child/c');
  await page.getByRole('button', { name: 'Retry', exact: true }).click();
  await page.locator('dialog').getByRole('link', { name: 'p', exact: true }).click();
  await page.getByRole('option', { name: /child .*failed/ }).waitFor();
  expect(page.url()).toContain('/workflows/parent/p');
});

test('the workflow view sends a signal by keyboard, keeps the form while polling, cancels and terminates', async (context) => {
  const { board, workflows } = await openShop(context);
  for (const id of ['a', 'Cancel', 'Terminate']) await workflows.start('approval', { id, input: MARKUP });
  const page = await browser.open(context, board, '/workflows/approval/a');
  await page.getByRole('option', { name: `signal ${MARKUP} waiting` }).waitFor();
  await page.getByRole('button', { name: 'Signal' }).press('Enter');
  await page.getByLabel('Signal name').fill(MARKUP);
  await page.getByLabel('Payload').fill('{"by":');
  await page.getByRole('button', { name: 'Send signal' }).press('Enter');
  await page.getByText('not valid JSON').waitFor();
  await page.getByLabel('Payload').press('End');
  await page.waitForResponse(/workflows\/show/);
  await expectAccessible(page);
  await page.keyboard.insertText('"ann"}');
  await page.getByRole('button', { name: 'Send signal' }).press('Enter');
  await showsStatus(page, 'completed');
  expect(await workflows.handle('approval', 'a').result()).toEqual({ by: 'ann' });

  for (const [action, status] of Object.entries({ Cancel: 'cancelled', Terminate: 'terminated' })) {
    await page.goto(`${board.url}#/workflows/approval/${action}`);
    await confirmAction(page, action);
    await showsStatus(page, status);
  }
});

test('the workflow list shows loading, error and empty states, and supports search and paging', async (context) => {
  const inner = memoryWorkflowStore();
  let gate: Promise<void> | undefined;
  let fail!: (error: Error) => void;
  const store = storeWith(inner, { list: async (filter) => (await gate) ?? inner.list(filter) });
  const { board } = await openShop(context, { store });
  gate = new Promise((_, reject) => (fail = reject));
  gate.catch(() => undefined);
  const page = await browser.open(context, board, '/workflows');
  await page.locator('.card').getByText('Loading…').waitFor();
  fail(new Error(`store down ${MARKUP}`));
  await page.getByText(`store down ${MARKUP}`).waitFor();
  gate = undefined;
  await page.getByText('Workflows appear here').waitFor();

  for (let n = 0; n < 53; n++) {
    await inner.restore({ record: storedRecord('order', n, { attributes: { last: `=${n % 10}` } }), journal: [] });
  }
  const ids = () => page.locator('tbody a').allTextContents();
  await page.getByRole('button', { name: 'Next page' }).click();
  await expect.poll(ids).toEqual(['w-2', 'w-1', 'w-0']);
  await page.getByLabel('Attribute').fill('last==7');
  await page.keyboard.press('Enter');
  await expect.poll(ids).toEqual(['w-47', 'w-37', 'w-27', 'w-17', 'w-7']);
  await page.getByPlaceholder('Exact id').fill('w-17');
  await page.keyboard.press('Enter');
  await expect.poll(ids).toEqual(['w-17']);
  await page.getByRole('combobox', { name: 'Workflow' }).selectOption('parcel');
  await page.getByText('No workflows match').waitFor();
});

test('the timeline draws only the visible part of 5,000 steps, and offers no actions in read-only mode', async (context) => {
  const { board, store } = await openShop(context, { readOnly: true });
  await store.restore(longHistory(storedRecord('order', 1, { status: 'failed' }), 5_000));
  const page = await browser.open(context, board, '/workflows/order/w-1');
  const rows = page.getByRole('listbox').getByRole('option');
  await page.getByRole('listbox').press('End');
  await page.getByText('result 4999').waitFor();
  await page.reload();
  await page.getByRole('option', { name: 'page 4999', selected: true }).waitFor();
  expect(await rows.count()).toBeLessThan(50);
  await page.getByLabel('Time scale').selectOption('Zoom to selected row');
  await expect.poll(() => rows.last().locator('.timeline-bar').last().getAttribute('style')).toContain('width: 100%');
  await page.getByLabel('Filter rows').fill('page 123');
  await expect.poll(() => rows.count()).toBe(11);
  expect(await page.getByRole('button', { name: 'Retry' }).count()).toBe(0);
});

test('the schedule view pauses, triggers and resumes a schedule', async (context) => {
  const { board, workflows } = await openShop(context);
  const page = await browser.open(context, board, '/schedules');
  await page.getByText('No schedules').waitFor();
  await workflows.schedules.set('parcel', MARKUP, { ...RARELY, input: MARKUP });
  await page.getByRole('button', { name: 'Pause' }).click();
  await page.getByRole('cell', { name: 'paused' }).waitFor();
  expect(await workflows.schedules.describe('parcel', MARKUP)).toMatchObject({ paused: true });
  await confirmAction(page, 'Trigger');
  await expectAccessible(page);
  await page.getByRole('link', { name: MARKUP, exact: true }).click();
  await page.getByRole('group', { name: 'Input' }).getByText(MARKUP).waitFor();
  await confirmAction(page, 'Resume');
  await showsStatus(page, 'active');
  await page.getByRole('link', { name: 'Show its workflows' }).click();
  await page.getByRole('row', { name: /manual.*completed/ }).waitFor();
});

test('the dialog that pauses a schedule does not reopen by itself when ticks queue up again', async (context) => {
  const { board } = await openShop(context);
  const page = await browser.open(context, board, '/schedules');
  const showQueued = async (queued: number): Promise<void> => {
    const timing = `${queued} queued`;
    await page.route('**/api/schedules', (route) =>
      route.fulfill({ json: [{ workflow: 'parcel', id: 'nightly', paused: false, queued, timing }] }),
    );
    await page.getByText(timing).waitFor();
  };
  await showQueued(1);
  await page.getByRole('button', { name: 'Pause' }).click();
  await page.locator('dialog').waitFor();

  await showQueued(0);
  await showQueued(2);

  expect(await page.locator('dialog').count()).toBe(0);
});

test('markup in heartbeats, updates and schedule errors is shown as text', async (context) => {
  const upload = defineWorkflow({
    name: 'upload',
    version: 1,
    input: z.null(),
    updates: { [MARKUP]: { input: z.string() } },
    async run(flow) {
      flow.onUpdate(MARKUP, () => undefined);
      await flow.step('send', ({ heartbeat }) => {
        heartbeat(`progress ${MARKUP}`);
        return retryAfter(days(1));
      });
    },
  });
  const { board, workflows, store } = await openShop(context, { definitions: [upload] });
  await (await workflows.start(upload, { id: 'a', input: null })).update(MARKUP, `request ${MARKUP}`);
  const page = await browser.open(context, board, '/workflows/upload/a');
  await page.getByRole('option', { name: 'send retrying' }).click();
  await page.getByText(`progress ${MARKUP}`).waitFor();
  await page.getByRole('option', { name: `update ${MARKUP}` }).click();
  await page.getByText(`request ${MARKUP}`).waitFor();

  const state = { ...EMPTY_SCHEDULE_STATE, options: RARELY, paused: true, error: `rejected ${MARKUP}` };
  await createRecordIfAbsent(store, recordKeyOf('schedule', 'upload', 'broken'), state, 0, {
    'pulsework.controller': 'schedule',
  });
  await page.goto(`${board.url}#/schedules`);
  await page.getByRole('row', { name: state.error }).getByRole('link').click();
  await page.getByRole('alert').getByText(state.error).waitFor();
});

test('an operator retries all matches of a search, and cancels selected workflows', async (context) => {
  const { board, workflows, faults, reaches } = await openShop(context);
  for (const id of ['A-1', 'A-2']) await workflows.start('order', { id, input: 'tea' });
  for (const id of ['E-1', 'E-2']) await workflows.start('approval', { id, input: 'go' });
  for (const id of ['A-1', 'A-2']) await reaches('order', id, 'failed');
  faults.shipping = false;
  const page = await browser.open(context, board, '/workflows');

  await page.getByRole('button', { name: 'Retry all matches' }).click();
  await page.getByLabel('Affected workflows').getByText('A-2').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'workflows-retry-all');
  await page.getByRole('button', { name: 'Retry 2 workflows' }).click();
  await page.getByText('Retry requested for 2 workflows').waitFor();
  await page.getByLabel('Select approval/E-1').check();
  await screenshots(page, 'workflows-selected');
  await confirmAction(page, 'Cancel 1 selected');

  for (const id of ['A-1', 'A-2']) await reaches('order', id, 'completed');
  await reaches('approval', 'E-1', 'cancelled');
  await reaches('approval', 'E-2', 'running');
});

test('a selection whose rows have left the page does not turn into all matches', async (context) => {
  const { board, workflows } = await openShop(context);
  const first = await workflows.start('approval', { id: 'E-1', input: 'go' });
  await workflows.start('approval', { id: 'E-2', input: 'go' });
  const page = await browser.open(context, board, '/workflows?status=running');
  await page.getByLabel('Select approval/E-1').check();

  await first.signal('go', 'done');

  await page.getByRole('button', { name: 'Cancel 0 selected', disabled: true }).waitFor();
  await page.getByRole('button', { name: 'Clear selection' }).click();
  await page.getByRole('button', { name: 'Cancel all matches' }).waitFor();
});

test('a retry of a selected parent and child changes only the parent, which runs the child again', async (context) => {
  let isDown = true;
  const base = { version: 1, input: z.string() };
  const child = defineWorkflow({
    ...base,
    name: 'child',
    run: (flow) => flow.step('call', () => (isDown ? poison('down') : 'done')),
  });
  const parent = defineWorkflow({ ...base, name: 'parent', run: (flow, text) => flow.child(child, text, { id: 'c' }) });
  const { board, workflows, reaches } = await openShop(context, { definitions: [parent, child] });
  await workflows.start('parent', { id: 'p', input: 'tea' });
  await reaches('parent', 'p', 'failed');
  isDown = false;
  const page = await browser.open(context, board, '/workflows');

  await page.getByLabel('Select this page').check();
  await confirmAction(page, 'Retry 2 selected');

  expect(await page.locator('.toast span').textContent()).toBe('Retry requested for 1 workflow.');
  await reaches('child', 'c', 'completed');
  await reaches('parent', 'p', 'completed');
});

test('each dialog that retries or forks names the finished work that it repeats', async (context) => {
  const payroll = defineWorkflow({
    name: 'payroll',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.step('plan', () => 1);
      const error: unknown = await flow.step('pay Ann', () => poison('closed')).catch((cause: unknown) => cause);
      await flow.step('pay Bob', () => 1);
      throw error;
    },
  });
  const { board, workflows, reaches } = await openShop(context, { definitions: [payroll] });
  await workflows.start('payroll', { id: 'may', input: null });
  await reaches('payroll', 'may', 'failed');
  const page = await browser.open(context, board, '/workflows');
  const dialog = page.getByRole('dialog');
  const expectWarning = async (button: string, repeats: string, from?: string): Promise<void> => {
    await page.getByRole('button', { name: button, exact: true }).click();
    if (from !== undefined) await dialog.getByLabel('First step to run again').fill(from);
    await dialog.getByText(repeats).waitFor();
    await page.keyboard.press('Escape');
    await dialog.waitFor({ state: 'detached' });
  };
  const later = 'may still stand: step "pay Bob" has finished.';
  const all = 'may run again (2): step "plan", step "pay Bob".';

  await expectWarning('Retry all matches', later);
  await page.getByLabel('Select this page').check();
  await expectWarning('Retry 1 selected', later);
  await page.getByRole('link', { name: 'may', exact: true }).click();
  await expectWarning('Retry', later);
  await expectWarning('Fork', all, 'plan');
  await page.getByRole('option', { name: 'step plan' }).click();
  await expectWarning('Run again from here', all);
});

test('an operator starts a workflow, forks it and deletes the fork', async (context) => {
  const box = defineWorkflow({
    name: 'box',
    version: 1,
    input: z.string(),
    run: (flow, text) => flow.step('pack', () => text),
  });
  const { board, workflows } = await openShop(context, { definitions: [box] });
  const page = await browser.open(context, board, '/workflows');
  const submit = async (button: string, fields: Record<string, string>): Promise<void> => {
    await page.getByRole('button', { name: button, exact: true }).click();
    if (button !== 'Fork') await page.locator('dialog select').selectOption('box');
    for (const [name, value] of Object.entries(fields)) await page.locator(`dialog [name=${name}]`).fill(value);
    await screenshots(page, `workflows-${button.split(' ')[0]}`);
    await page.locator('dialog [type=submit]').click();
    await page.getByRole('heading', { name: fields['id'] ?? fields['forkId']!, exact: true }).waitFor();
    await showsStatus(page, 'completed');
  };

  await submit('Start a workflow', { id: 'first', input: '"tea"' });
  await submit('Fork', { forkId: 'second', from: 'pack' });
  await confirmAction(page, 'Delete');

  expect(await workflows.list()).toMatchObject([{ id: 'first', result: 'tea' }]);
});

test('an open dialog does not act on a new workflow that has taken the id', async (context) => {
  const { board, workflows, reaches } = await openShop(context);
  const finish = async (signal: string): Promise<void> => {
    const handle = workflows.handle('approval', 'a');
    await handle.signal(signal, signal);
    await handle.result();
  };
  const replace = async (signal: string): Promise<void> => {
    await workflows.handle('approval', 'a').delete();
    await workflows.start('approval', { id: 'a', input: signal });
    await reaches('approval', 'a', 'running');
  };
  await workflows.start('approval', { id: 'a', input: 'first' });
  await reaches('approval', 'a', 'running');
  const page = await browser.open(context, board, '/workflows/approval/a');
  const freezeView = async (): Promise<void> => {
    await page.route(/workflows\/show/, (route) => route.abort());
    await page.getByText('Showing data from').waitFor();
  };

  await page.getByRole('button', { name: 'Terminate' }).click();
  await freezeView();
  await finish('first');
  await replace('second');
  await page.getByRole('button', { name: 'Terminate workflow' }).click();
  await page.locator('dialog').getByText('has changed since it was shown').waitFor();

  await finish('second');
  await page.unrouteAll();
  await page.getByRole('button', { name: 'Delete' }).click();
  await freezeView();
  await replace('third');
  await finish('third');
  await page.unrouteAll();
  await page.getByLabel('Result').getByText('third').waitFor();

  expect(await page.locator('dialog').count()).toBe(0);
});
