// `site`: searches the built website in Chromium, measures its samples in a window of 1,440 px, and follows its redirects.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { manualPages } from '../../architecture/markdown.js';
import { NO_CHROMIUM, launchChromium } from '../../support/chromium.js';
import { ROOT } from '../../support/repository-root.js';
import type { Campaign } from '../campaign.js';
import { MORE_TASK_QUERIES, QUERIES, TASK_QUERIES, type Queries } from './queries.js';

const DIST = join(ROOT, 'site/dist');
/** No server listens there: the browser's requests are answered from `DIST`. */
const ORIGIN = 'http://localhost';
const SEARCHES = [
  { name: 'short queries', queries: QUERIES, maxMisses: 3 },
  { name: 'queries for tasks', queries: TASK_QUERIES, maxMisses: 5 },
  { name: 'queries for more tasks', queries: MORE_TASK_QUERIES, maxMisses: 5 },
];
let browser: Browser | undefined;
const results: string[] = [];

async function findMisses(page: Page, queries: Queries): Promise<string[]> {
  const misses: string[] = [];
  await page.goto(`${ORIGIN}/index.html`, { waitUntil: 'networkidle' });
  await page.click('.DocSearch-Button');
  const hits = page.locator('a.result');
  for (const [query, answers] of Object.entries(queries)) {
    await page.fill('#localsearch-input', '');
    await hits.first().waitFor({ state: 'detached' });
    await page.fill('#localsearch-input', query);
    await page.locator('a.result mark').first().waitFor({ state: 'attached' });
    const links = await Promise.all((await hits.all()).slice(0, 3).map((hit) => hit.getAttribute('href')));
    if (!answers.some((answer) => links.some((link) => link?.startsWith(`/${answer}.html`)))) {
      misses.push(`"${query}" finds ${links.join(', ')}`);
    }
  }
  return misses;
}

async function findScrollingSamples(page: Page): Promise<string[]> {
  const scrolling: string[] = [];
  for (const path of manualPages) {
    await page.goto(`${ORIGIN}/${path.replace('README', 'index').replace(/md$/, 'html')}`);
    if (
      await page.evaluate<boolean>("[...document.querySelectorAll('pre')].some((e) => e.scrollWidth > e.clientWidth)")
    ) {
      scrolling.push(`a sample in ${path} scrolls sideways`);
    }
  }
  return scrolling;
}

async function findBrokenRedirects(page: Page): Promise<string[]> {
  const movedPages = JSON.parse(readFileSync(join(ROOT, 'site/moved-pages.json'), 'utf8')) as Record<string, string>;
  const urlOf = (path: string): string => `${ORIGIN}/${path.replace('.md', '.html')}`;
  const broken: string[] = [];
  for (const [from, to] of Object.entries(movedPages)) {
    await page.goto(urlOf(from), { waitUntil: 'commit' });
    await page.locator('.vp-doc h1').waitFor();
    // The title appears before the browser has parsed the later headings.
    await page.waitForLoadState('domcontentloaded');
    const anchor = to.split('#')[1];
    const hasAnchor = anchor === undefined || (await page.locator(`[id="${anchor}"]`).count()) > 0;
    if (page.url() !== urlOf(to) || !hasAnchor) broken.push(`${from} does not lead to ${to}`);
  }
  return broken;
}

export const siteCampaign: Campaign = {
  name: 'site',
  says: 'ordinary queries find their page among the first three hits, no sample scrolls sideways, and removed pages redirect',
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
    const violations: string[] = [];
    for (const { name, queries, maxMisses } of SEARCHES) {
      const misses = await findMisses(page, queries);
      results.push([`${misses.length} of ${Object.keys(queries).length} ${name} missed`, ...misses].join('; '));
      if (misses.length > maxMisses) violations.push(...misses);
    }
    return [...violations, ...(await findScrollingSamples(page)), ...(await findBrokenRedirects(page))];
  },
  summary: () => results.join('\n'),
  tearDown: async () => browser?.close(),
};
