// A workflow's page shows its state, and its dialogs show their consequences before they can be confirmed.
import type { Page } from 'playwright-core';
import { consoleLogger, hours, retry } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { expect, it, type TestContext } from 'vitest';
import { z } from 'zod';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { callApi } from '../../support/dashboard-api.js';
import { confirmAction, showsStatus } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { WAIT, startWithDashboard } from '../charging-service.js';

const browser = useBrowser();
const ROLLED_BACK = ['reserve', 'charge', 'refund', 'release'];

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const confirmButton = (page: Page) => page.locator('dialog [type=submit]');

async function serve(...definitions: NonNullable<WorkflowsOptions['definitions']>) {
  const { board, workflows } = await startWithDashboard({
    workflows: { store: memoryWorkflowStore(), definitions, scanIntervalMs: 100 },
    logger: consoleLogger({ level: 'silent' }),
  });
  const reaches = (name: string, id: string, status: string) =>
    expect.poll(() => workflows.describe(name, id), WAIT).toMatchObject({ status });
  return { board, workflows, reaches };
}

/** Opens the page of an order that has met the given outages. */
async function openOrder(context: TestContext, status: string, down: readonly string[]) {
  const { ledger, order } = stuckRefunds();
  ledger.down.clear();
  for (const service of down) ledger.down.add(service);
  const shop = await serve(order);
  await shop.workflows.start(order, { id: 'A', input: null });
  await shop.reaches('order', 'A', status);
  const page = await browser.open(context, shop.board, '/workflows/order/A');
  await showsStatus(page, status);
  return { ...shop, ledger, page, dialog: page.getByRole('dialog') };
}

/** A fork changes the state of its original, which would close a dialog that the page opens too early. */
async function forkAndReload({ board, workflows, page }: Awaited<ReturnType<typeof openOrder>>, from?: string) {
  const stateOf = async () => (await callApi<{ state: string }>(board, 'workflows/show?name=order&id=A')).body.state;
  const before = await stateOf();
  await workflows.fork('order', 'A', { id: 'B', from });
  await expect.poll(stateOf, WAIT).not.toBe(before);
  await page.reload();
}

async function openStuckRefund(context: TestContext) {
  const opened = await openOrder(context, 'stuck', ['ship', 'refund']);
  opened.ledger.down.clear();
  return opened;
}

it('a Retry dialog refuses or closes once somebody else has retried the run', async (context) => {
  const { page, dialog, ledger, workflows } = await openOrder(context, 'failed', ['ship']);
  await button(page, 'Retry').click();
  await dialog.getByText('Compensated work runs again').waitFor();
  await page.route(/workflows\/show/, (route) => route.abort());
  await page.getByText('Showing data from').waitFor();
  await workflows.retry('order', 'A');
  await expect.poll(() => workflows.describe('order', 'A'), WAIT).toMatchObject({ status: 'failed', retries: 1 });

  await confirmButton(page).click();
  await dialog.getByRole('alert').waitFor();
  await page.unrouteAll();
  await dialog.waitFor({ state: 'detached' });

  expect(ledger.of('A')).toEqual([...ROLLED_BACK, ...ROLLED_BACK]);
});

it.for(['resume', 'retry'])(
  'a Terminate dialog refuses or closes after a %s by somebody else',
  async (repair, context) => {
    let isDown = repair === 'resume';
    const job = define('job', async (flow) => {
      await flow.step('ship', () => (isDown ? retry() : 'shipped'), {
        redelivery: { maxDeliveries: 1 },
        onExhausted: 'hold',
      });
      await flow.signal('delivered');
    });
    const { board, workflows, reaches } = await serve(job);
    const handle = await workflows.start(job, { id: 'A', input: null });
    const page = await browser.open(context, board, '/workflows/job/A');
    const dialog = page.getByRole('dialog');
    await showsStatus(page, isDown ? 'stuck' : 'running');
    await button(page, 'Terminate').click();
    await page.route(/workflows\/show/, (route) => route.abort());
    await page.getByText('Showing data from').first().waitFor();
    if (isDown) {
      isDown = false;
      await handle.resume();
    } else {
      await handle.cancel();
      await reaches('job', 'A', 'cancelled');
      await handle.retry();
    }
    await reaches('job', 'A', 'running');

    await confirmButton(page).click();
    await dialog.getByText('review it and try again').waitFor();
    await page.unrouteAll();
    await dialog.waitFor({ state: 'detached' });

    await workflows.handle('job', 'A').signal('delivered');
    await reaches('job', 'A', 'completed');
  },
);

it('no retry, fork or cancellation can be confirmed before its preview', async (context) => {
  const { page, dialog, workflows, reaches } = await openOrder(context, 'failed', ['ship']);
  const expectWait = async (name: string): Promise<void> => {
    let release!: () => void;
    const released = new Promise<void>((resolve) => (release = resolve));
    await page.route(/workflows\/(repeats|selection)/, (route) => released.then(() => route.continue()));
    await button(page, name).click();
    await dialog.getByText('Checking what this will do').first().waitFor();
    expect(await confirmButton(page).isDisabled(), name).toBe(true);
    release();
    await expect.poll(() => confirmButton(page).isEnabled(), WAIT).toBe(true);
    await page.unrouteAll({ behavior: 'wait' });
    await page.keyboard.press('Escape');
  };

  await page.getByRole('option', { name: 'step ship' }).click();
  for (const name of ['Run again from here', 'Retry', 'Fork']) await expectWait(name);

  await workflows.start('order', { id: 'waiting', input: null });
  await reaches('order', 'waiting', 'running');
  await page.evaluate(`location.hash = '/workflows/order/waiting'`);
  await expectWait('Cancel');
});

it('the Fork dialog names the refunded charge that it repeats, and a refused retry cannot be confirmed', async (context) => {
  const opened = await openOrder(context, 'failed', ['ship']);
  const { page, dialog } = opened;

  await button(page, 'Fork').click();
  await dialog
    .getByText('Compensated work runs again, with new idempotency keys: step "reserve", step "charge"')
    .waitFor();
  await page.keyboard.press('Escape');

  await forkAndReload(opened);
  await button(page, 'Retry').click();
  await dialog.getByText('has work that may still stand: fork "B"').waitFor();
  expect(await confirmButton(page).isDisabled()).toBe(true);
});

it('a fork under the id of an earlier fork is rejected', async (context) => {
  const opened = await openOrder(context, 'completed', []);
  const { page, dialog, ledger, reaches } = opened;
  await forkAndReload(opened, 'ship');
  await reaches('order', 'B', 'completed');

  await page.getByRole('option', { name: 'step charge' }).click();
  await button(page, 'Run again from here').click();
  await dialog.getByLabel('New id').fill('B');
  await confirmButton(page).click();

  await dialog.getByText('already exists and is completed, so nothing was started').waitFor();
  expect(ledger.of('B')).toEqual(['ship']);
});

it('a paused stuck run looks paused, offers no fork, and refunds only after two confirmations', async (context) => {
  const { page, dialog, ledger } = await openStuckRefund(context);
  await page.getByRole('option', { name: 'step ship' }).click();
  await button(page, 'Pause').click();

  await showsStatus(page, 'paused');
  await page.getByText('The workflow is paused', { exact: true }).waitFor();
  await expectAccessible(page);
  await screenshots(page, 'paused-stuck');
  for (const name of ['Resume', 'Fork', 'Run again from here']) expect(await button(page, name).count(), name).toBe(0);

  await button(page, 'Unpause').click();
  await dialog.getByText('stays stuck').waitFor();
  await confirmButton(page).click();
  await button(page, 'Resume').click();
  await dialog.getByText('the compensation of "charge"').waitFor();
  expect(ledger.of('A')).toEqual(['reserve', 'charge']);
  await confirmButton(page).click();

  await showsStatus(page, 'failed');
  expect(ledger.of('A')).toEqual(ROLLED_BACK);
});

it('a resume that waits for the pause of its type is visible, and ending that pause asks first', async (context) => {
  const { page, dialog, ledger, workflows } = await openStuckRefund(context);
  await workflows.pauseType('order');
  await showsStatus(page, 'type paused');

  await button(page, 'Resume').click();
  await dialog.getByText('This request waits until the type is unpaused').waitFor();
  await confirmButton(page).click();
  await page.getByText('A resume is pending').waitFor();
  await screenshots(page, 'type-paused');

  await page.getByRole('link', { name: 'Unpause it in the list' }).click();
  await button(page, 'Unpause this type').click();
  await dialog.getByText('resumes and cancellations').waitFor();
  expect(ledger.of('A')).toEqual(['reserve', 'charge']);
  await confirmButton(page).click();
  await expect.poll(() => ledger.of('A'), WAIT).toEqual(ROLLED_BACK);
});

it('the cancellation of a stuck run promises no refund, and shows as pending', async (context) => {
  const { page, dialog, ledger } = await openStuckRefund(context);

  await button(page, 'Cancel').click();
  await dialog.getByText('compensates nothing more until you answer').waitFor();
  expect(await dialog.innerText()).not.toContain('compensates its completed steps');
  await confirmButton(page).click();

  await page.getByText('A cancellation is pending').waitFor();
  expect(ledger.of('A')).toEqual(['reserve', 'charge']);
});

it('a compensation that was marked as done says so in its details', async (context) => {
  const { page, workflows } = await openStuckRefund(context);
  await workflows.markDone('order', 'A', 'charge');
  await showsStatus(page, 'failed');

  await page.getByRole('option', { name: /^compensation charge/ }).click();

  await expect.poll(() => page.locator('dt:text-is("State") + dd').innerText(), WAIT).toBe('done by hand');
});

it("a blocked run resumes from its page, and its export has the run's id in its name", async (context) => {
  let isFixed = false;
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.sleep('wait', isFixed ? 1 : flow.now() + hours(1));
    },
  });
  const { board, workflows, reaches } = await serve(job);
  await workflows.start(job, { id: 'J-1', input: null });
  await reaches('job', 'J-1', 'blocked');
  const page = await browser.open(context, board, '/workflows/job/J-1');

  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Export').click()]);
  expect.soft(download.suggestedFilename()).toBe('job-J-1-history.json');

  isFixed = true;
  await confirmAction(page, 'Resume');
  await showsStatus(page, 'completed');
});
