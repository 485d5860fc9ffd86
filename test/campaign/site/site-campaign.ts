// `site`: searches the built website in Chromium, and measures its samples in a window of 1,440 px.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { manualPages } from '../../architecture/markdown.js';
import { NO_CHROMIUM, launchChromium } from '../../support/chromium.js';
import { ROOT } from '../../support/repository-root.js';
import type { Campaign } from '../campaign.js';
import { QUERIES } from './queries.js';

const DIST = join(ROOT, 'site/dist');
/** No server listens there: the browser's requests are answered from `DIST`. */
const ORIGIN = 'http://localhost';
const MAX_MISSES = 3;
let browser: Browser | undefined;
let summary = '';

async function findMisses(page: Page): Promise<string[]> {
  const misses: string[] = [];
  await page.goto(`${ORIGIN}/index.html`, { waitUntil: 'networkidle' });
  await page.click('.DocSearch-Button');
  const hits = page.locator('a.result');
  for (const [query, answers] of Object.entries(QUERIES)) {
    await page.fill('#localsearch-input', '');
    await hits.first().waitFor({ state: 'detached' });
    await page.fill('#localsearch-input', query);
    await page.locator('a.result mark').first().waitFor({ state: 'attached' });
    const links = await Promise.all((await hits.all()).slice(0, 3).map((hit) => hit.getAttribute('href')));
    if (!answers.some((answer) => links.some((link) => link?.startsWith(`/${answer}.html`))))
      misses.push(`"${query}" finds ${links.join(', ')}`);
  }
  return misses;
}

async function findScrollingSamples(page: Page): Promise<string[]> {
  const scrolling: string[] = [];
  for (const path of manualPages) {
    await page.goto(`${ORIGIN}/${path.replace('README', 'index').replace(/md$/, 'html')}`);
    if (
      await page.evaluate<boolean>("[...document.querySelectorAll('pre')].some((e) => e.scrollWidth > e.clientWidth)")
    )
      scrolling.push(`a sample in ${path} scrolls sideways`);
  }
  return scrolling;
}

export const siteCampaign: Campaign = {
  name: 'site',
  says: 'ordinary queries find their page among the first three hits, and no sample scrolls sideways',
  defaultRuns: 1,
  runLimitMs: 600_000,
  async setUp() {
    if (!existsSync(DIST)) return 'the site is not built; run `npm run docs`';
    browser = await launchChromium();
    return browser === undefined ? NO_CHROMIUM : undefined;
  },
  async run() {
    const page = await browser!.newPage({ viewport: { width: 1440, height: 900 } });
    await page.route('**', (route) => {
      const path = join(DIST, new URL(route.request().url()).pathname);
      return existsSync(path) ? route.fulfill({ path }) : route.abort();
    });
    const misses = await findMisses(page);
    summary = [`${misses.length} of ${Object.keys(QUERIES).length} queries missed`, ...misses].join('; ');
    return [...(misses.length > MAX_MISSES ? misses : []), ...(await findScrollingSamples(page))];
  },
  summary: () => summary,
  tearDown: async () => browser?.close(),
};
