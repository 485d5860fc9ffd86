// Signing in, navigation and outages in a browser.
import type { Page } from 'playwright-core';
import { Runtime, defineHandler, poison } from 'pulsework';
import { wire } from 'pulsework/wire';
import { expect, it, vi } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../../support/browser.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { TOKEN, charge, startCommand, startWorker } from '../server-kit.js';
import { switchableBroker } from '../switchable-broker.js';

const browser = useBrowser();
const heading = (page: Page, name: string): Promise<void> => page.getByRole('heading', { name, level: 1 }).waitFor();

it('the dashboard asks for a missing token, rejects a wrong one, and then opens the requested page in every tab', async (context) => {
  const { plugin } = await startWorker({ token: TOKEN });
  const page = await browser.open(context, { signInUrl: plugin.url }, '/handlers/charge');
  await heading(page, 'Sign in');
  await page.keyboard.insertText('wrong ✓');
  await page.keyboard.press('Enter');
  await page.getByText('The token was rejected').waitFor();
  await expectAccessible(page);
  await screenshots(page, 'sign-in');

  await page.keyboard.insertText(TOKEN);
  await page.keyboard.press('Enter');
  await heading(page, 'charge');
  const tab = await page.context().newPage();
  await tab.goto(page.url());
  await heading(tab, 'charge');

  await tab.getByRole('button', { name: 'Sign out' }).click();
  await heading(page, 'Sign in');
  expect(await page.evaluate('localStorage.length')).toBe(0);
});

it('the dashboard signs in from a link under a path prefix, removes the token from the URL and supports keyboard navigation', async (context) => {
  const { plugin } = await startWorker({ token: TOKEN, publicUrl: 'http://localhost/ops/' });
  const page = await browser.open(context, { signInUrl: `${plugin.url!}ops` }, new URL(plugin.signInUrl!).hash);
  await heading(page, 'Overview');
  expect(page.url()).toBe(`${plugin.url!}ops/#/`);

  for (const key of ['Tab', 'Tab', 'Tab', 'Tab', 'Tab', 'Enter']) await page.keyboard.press(key);
  await page.locator('main:focus').waitFor();
  expect(await page.locator('header [aria-current]').textContent()).toBe('Dead letters');
  await page.goBack();
  await heading(page, 'Overview');
  await page.goto(`${plugin.url!}ops/#/handlers/%`);
  await heading(page, 'Page not found');
});

it('an old sign-in link does not replace a valid token, and a new link replaces an old one', async (context) => {
  const { plugin } = await startWorker({ token: TOKEN });
  const page = await browser.open(context, { signInUrl: plugin.url }, '/');
  const storedToken = () => page.evaluate(`localStorage['pulsework-token:/']`);
  await page.goto(`${plugin.url!}#token=of-an-earlier-process`);
  await page.getByText('The token was rejected').waitFor();
  await page.goto(plugin.signInUrl!);
  await expect.poll(storedToken).toBe(TOKEN);

  const tab = await page.context().newPage();
  await tab.goto(`${plugin.url!}#token=of-an-earlier-process`);

  await tab.getByText('That sign-in link is out of date').waitFor();
  await heading(tab, 'Overview');
  expect(await storedToken()).toBe(TOKEN);
});

it('the dashboard marks its data as stale while the server is unreachable, and recovers', async (context) => {
  const page = await browser.open(context, (await startWorker()).plugin);
  const handler = page.getByRole('link', { name: 'charge' }).first();
  await handler.waitFor();

  await page.context().setOffline(true);
  await page.getByText('The dashboard server did not answer').first().waitFor();
  await page.getByText('Offline', { exact: true }).waitFor();
  expect(await handler.isVisible()).toBe(true);
  await screenshots(page, 'offline');

  await page.context().setOffline(false);
  await page.getByText('Showing data from').first().waitFor({ state: 'hidden' });
});

it('`pulsework dashboard` starts while the broker is down, and shows when it comes up and goes down again', async (context) => {
  const broker = await switchableBroker();
  const { serviceUrl } = broker;
  const setup = { env: { PULSAR_URL: serviceUrl }, config: { handlers: [charge] } };
  await broker.start();
  const handle = vi.fn(() => poison('invalid'));
  const failing = defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle });
  const worker = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [failing] });
  await runCli(['publish', 'orders', '-d', '1'], setup);
  await expect.poll(() => handle).toHaveBeenCalled();
  await worker.drain();
  await broker.close();

  const command = await startCommand(['dashboard', '--port', '0'], setup);
  const page = await browser.open(context, command);
  const outage = page.getByText('The broker is unreachable');
  await outage.waitFor();
  await screenshots(page, 'broker-down');

  await broker.start();
  await page.getByRole('link', { name: /charge: \d+ dead letter/ }).waitFor();
  await outage.waitFor({ state: 'hidden' });

  await broker.close();
  await outage.waitFor();
  expect(await command.stop()).toBe(0);
});
