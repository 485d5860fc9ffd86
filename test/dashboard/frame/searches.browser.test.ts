// Every search form shows the filters that apply, through links, reloads and Back.
import type { Page } from 'playwright-core';
import { hours } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { expect, test, type TestContext } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard } from '../../support/fixtures/letter-dashboard.js';
import { openShop } from '../../support/workflow/dashboard-shop.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';
import { chargingService, sessions, startWithDashboard } from '../charging-service.js';

const browser = useBrowser();
const ZONE = { id: 'Asia/Kolkata', offsetMs: hours(5.5) };
/** Two hours ago, as a field in that zone shows it. */
const SINCE = new Date(Date.now() - hours(2) + ZONE.offsetMs).toISOString().slice(0, 16);

function click(page: Page, name: string): Promise<void> {
  return page.getByRole('button', { name, exact: true }).click();
}

function expectField(page: Page, label: string, value: string): Promise<void> {
  return expect.poll(() => page.getByRole('search').getByLabel(label).inputValue()).toBe(value);
}

function expectRows(page: Page, ids: readonly string[]): Promise<void> {
  return expect.poll(async () => (await page.locator('tbody a').allTextContents()).toSorted()).toEqual(ids);
}

/** `w-1` started three hours ago, and the others just now. Only `new-eu` has an attribute. */
async function openApprovals(context: TestContext) {
  const shop = await openShop(context);
  const createdMs = Date.now() - hours(3);
  const old = { status: 'running', createdMs, runStartedMs: createdMs, endedMs: undefined, input: 'go' } as const;
  await shop.store.restore({ record: storedRecord('approval', 1, old), journal: [] });
  await shop.workflows.start('approval', { id: 'new', input: 'go' });
  await shop.workflows.start('approval', { id: 'new-eu', input: 'go', attributes: { region: 'eu' } });
  const page = await browser.open(context, shop.board, '/workflows?name=approval', ZONE.id);
  await expectRows(page, ['new', 'new-eu', 'w-1']);
  return { ...shop, page };
}

test('a count obeys the time range and keeps it, so "Cancel all matches" spares older workflows', async (context) => {
  const { page, workflows, reaches } = await openApprovals(context);
  await page.getByLabel('Since').fill(SINCE);
  await click(page, 'Search');

  await page.getByRole('link', { name: '2 running' }).click();
  await expectField(page, 'Status', 'running');
  await click(page, 'Cancel all matches');
  const filter = `type approval, status running, started since ${SINCE.replace('T', ' ')}:00 UTC+05:30`;
  await page.getByRole('dialog').getByText(filter).waitFor();
  await screenshots(page, 'workflows-filter-in-dialog');
  await click(page, 'Cancel 2 workflows');

  for (const id of ['new', 'new-eu']) await reaches('approval', id, 'cancelled');
  expect((await workflows.describe('approval', 'w-1'))?.status).toBe('running');
});

test('the workflow search applies typed filters with a choice, and offers no bulk action before that', async (context) => {
  const { page } = await openApprovals(context);

  await page.getByLabel('Since').fill(SINCE);
  await page.getByRole('button', { name: 'Cancel all matches', disabled: true }).waitFor();
  await expectAccessible(page);
  await screenshots(page, 'workflows-unapplied');
  await page.getByRole('combobox', { name: 'Workflow' }).selectOption('');
  await expectRows(page, ['new', 'new-eu']);
  await page.getByLabel('Attribute').fill('region=eu');
  await page.getByLabel('Status').selectOption('running');

  await expectRows(page, ['new-eu']);
  await page.getByRole('link', { name: '1 running' }).waitFor();
  await click(page, 'Cancel all matches');
  await page.getByRole('dialog').getByText('attribute region=eu').waitFor();
});

test('the workflow search shows its time range after a reload and Back, and Clear empties it', async (context) => {
  const { page } = await openApprovals(context);
  await page.getByLabel('Since').fill(SINCE);
  await click(page, 'Search');

  await page.reload();
  await expectField(page, 'Since', SINCE);
  await page.getByRole('link', { name: 'new', exact: true }).click();
  await page.getByRole('heading', { name: 'new', exact: true }).waitFor();
  await page.goBack();
  await expectField(page, 'Since', SINCE);
  await click(page, 'Search');
  await expectRows(page, ['new', 'new-eu']);

  await page.getByRole('link', { name: 'Clear' }).click();
  await expectField(page, 'Since', '');
  await expectRows(page, ['new', 'new-eu', 'w-1']);
});

test('half a date counts as a filter that is not applied', async (context) => {
  const { page } = await openApprovals(context);

  await page.getByLabel('Since').pressSequentially('0101');
  await page.getByRole('heading', { name: 'Workflows' }).click();
  await page.getByRole('button', { name: 'Cancel all matches', disabled: true }).waitFor();

  await page.getByRole('link', { name: 'Clear' }).click();
  await page.getByRole('button', { name: 'Cancel all matches', disabled: false }).waitFor();
  expect(await page.locator('form input:invalid').count()).toBe(0);
});

test('the message search trims its key, and follows the address through a reload and Back', async (context) => {
  const { board, runtime } = await startWithDashboard(chargingService().config);
  await runtime.publisher(sessions).publish('unpriced', { key: 'k1' });
  const page = await browser.open(context, board, '/messages', ZONE.id);
  const topic = page.getByRole('search').getByLabel('Topic');

  const [chosen = ''] = await topic.selectOption({ label: 'sessions' });
  await page.getByLabel('Since').fill(SINCE);
  await page.getByLabel('Key or id').fill('k1 ');
  await click(page, 'Find');
  await page.reload();

  await page.getByRole('cell', { name: 'k1', exact: true }).waitFor();
  await expectField(page, 'Topic', chosen);
  await expectField(page, 'Since', SINCE);
  await page.getByRole('link', { name: 'Messages', exact: true }).click();
  await expectField(page, 'Key or id', '');
  await page.goBack();
  await expectField(page, 'Key or id', 'k1');
});

async function openLetters(context: TestContext, path: string) {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  await world.store(27);
  const view = await LetterDashboard.start(world);
  await view.groups(27);
  return browser.open(context, view.plugin, path);
}

test('the dead letter search applies typed text with a handler, and offers no change before that', async (context) => {
  const page = await openLetters(context, '/dead-letters?search=k');
  await page.getByText('27 in topic order').waitFor();

  await page.getByLabel('Find letters').fill('k26');
  await page.getByRole('button', { name: 'Purge all matches', disabled: true }).waitFor();
  await page.getByRole('search').getByLabel('Handler').selectOption('charge');

  await page.getByText('1 in topic order').waitFor();
  await page.goBack();
  await expectField(page, 'Find letters', 'k');
});

test('the list of dead letters returns to its last page when the letters of a page are gone', async (context) => {
  const page = await openLetters(context, '/dead-letters?search=k&page=2');
  await page.getByText('Page 2 of 2').waitFor();

  await page.getByLabel('Select this page').check();
  await click(page, 'Purge 2 selected');
  await click(page, 'Purge 2 letters');

  await page.getByText('25 in topic order').waitFor();
  await expect.poll(() => page.getByLabel('Letter list').locator('tbody tr').count()).toBe(25);
  expect(await page.getByText(/Page \d+ of/).count()).toBe(0);
});
