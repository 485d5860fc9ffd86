// `npm run docs:pictures`: runs the demo, and retakes the dashboard's pictures in docs/images. It needs Chromium.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { NO_CHROMIUM, launchChromium } from '../test/support/chromium.js';
import { ROOT } from '../test/support/repository-root.js';

interface Picture {
  readonly name: string;
  readonly path: string;
  /** The picture ends below the first card with this text. */
  readonly lastCard: string;
  readonly width: number;
}

const PICTURES: readonly Picture[] = [
  { name: 'dashboard', path: '/', lastCard: 'Topology', width: 1360 },
  { name: 'dashboard-handler', path: '/handlers/create-invoice', lastCard: 'time in the handler', width: 1200 },
  { name: 'dashboard-dead-letters', path: '/dead-letters', lastCard: 'no exchange rate', width: 1200 },
  { name: 'dashboard-workflow', path: '/workflows/fulfilment/order-1060', lastCard: 'Timeline', width: 1200 },
];
/** The charts show the last minute. */
const TRAFFIC_MS = 65_000;
/** Charts and the topology are drawn after their data arrives. */
const DRAWING_MS = 2_000;
const MARGIN_PX = 10;

async function readSignInUrl(output: NodeJS.ReadableStream): Promise<URL> {
  for await (const line of createInterface(output)) {
    if (line.startsWith('Dashboard: ')) return new URL(line.slice('Dashboard: '.length));
  }
  throw new Error('the demo ended without printing its link');
}

async function take(page: Page, origin: string, { name, path, lastCard, width }: Picture): Promise<void> {
  await page.setViewportSize({ width, height: 900 });
  await page.goto(`${origin}/#${path}`);
  const card = page.locator('.card', { hasText: lastCard }).first();
  await card.waitFor();
  await sleep(DRAWING_MS);
  const box = await card.boundingBox();
  if (box === null) throw new Error(`${path} no longer shows "${lastCard}"`);
  const clip = { x: 0, y: 0, width, height: box.y + box.height + MARGIN_PX };
  await page.screenshot({ path: join(ROOT, 'docs/images', `${name}.png`), fullPage: true, clip });
  console.log(`docs/images/${name}.png`);
}

const browser = await launchChromium();
if (browser === undefined) throw new Error(NO_CHROMIUM);
const demo = spawn(process.execPath, ['--import', 'tsx', 'examples/demo/main.ts'], {
  cwd: ROOT,
  stdio: ['ignore', 'pipe', 'inherit'],
});
try {
  const url = await readSignInUrl(demo.stdout);
  const page = await browser.newPage({ timezoneId: 'UTC', colorScheme: 'light', reducedMotion: 'reduce' });
  await page.goto(url.href);
  await sleep(TRAFFIC_MS);
  for (const picture of PICTURES) await take(page, url.origin, picture);
} finally {
  demo.kill();
  await browser.close();
}
