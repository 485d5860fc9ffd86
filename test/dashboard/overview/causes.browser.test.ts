// The dashboard shows the cause of a problem first, and leads from it to the message, the step or the repair.
import { defineHandler, success, topic } from 'pulsework';
import { expect, it } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { showsStatus } from '../../support/workflow/dashboard-shop.js';
import { WAIT, chargingService, sessions, startWithDashboard } from '../charging-service.js';

const browser = useBrowser();
const DECLINED = 'the bank declined card [redacted]';

it('an operator filters for a failing step, reads its error, and queries and pauses its workflow', async (context) => {
  const { board, open } = await startWithDashboard(chargingService().config);
  await open('fine');
  await open('declined', 'attempt 3 failed');
  const page = await browser.open(context, board, '/workflows');
  const click = (name: string) => page.getByRole('button', { name, exact: true }).click();

  await page.getByText(`step "authorize" failed 3 times: ${DECLINED}`).waitFor();
  await screenshots(page, 'failing-step-list');
  await page.getByLabel('Has a failing step').check();
  await page.getByText('1 workflow on this page').waitFor();
  await page.getByRole('link', { name: 's-declined' }).click();
  await page.getByRole('option', { name: 'step authorize' }).getByText(DECLINED).waitFor();

  await click('Query');
  await page.getByLabel('Query name').fill('card');
  await expectAccessible(page);
  await screenshots(page, 'query-dialog');
  await click('Send query');
  expect(await page.getByRole('group', { name: 'Answer to card' }).innerText()).toMatch(/declined[^]*\[redacted]/);
  await expectAccessible(page);
  await screenshots(page, 'failing-step');

  for (const label of ['Pause', 'Unpause', 'Pause']) {
    await expect
      .poll(() => page.getByRole('button', { name: /^(Pause|Unpause)$/ }).allInnerTexts(), WAIT)
      .toEqual([label]);
    await click(label);
    if (label === 'Unpause') await page.getByRole('dialog').getByRole('button', { name: label }).click();
  }
});

it('a completed workflow leads to its message, and runs again from a step', async (context) => {
  const { config, captures } = chargingService();
  const { board, open, workflows } = await startWithDashboard(config);
  await open('fine');
  await workflows.signal('settle', 's-fine', 'unplugged', null);
  await workflows.handle('settle', 's-fine').result();
  const page = await browser.open(context, board, '/workflows/settle/s-fine');

  await page.getByRole('link', { name: 'a message on priced' }).click();
  await page.getByRole('link', { name: 'settle, from priced' }).waitFor();
  await screenshots(page, 'start-message');
  await page.getByRole('link', { name: 'settle s-fine: completed' }).click();
  await page.getByRole('option', { name: 'step capture' }).click();
  await page.getByRole('button', { name: 'Run again from here' }).click();
  await page.getByLabel('New id').fill('s-fine-2');
  await screenshots(page, 'run-again');
  await page.getByRole('dialog').getByRole('button', { name: 'Fork' }).click();
  await page.getByRole('heading', { name: 's-fine-2' }).waitFor();
  await showsStatus(page, 'completed');
  expect(captures).toEqual(['fine', 'fine']);

  await page.getByRole('link', { name: 'Messages' }).click();
  await page.getByText('The newest messages').waitFor();
  await screenshots(page, 'newest-messages');
  await page.getByLabel('Key or id').fill('s-fine');
  await page.getByRole('button', { name: 'Find' }).click();
  await page.getByRole('link', { name: 'settle s-fine: completed' }).waitFor();
  await page.getByText('settle, from priced: acknowledged').waitFor();
  await screenshots(page, 'find-workflow');
});

it.for([1, 2])('the topology fits a window of 1,440 px with %i more handlers in its chain', async (count, context) => {
  const { config } = chargingService();
  const stages = ['receipts', 'invoices', 'letters'];
  const later = stages.slice(0, count).map((source, at) =>
    defineHandler({
      name: `send-${source}`,
      source,
      subscription: 'post',
      publishes: [topic(stages[at + 1]!)],
      handle: () => success(),
    }),
  );
  const { board } = await startWithDashboard({ ...config, handlers: [...config.handlers, ...later] });
  const page = await browser.open(context, board);
  await page.setViewportSize({ width: 1440, height: 900 });
  await page.locator('.topology').getByText('settle, from priced').waitFor();

  const overflow = `[...document.querySelectorAll('.topology, .node > *')].filter((each) => each.scrollWidth > each.clientWidth).length`;
  await expect.poll(() => page.evaluate(overflow), WAIT).toBe(0);
  await screenshots(page, `topology-${count}`);
});

it('the overview leads to a full buffer, waiting retries and the dead letters of a trigger', async (context) => {
  const { config } = chargingService();
  const mailer = defineHandler({
    ...{ name: 'mailer', source: 'mails', subscription: 'mailer', maxLaneMessages: 5 },
    fairness: { ratePerSecond: 0.001 },
    handle: () => success(),
  });
  const { board, runtime } = await startWithDashboard({ ...config, handlers: [...config.handlers, mailer] });
  for (let n = 0; n < 9; n++) await runtime.publisher(topic('mails')).publish(n, { key: 'tenant-99' });
  await runtime.publisher(sessions).publish('unpriced');
  await runtime.publisher(topic('priced')).publish(7);
  const page = await browser.open(context, board);
  const follow = (name: string) => page.getByRole('link', { name, exact: true }).first().click();

  await follow('settle, from priced: 1 dead letter');
  await page.getByRole('cell', { name: 'settle, from priced' }).waitFor();
  await screenshots(page, 'trigger-dead-letters');
  await page.getByRole('link', { name: 'payload does not match' }).click();
  await follow('settle, from priced');
  await page.getByText('Commands call it pulsework-workflow-settle:priced').waitFor();
  await screenshots(page, 'trigger');
  await follow('Overview');
  await page.getByText('Filled by tenant-99 (5 messages)').waitFor();
  await screenshots(page, 'causes-overview');
  await follow('mailer: buffer full');
  await page.getByText('The buffer is full').waitFor();
  await screenshots(page, 'full-buffer');
  await follow('Overview');
  await follow('1 retry in worker');
  await page.getByRole('heading', { name: 'Waiting retries of pricing' }).waitFor();
  await follow('Overview');
  await follow('pricing');
  await page.getByRole('link', { name: '1 waiting retry' }).waitFor();
  await screenshots(page, 'retry-link');
  await follow('1 waiting retry');
  await page.getByRole('heading', { name: 'Waiting retries of pricing' }).waitFor();
});
