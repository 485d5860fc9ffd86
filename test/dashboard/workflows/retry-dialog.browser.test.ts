// The retry, fork and termination dialogs in a browser.
import { poison } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { confirmAction, openShop, showsStatus } from '../../support/workflow/dashboard-shop.js';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';
import { createRepairShop } from '../../support/workflow/repair-shop.js';

const browser = useBrowser();

test('the retry dialog shows a refusal, and takes the step that answers it', async (context) => {
  const { world, definitions } = createRepairShop();
  const { board, workflows, reaches } = await openShop(context, { definitions });
  await workflows.start('video', { id: 'V-1', input: 'announce' });
  await reaches('video', 'V-1', 'failed');
  world.isFixed = true;
  const page = await browser.open(context, board, '/workflows/video/V-1');
  const dialog = page.locator('dialog');

  await page.getByRole('button', { name: 'Retry', exact: true }).click();
  await dialog.getByText('step "delete server" has finished').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'workflows-retry-dialog');
  await dialog.getByLabel('First step to run again').fill('create server');
  await dialog.getByText('may run again (2): step "render", step "delete server"').waitFor();
  await dialog.getByRole('button', { name: 'Retry', exact: true }).click();

  await showsStatus(page, 'completed');
  expect([world.created, world.servers.size]).toEqual([2, 0]);
});

test('the retry dialogs keep finished work on request, and name the compensated steps', async (context) => {
  const shop = new PayingShop();
  const purchase = define('purchase', async (flow) => {
    await shop.pay(flow, `charge ${flow.id}`);
    await shop.work(flow, `pack ${flow.id}`);
    await shop.work(flow, `ship ${flow.id}`, { failsOn: 1 });
  });
  const { board, workflows, reaches } = await openShop(context, { definitions: [purchase] });
  for (const id of ['A', 'B']) {
    await workflows.start(purchase, { id, input: null });
    await reaches('purchase', id, 'failed');
  }
  shop.ledger.length = 0;
  const page = await browser.open(context, board, '/workflows/purchase/A');
  const dialog = page.locator('dialog');

  await page.getByRole('button', { name: 'Retry', exact: true }).click();
  await dialog.getByText('step "pack A" has finished').waitFor();
  await dialog.getByLabel('Keep the finished work').check();
  await dialog.getByText('Compensated work runs again, with new idempotency keys: step "charge A".').waitFor();
  await dialog.getByRole('button', { name: 'Retry', exact: true }).click();
  await showsStatus(page, 'completed');

  await page.goto(`${board.url}#/workflows`);
  await page.getByRole('button', { name: 'Retry all matches' }).click();
  await dialog.getByText('step "pack B" has finished').waitFor();
  await dialog.getByLabel('Keep the finished work').check();
  await dialog.getByRole('button', { name: 'Preview this choice' }).click();
  await dialog.getByText('Compensated work of 1 ended workflow runs again: step "charge B".').waitFor();
  await dialog.getByRole('button', { name: 'Retry 1 workflow' }).click();
  await reaches('purchase', 'B', 'completed');

  expect(shop.ledger).toEqual(['charge A 2', 'ship A 2', 'charge B 2', 'ship B 2']);
});

test('the fork dialog names the signals that the fork would wait for, and can deliver them', async (context) => {
  const { world, definitions } = createRepairShop();
  const { board, workflows, reaches } = await openShop(context, { definitions });
  await (await workflows.start('settle', { id: 'a', input: 1 })).signal('unplugged', 7);
  await reaches('settle', 'a', 'completed');
  world.isFixed = true;
  const page = await browser.open(context, board, '/workflows/settle/a');
  const warning = page.getByText('The fork would wait again for signal "unplugged".');

  await page.getByRole('button', { name: 'Fork', exact: true }).click();
  await page.getByLabel('New id').fill('b');
  await page.getByLabel('First step to run again').fill('fee');
  await warning.waitFor();
  await screenshots(page, 'workflows-fork-dialog');
  await page.getByLabel('Deliver the signals').check();
  await warning.waitFor({ state: 'detached' });
  await page.locator('dialog [type=submit]').click();

  await reaches('settle', 'b', 'completed');
  expect(world.captures).toEqual(['a 3007', 'b 37']);
});

test('the retry dialogs name a step that "from" gives a new key, and leave out a cancelled workflow', async (context) => {
  const timeOut = () => Promise.reject(new Error('no answer'));
  const options = { onCancel: 'finish', redelivery: { maxDeliveries: 1 } } as const;
  const job = define('job', (flow) => {
    const charge = () => (flow.id === 'paid' ? timeOut() : poison('declined'));
    return withCleanup(flow.signal('go'), () => flow.step('charge', charge, options));
  });
  const { board, workflows, reaches } = await openShop(context, { definitions: [job] });
  await (await workflows.start(job, { id: 'paid', input: null })).signal('go');
  const withdrawn = await workflows.start(job, { id: 'withdrawn', input: null });
  await expect.poll(async () => (await withdrawn.describe())?.waits.length).toBe(1);
  await withdrawn.cancel();
  for (const id of ['paid', 'withdrawn']) await reaches('job', id, 'failed');
  const page = await browser.open(context, board, '/workflows');
  const dialog = page.locator('dialog');
  const warning = dialog.getByText('new idempotency key: step "charge"');

  for (const button of ['Retry all matches', 'Retry 2 selected']) {
    await page.getByRole('button', { name: button }).click();
    await dialog.getByText('Left out because somebody stopped them or their children: withdrawn.').waitFor();
    await dialog.getByRole('button', { name: 'Retry 1 workflow' }).waitFor();
    await page.keyboard.press('Escape');
    await page.getByLabel('Select this page').check();
  }
  await page.getByRole('link', { name: 'paid', exact: true }).click();
  await page.getByRole('button', { name: 'Retry', exact: true }).click();
  await dialog.getByLabel('First step to run again').fill('charge');
  await warning.waitFor();
  expect((await withdrawn.describe())?.retries).toBeUndefined();
});

test('a termination names the start that it drops, and can end the children', async (context) => {
  const sync = defineWorkflow({
    name: 'sync',
    version: 1,
    input: z.string(),
    idReuse: 'after-end',
    run: async (flow) => {
      await flow.step('lock', () => 1, { compensate: () => poison('down') });
      await flow.child('approval', 'never', { id: `child of ${flow.id}` });
    },
  });
  const { board, workflows, reaches } = await openShop(context, { definitions: [sync], redact: [/secret/] });
  for (const id of ['a', 'b', 'c']) await workflows.start(sync, { id, input: 'first' });
  for (const id of ['a', 'b', 'c']) await reaches('approval', `child of ${id}`, 'running');
  await workflows.start(sync, { id: 'a', input: 'second secret', ifRunning: 'replace' });
  await workflows.terminate(sync, 'c');
  await reaches('sync', 'a', 'stuck');
  const page = await browser.open(context, board, '/workflows/sync/a');
  const dialog = page.locator('dialog');
  const visit = async (id: string) => {
    await page.goto(page.url().replace(/.$/, id));
    await page.getByRole('heading', { name: id, exact: true }).waitFor();
  };

  await page.getByRole('button', { name: 'Terminate' }).click();
  await dialog.getByText('drops the accepted starts').waitFor();
  await dialog.getByText('second [redacted]').waitFor();
  await expectAccessible(page);
  await page.keyboard.press('Escape');

  await visit('b');
  await showsStatus(page, 'running');
  await page.getByRole('button', { name: 'Terminate' }).click();
  await dialog.getByLabel('Also terminate its attached children').check();
  await dialog.getByRole('button', { name: 'Terminate workflow' }).click();
  await reaches('approval', 'child of b', 'terminated');

  await visit('c');
  await confirmAction(page, 'Stop children');
  expect((await workflows.describe('approval', 'child of c'))?.status).toBe('terminated');
});
