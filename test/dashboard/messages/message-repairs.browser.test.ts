// The dialogs and results of a replay and a redrive, and the freshness of the Messages view, on the development broker.
import { json } from 'node:stream/consumers';
import type { Page } from 'playwright-core';
import { wire } from 'pulsework/wire';
import { expect, it, type TestContext } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { WAIT, startOrderService } from '../order-service.js';
import { switchableBroker } from '../switchable-broker.js';

const browser = useBrowser();

async function openService(context: TestContext, path: string) {
  const broker = await switchableBroker();
  await broker.start();
  const service = await startOrderService(wire({ serviceUrl: broker.serviceUrl }));
  const page = await browser.open(context, service.board, path);
  const dialog = page.getByRole('dialog');
  const click = (name: string) => page.getByRole('button', { name, exact: true }).last().click();
  return { ...service, page, dialog, click };
}

async function fillInReplay(page: Page, handler: string, fields: Record<string, string> = {}): Promise<void> {
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Replay', exact: true }).click();
  await dialog.getByLabel('Handler').selectOption(handler);
  for (const [label, value] of Object.entries({ Since: '2020-01-01T00:00', ...fields })) {
    await dialog.getByLabel(label, { exact: true }).fill(value);
  }
}

it('a counted replay runs with one click, with the same handler, range and masked key', async (context) => {
  const { page, dialog, click, publish, expectState, ledger } = await openService(context, '/messages');
  await publish('tok_1', 'other');
  await expectState('tok_1', 'audit', 'acknowledged');

  await fillInReplay(page, 'audit', { Key: 'tok_1' });
  await click('Start');
  await dialog.getByText('Would replay 1 message').waitFor();
  expect(await dialog.innerText()).toMatch(/Handler\s+audit\s+Published\s+2020-01-01.*Key\s+\[redacted\]/s);
  await publish('tok_1');
  await expect.poll(() => ledger.audit, WAIT).toHaveLength(3);
  await expectAccessible(page);
  await dialog.getByRole('button', { name: 'Replay 1 message' }).click();

  await page.getByText('Replayed 1 of 1').waitFor();
  expect(ledger.audit.toSorted()).toEqual(['other', 'tok_1', 'tok_1', 'tok_1']);
  await expect.poll(() => ledger.charge.toSorted(), WAIT).toEqual(['other', 'tok_1', 'tok_1']);
  expect(await page.getByRole('main').innerText()).not.toContain('tok_1');
});

it('the Replay form ignores the spaces around a pasted key, and keeps those inside it', async (context) => {
  const { page, dialog, click, publish, expectState, ledger } = await openService(context, '/messages');
  await publish('k1', 'k 1');
  await expectState('k 1', 'audit', 'acknowledged');

  await fillInReplay(page, 'audit', { Key: ' k 1 ' });
  await click('Start');
  await dialog.getByRole('button', { name: 'Replay 1 message' }).click();

  await page.getByText('Replayed 1 of 1').waitFor();
  expect(ledger.audit.toSorted()).toEqual(['k 1', 'k 1', 'k1']);
});

it('the second click of a double click on Start does not confirm the count that appears under it', async (context) => {
  const { page, dialog, click, call, publish, expectState } = await openService(context, '/messages');
  await publish('k1');
  await expectState('k1', 'audit', 'acknowledged');
  const posts: string[] = [];
  page.on('request', (request) => {
    if (request.method() === 'POST') posts.push(new URL(request.url()).pathname);
  });
  await fillInReplay(page, 'audit');
  await click('Start');

  await dialog.getByRole('button', { name: 'Replay 1 message' }).click({ trial: true });
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await page.waitForResponse('**/api/replay');

  expect(posts).toEqual(['/api/replay']);
  expect(await call('replay')).toMatchObject({ dryRun: true });
});

it('the Replay form chooses no handler by itself, and stays open if its range is reversed', async (context) => {
  const { page, dialog, click } = await openService(context, '/messages');
  await page.getByRole('link', { name: 'mailer' }).waitFor();
  await click('Replay');
  expect(await dialog.getByLabel('Handler').inputValue()).toBe('');
  await click('Close');

  await fillInReplay(page, 'audit', { Until: '2019-01-01T00:00' });
  await click('Start');

  await dialog.getByText('"since" must be before "until"').waitFor();
  expect(await dialog.getByLabel('Handler').inputValue()).toBe('audit');
  expect(await page.getByText('Replay to audit').count()).toBe(0);
});

it('a replay names its outputs and the pause before it is confirmed, and skips what still waits', async (context) => {
  const { page, dialog, click, call, publish, expectState, ledger } = await openService(context, '/messages');
  const effects = /charge is paused: do not charge.*runs now.*charge publishes to receipts.*including mailer/s;
  await publish('k1');
  await expectState('k1', 'charge', 'acknowledged');
  await call('handler/pause', { handler: 'charge', reason: 'do not charge' });
  await publish('k2', 'k3');

  await fillInReplay(page, 'charge');
  await dialog.getByLabel('Only count').uncheck();
  await expect.poll(() => dialog.innerText(), WAIT).toMatch(effects);
  await screenshots(page, 'replay-effects');
  await dialog.getByLabel('Only count').check();
  await click('Start');
  await dialog.getByText('Would replay 1 message, and skip 2.').waitFor();
  await click('Close');
  await screenshots(page, 'replay-counted');
  await click('Replay 1 message');
  await expect.poll(() => dialog.innerText(), WAIT).toMatch(effects);
  await screenshots(page, 'replay-confirmation');
  expect(ledger.charge).toEqual(['k1']);
  await click('Replay 1 message');
  await page.getByText('Replayed 1 of 1: 0 suppressed, 0 failed, 2 skipped.').waitFor();
  await call('handler/resume', { handler: 'charge' });

  await expect.poll(() => ledger.mailer.toSorted(), WAIT).toEqual(['k1', 'k1', 'k2', 'k3']);
});

it("a redrive from a group's page names the pause and the outputs, and reports its result", async (context) => {
  const { page, dialog, click, call, publish, faults } = await openService(context, '/dead-letters');
  faults.declined.add('q1');
  await publish('q1');
  await page.getByRole('link', { name: 'declined' }).click();
  await call('handler/pause', { handler: 'charge', reason: 'do not charge' });

  await page.getByRole('table', { name: 'Letter list' }).getByRole('checkbox').last().check();
  await click('Redrive 1 selected');
  await expect
    .poll(() => dialog.innerText(), WAIT)
    .toMatch(/charge is paused: do not charge.*does not stop a redrive.*publishes to receipts.*including mailer/s);
  await screenshots(page, 'redrive-effects');
  await click('Redrive 1 letter');

  await page.getByText('1 letter failed again').waitFor();
  await page.getByText('Failed again', { exact: true }).waitFor();
});

it('the messages and the waiting retries follow changes from outside the tab', async (context) => {
  const { page, call, publish, faults, expectState } = await openService(context, '/messages');
  // The pause between two refreshes grows with the time that a scan takes.
  page.setDefaultTimeout(WAIT.timeout);
  await call('handler/pause', { handler: 'charge' });
  faults.busy.add('k1');
  await publish('k1');
  await page.getByText('charge: waiting · audit: retrying').waitFor();
  await call('handler/resume', { handler: 'charge' });
  await page.getByText('charge: acknowledged · audit: retrying').waitFor();
  await screenshots(page, 'messages-updated');

  await page.getByRole('link', { name: 'audit', exact: true }).click();
  await page.getByText('1 retry is waiting').waitFor();
  faults.busy.clear();
  await call('retries/run', { handler: 'audit' });
  await expectState('k1', 'audit', 'acknowledged');

  await page.getByText('0 retries are waiting').waitFor();
});

it('the message page says that it has cut a payload, and offers all of it, masked', async (context) => {
  const { page, click, orders } = await openService(context, '/dead-letters');
  const order = { note: 'x'.repeat(40_000), card: 'tok_1', last: 'the end' };
  await orders.publish(order, { key: 'large' });
  await page.evaluate(`location.hash = '/messages?term=large'`);
  await page.getByRole('table', { name: 'Messages' }).getByRole('link').click();

  await page.getByRole('group', { name: 'Payload' }).getByText('truncated').waitFor();
  await screenshots(page, 'large-message');
  const [download] = await Promise.all([page.waitForEvent('download'), click('Download')]);

  expect(await json(await download.createReadStream())).toEqual({ ...order, card: '[redacted]' });
});
