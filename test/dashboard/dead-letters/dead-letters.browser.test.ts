// The Dead letters view in a browser, on the embedded broker.
import { text } from 'node:stream/consumers';
import type { Page } from 'playwright-core';
import { poison, type Transport } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { beforeEach, expect, it } from 'vitest';
import { MARKUP, expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { DeadLetterWorld, listAll, numbersOf } from '../../support/fixtures/dead-letter-world.js';
import { findAndRedrive } from '../../support/fixtures/letter-dashboard-cases.js';
import { LetterDashboard, storeLetter } from '../../support/fixtures/letter-dashboard.js';

const TRACE_ID = '4bf92f3577b34da6a3ce929d0e0e4736';
const FAILURE = {
  'pulsework-reason': 'card declined by the issuer',
  'pulsework-stack': 'Error: card declined by the issuer\n    at charge (src/billing.ts:42:11)',
  traceparent: `00-${TRACE_ID}-00f067aa0ba902b7-01`,
};

const browser = useBrowser();
let world: DeadLetterWorld;

beforeEach(() => {
  const { broker } = embedded();
  world = new DeadLetterWorld(() => embedded({ broker }));
});

function click(page: Page, name: string): Promise<void> {
  return page.getByRole('button', { name, exact: true }).click();
}

async function inspect(page: Page, visible: string, name: string): Promise<void> {
  await page.getByText(visible).first().waitFor();
  await expectAccessible(page);
  await screenshots(page, `letters-${name}`);
}

it('an operator finds a dead letter, redrives it and sees it succeed', async (context) => {
  const view = await LetterDashboard.start(world);
  await findAndRedrive(world, view, await browser.open(context, view.plugin, '/dead-letters'));
});

it('an operator confirms that the letters of an ordered handler may run out of order', async (context) => {
  await world.store(2, { properties: FAILURE });
  const handlers = [world.handler({ type: 'key-shared', ordering: 'key' })];
  const { plugin } = await LetterDashboard.start(world, { handlers });
  const page = await browser.open(context, plugin, '/dead-letters?handler=charge');
  await page.getByRole('link', { name: 'card declined' }).first().click();
  await click(page, 'Redrive group');

  await page.getByLabel('Run 1 letter out of order').check();
  await click(page, 'Redrive 1 letter');

  await page.getByText('Redrove 1').first().waitFor();
});

it('the redrive of a dead letter group is still shown after a page reload and can be cancelled, and the rest of the group can be purged', async (context) => {
  await world.store(55, { properties: FAILURE });
  const { plugin } = await LetterDashboard.start(world);
  const page = await browser.open(context, plugin, '/dead-letters?handler=charge');
  await inspect(page, '55 letters in 2 groups', 'groups');
  await page.getByRole('link', { name: 'card declined' }).first().click();
  await click(page, 'Next');
  await page.getByText('k54').waitFor();
  await click(page, 'Redrive group');
  await page.getByLabel('Letters per second').fill('0.001');
  await inspect(page, 'The handler runs in this worker', 'redrive');
  await click(page, 'Redrive 28 letters');
  await page.getByText('Running', { exact: true }).waitFor();

  await page.reload();
  await inspect(page, 'Redrove 1 of 28 letters', 'group');
  await click(page, 'Cancel redrive');
  await page.getByText('Cancelled', { exact: true }).waitFor();
  await click(page, 'Purge group');
  await page.getByText('This permanently deletes 27 letters').waitFor();
  await screenshots(page, 'letters-purge');
  await click(page, 'Purge 27 letters');

  await page.getByText('No matching letters').waitFor();
  expect(numbersOf(world.runs)).toEqual([0]);
  expect((await world.letters().groups()).groups).toMatchObject([{ fingerprint: 'odd', count: 27 }]);
});

it('the dead letter view links to the trace, leaves an invalid edit in the form and reports a redrive that fails again', async (context) => {
  await world.store(1, { properties: FAILURE });
  const view = await LetterDashboard.start(world, {}, { traceUrl: 'http://localhost/trace/{traceId}' });
  const page = await browser.open(context, view.plugin, `/dead-letters/letters/${(await view.find('k0')).id}`);
  await inspect(page, '"n": 0', 'letter');
  expect(await page.getByRole('link', { name: TRACE_ID }).getAttribute('href')).toBe(
    `http://localhost/trace/${TRACE_ID}`,
  );
  await click(page, 'Edit and redrive');
  await page.getByLabel('New payload').fill('{"n": 7');
  await click(page, 'Continue');
  await inspect(page, 'new payload is invalid JSON: line 1, column 8', 'edit');
  expect(await page.getByLabel('New payload').inputValue()).toBe('{"n": 7');
  world.outcome = () => poison('still declined');

  await page.getByLabel('New payload').fill('{"n": 7}');
  await click(page, 'Continue');
  await click(page, 'Redrive 1 letter');

  await page.getByText('Failed again', { exact: true }).waitFor();
  await screenshots(page, 'letters-failed');
  expect(await listAll(world.letters())).toMatchObject([{ payload: { n: 7 }, reason: 'still declined' }]);
});

it('the dead letter view shows markup in every field as text', async (context) => {
  const recorded = ['handler', 'subscription', 'cause', 'fingerprint', 'reason', 'stack', 'cause-chain'].map(
    (name) => `pulsework-${name}`,
  );
  const names = [...recorded, 'ORIGIN_MESSAGE_ID', MARKUP];
  const properties = Object.fromEntries(names.map((name) => [name, `${name} ${MARKUP}`]));
  await storeLetter(world, `key ${MARKUP}`, `payload ${MARKUP}`, {
    ...properties,
    REAL_TOPIC: MARKUP,
    traceparent: MARKUP,
  });
  const page = await browser.open(context, (await LetterDashboard.start(world)).plugin, '/dead-letters');

  await page.getByRole('link', { name: `reason ${MARKUP}` }).click();
  await page
    .getByRole('row', { name: `key ${MARKUP}` })
    .getByRole('link')
    .click();
  await page.getByLabel('Stack trace').waitFor();
  const shown = await page.getByRole('main').textContent();
  const textOf = (name: string): string => (name === 'pulsework-fingerprint' ? MARKUP.replace('1', '#') : MARKUP);
  for (const name of [...names, 'key', 'payload']) expect(shown).toContain(`${name} ${textOf(name)}`);
  await screenshots(page, 'letters-markup');
  await click(page, 'Purge');
  await click(page, 'Purge 1 letter');
  await page.getByRole('listitem').getByText(`reason ${MARKUP}`).waitFor();
});

it('the read-only dead letter view offers a redacted download but no actions', async (context) => {
  const padding = 'x'.repeat(100_000);
  await storeLetter(world, 'large', JSON.stringify([padding, 'secret']));
  const view = await LetterDashboard.start(
    world,
    { handlers: [world.handler({ redact: [/secret/] })] },
    { readOnly: true },
  );
  const { id } = await view.find('large');
  const page = await browser.open(context, view.plugin, `/dead-letters/letters/${id}`);

  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByText('Download', { exact: true }).click(),
  ]);

  expect(JSON.parse(await text(await download.createReadStream()))).toEqual([padding, '[redacted]']);
  expect(await page.getByRole('button', { name: /redrive|purge/i }).count()).toBe(0);
  await expect(view.count({ action: 'purge', id })).rejects.toThrow('403');
});

it('the dead letter view says when another consumer is using the topic, and lists the dead letters once the topic is free', async (context) => {
  await world.store(2);
  const listing = world.letters().list();
  await listing.next();
  const page = await browser.open(context, (await LetterDashboard.start(world)).plugin, '/dead-letters');
  await page.getByRole('searchbox').fill('unsent');

  await page.getByText('Another command, dashboard or consumer is using').waitFor();
  expect(await page.getByText('No dead letters').count()).toBe(0);
  await screenshots(page, 'letters-busy');
  await listing.return();

  await page.getByText('2 letters in 2 groups').waitFor();
  expect(await page.locator(':focus').inputValue()).toBe('unsent');
});

it('the dead letter view suggests `pulsework dashboard` when the transport cannot browse dead letters', async (context) => {
  const inner = world.transport();
  const transport: Transport = {
    name: 'custom',
    capabilities: inner.capabilities,
    maxMessageBytes: inner.maxMessageBytes,
    subscribe: (spec) => inner.subscribe(spec),
    publisher: (name, options) => inner.publisher(name, options),
    close: () => inner.close(),
  };
  const page = await browser.open(context, (await LetterDashboard.start(world, { transport })).plugin, '/dead-letters');

  expect(await page.getByText('cannot browse dead letters').textContent()).toContain('run "pulsework dashboard"');
});

it("an operator purges selected dead letters, redrives the matches of a search and purges a handler's remaining dead letters", async (context) => {
  await world.store(3, { properties: { 'pulsework-reason': 'gateway answered 503' } });
  for (const key of ['t1', 't2', 't3']) await storeLetter(world, key, '{"n":9}', { 'pulsework-reason': 'test card' });
  const view = await LetterDashboard.start(world);
  const page = await browser.open(context, view.plugin, '/dead-letters?search=a');
  for (const name of ['k0', 't1']) await page.getByRole('row', { name }).getByRole('checkbox').check();
  await inspect(page, 'Purge 2 selected', 'selection');
  await click(page, 'Purge 2 selected');
  await inspect(page, 'This permanently deletes 2 letters', 'purge-selection');
  expect(await page.getByLabel('Reasons').textContent()).toBe('1gateway answered 5031test card');
  await click(page, 'Purge 2 letters');
  await page.getByText('4 in topic order').waitFor();

  await page.getByRole('searchbox').fill('gateway');
  await click(page, 'Search');
  await inspect(page, '2 in topic order', 'search');
  await click(page, 'Redrive all matches');
  await click(page, 'Redrive 2 letters');
  await page.getByText('Redrove 2 of 2 letters').waitFor();
  await page.getByRole('searchbox').fill('');
  await click(page, 'Search');
  await page.getByLabel('Handler').selectOption('charge');
  await inspect(page, '2 letters in 1 group', 'handler');
  await click(page, 'Purge all');
  await click(page, 'Purge 2 letters');

  await page.getByText('No dead letters').waitFor();
  expect(numbersOf(world.runs)).toEqual([1, 2]);
});
