// The dashboard shows what waits, and leads from a problem to its workflows, also on a phone.
import type { Locator } from 'playwright-core';
import { defineHandler, hours, retryAfter, success, topic } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { fillQueue, queueingWorkflows } from '../../support/workflow/queueing-service.js';
import { WAIT, startWithDashboard } from '../charging-service.js';

const browser = useBrowser();
const PHONE = { width: 390, height: 800 };

async function expectOnPhoneScreen(locator: Locator): Promise<void> {
  const { x = -1, width = 0 } = (await locator.boundingBox()) ?? {};
  expect([x >= 0, width > 0, x + width <= PHONE.width]).toEqual([true, true, true]);
}

it('the overview shows what waits, and a workflow shows its position, children and forks', async (context) => {
  const mailer = defineHandler({
    name: 'OrderConfirmationMailer.sendReceipt',
    source: 'mails',
    subscription: 'mailer',
    handle: () => success(),
  });
  const { board, runtime, workflows } = await startWithDashboard({ ...queueingWorkflows(), handlers: [mailer] });
  runtime.subscription('mailer', 'mails').pause();
  for (let n = 0; n < 5; n++) await runtime.publisher(topic('mails')).publish(n);
  await fillQueue(workflows);
  const page = await browser.open(context, board);
  const follow = (name: string) => page.getByRole('link', { name, exact: true }).first().click();
  const waiting = page.getByRole('table', { name: 'Waiting' });

  await expect
    .poll(() => waiting.innerText(), WAIT)
    .toMatch(/sendReceipt\s+The handler\s+5\s+Paused[^]*scan workflow\s+A limit\s+22\s+\d/);
  await page.locator('.node-ok').getByText('1 running · 22 queued').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'waiting-overview');
  await page.setViewportSize(PHONE);
  await expectOnPhoneScreen(waiting);
  await expectOnPhoneScreen(
    page.getByRole('table', { name: 'Handlers' }).getByRole('columnheader', { name: 'Backlog' }),
  );

  await waiting.getByRole('link', { name: 'scan workflow' }).first().click();
  await page.getByRole('link', { name: '23 running (22 queued)' }).waitFor();
  await screenshots(page, 'queued-list');
  await follow('urgent');
  await page.getByText('It waits for the limit of the workflow type, with about 21 ahead.').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'queued-workflow');

  await follow('Workflows');
  await follow('book');
  await page.getByText('and 2 more in the timeline').waitFor();
  await screenshots(page, 'children');
  await follow('page-20');
  await page.getByRole('heading', { name: 'page-20' }).waitFor();
  await follow('Workflows');
  await follow('empty');
  await page.getByText('Forks', { exact: true }).waitFor();
  await expectAccessible(page);
  await screenshots(page, 'forks');
  await follow('empty-2');
  await page.getByRole('heading', { name: 'empty-2' }).waitFor();
});

it('a problem counts failing workflows and leads to their errors, which a phone shows with all tabs', async (context) => {
  const reason = 'the printer on the second floor has no paper';
  const print = defineWorkflow({
    name: 'print',
    version: 1,
    input: z.boolean(),
    async run(flow, fails) {
      const attempt = (number: number) => (fails ? retryAfter(number < 5 ? 1 : hours(1), reason) : undefined);
      await flow.step('send', (step) => attempt(step.attempt), { redelivery: { maxDeliveries: 10 } });
      await flow.signal('collected');
    },
  });
  const config = queueingWorkflows();
  const { board, workflows } = await startWithDashboard({
    ...config,
    status: true,
    workflows: { ...config.workflows, definitions: [print] },
  });
  for (const id of ['a', 'b', 'c', 'fine']) await workflows.start(print, { id: `job-${id}`, input: id !== 'fine' });
  const page = await browser.open(context, board);

  await page.locator('.node-error').getByText('print workflow').waitFor();
  await screenshots(page, 'failing-overview');
  await page.getByRole('link', { name: 'print: 3 workflows with a failing step' }).first().click();
  await page.getByText('3 workflows on this page').waitFor();
  await screenshots(page, 'failing-list');

  await page.setViewportSize(PHONE);
  const tabs = await page.locator('.top-bar nav a').all();
  expect(tabs.length).toBeGreaterThan(4);
  for (const tab of tabs) await expectOnPhoneScreen(tab);
  await expectOnPhoneScreen(page.locator('.phone-detail').first());
  expect(await page.evaluate(`getComputedStyle(document.querySelector('.phone-detail'), '::after').content`)).toContain(
    reason,
  );
  await page.getByRole('link', { name: 'job-a' }).click();
  await page.locator('.timeline-error').getByText(reason).waitFor();
  expect(
    await page.evaluate(
      `(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)(document.querySelector('.timeline-error'))`,
    ),
  ).toBe(0);
  await screenshots(page, 'failing-workflow');
});
