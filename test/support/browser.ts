// Opens the dashboard in Chromium. A test fails if its page throws, violates the content security policy, renders
// `MARKUP` as HTML or sends a request to another origin.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Browser, BrowserContext, Page } from 'playwright-core';
import { afterAll, expect, type TestContext } from 'vitest';
import { NO_CHROMIUM, launchChromium } from './chromium.js';
import type { DashboardAddress } from './dashboard-api.js';

/** Put this in any field that the dashboard displays. */
export const MARKUP = '"><img data-injected src=x onerror=alert(1)>';

const VIEWPORT = { width: 1360, height: 860 };
const PAGE_GUARDS = `
  addEventListener('securitypolicyviolation', (event) =>
    reportError(new Error('CSP violation: ' + event.violatedDirective + ' ' + event.blockedURI)));
  new MutationObserver(() => {
    if (document.querySelector('[data-injected]')) reportError(new Error('markup was rendered as HTML'));
  }).observe(document, { childList: true, subtree: true });`;

export interface TestBrowser {
  /** Opens a page such as `/dead-letters` in a new profile. It is signed in if the link contains a token. */
  open(
    context: Pick<TestContext, 'skip' | 'onTestFinished'>,
    dashboard: DashboardAddress,
    path?: string,
    timezoneId?: string,
  ): Promise<Page>;
}

/** Call this once at the top of a test file. Its tests share one browser process. */
export function useBrowser(): TestBrowser {
  let browser: Promise<Browser | undefined> | undefined;
  afterAll(async () => (await browser)?.close());
  return {
    async open(context, { signInUrl }, path = '/', timezoneId = 'UTC') {
      const chromium = await (browser ??= launchChromium());
      if (chromium === undefined) return context.skip(NO_CHROMIUM);
      const url = new URL(signInUrl!);
      const token = new URLSearchParams(url.hash.slice(1)).get('token');
      const profile = await chromium.newContext({ viewport: VIEWPORT, timezoneId, reducedMotion: 'reduce' });
      profile.setDefaultTimeout(60_000);
      const problems = await watchProblems(profile, url.origin);
      context.onTestFinished(async () => {
        await profile.close();
        expect(problems, 'problems in the browser').toEqual([]);
      });
      if (token !== null) {
        await profile.addInitScript(
          `if (origin === '${url.origin}') localStorage['pulsework-token:${url.pathname}'] = ${JSON.stringify(token)}`,
        );
      }
      const page = await profile.newPage();
      url.hash = path;
      await page.goto(url.href);
      return page;
    },
  };
}

async function watchProblems(profile: BrowserContext, origin: string): Promise<string[]> {
  const problems: string[] = [];
  profile.on('weberror', (error) => problems.push(error.error().stack ?? error.error().message));
  profile.on('dialog', (dialog) => {
    problems.push(`unexpected ${dialog.type()}`);
    void dialog.dismiss();
  });
  profile.on('request', (request) => {
    if (new URL(request.url()).origin !== origin) problems.push(`request to ${request.url()}`);
  });
  await profile.addInitScript(PAGE_GUARDS);
  return problems;
}

/** Runs axe-core in the light theme, and its contrast rule in the dark theme. */
export async function expectAccessible(page: Page): Promise<void> {
  if (await page.evaluate('window.axe === undefined')) {
    await page.evaluate(`${readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')};0`);
  }
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme });
    const options = {
      preload: false,
      resultTypes: ['violations'],
      ...(colorScheme === 'dark' && { runOnly: ['color-contrast'] }),
    };
    // A poll may remove an element while axe examines it, so only a lasting violation counts.
    const violations = () =>
      page.evaluate<string[]>(`axe.run(${JSON.stringify(options)}).then(({ violations }) =>
        violations.flatMap(({ id, nodes }) => nodes.map((node) => id + ': ' + node.html + ' ' + node.failureSummary)))`);
    if ((await violations()).length > 0) expect(await violations(), `${colorScheme} theme`).toEqual([]);
  }
}

/** Saves the page in both themes and at a phone's width, if PULSEWORK_SCREENSHOTS names a folder. */
export async function screenshots(page: Page, name: string): Promise<void> {
  const folder = process.env['PULSEWORK_SCREENSHOTS'];
  if (folder === undefined) return;
  const sizeBefore = page.viewportSize() ?? VIEWPORT;
  for (const variant of ['narrow', 'dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme: variant === 'dark' ? 'dark' : 'light' });
    await page.setViewportSize(variant === 'narrow' ? { width: 390, height: 800 } : { width: 1440, height: 900 });
    await page.evaluate('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))');
    await page.screenshot({ path: join(folder, `${name}-${variant}.png`), fullPage: true, caret: 'initial' });
  }
  await page.setViewportSize(sizeBefore);
}
