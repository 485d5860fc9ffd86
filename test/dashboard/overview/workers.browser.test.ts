// The dashboard with 200 simulated workers, which repeat the report of a real one.
import { expect, it, onTestFinished } from 'vitest';
import { dashboard } from '../../../src/dashboard.js';
import { defineHandler, poison, success } from '../../../src/index.js';
import type { Overview } from '../../../src/tools/operations/monitor/types.js';
import { screenshots, useBrowser } from '../../support/browser.js';
import { callApi } from '../../support/dashboard-api.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

const browser = useBrowser();
const WAIT = { timeout: 60_000 };

it('the dashboard totals the statistics of 200 workers with 30 handlers each, and lists a worker that stopped reporting first', async (context) => {
  const world = new World();
  const plugin = dashboard({ port: 0 });
  const handlers = Array.from({ length: 30 }, (_, n) =>
    defineHandler({
      name: `handler-${n}`,
      source: 'orders',
      subscription: `subscription-${n}`,
      handle: () => (n === 29 ? poison('card declined') : success()),
    }),
  );
  await world.start({ handlers, plugins: [plugin], status: { version: '1.4.0' } });
  onTestFinished(() => world.end());
  await world.publish('orders', 1);
  await world.clock.advanceBy(5_100);
  const report = (await world.read('pulsework-status')).map(payloadOf).at(-1) as object;
  const stalls = [{ kind: 'connection', reason: 'connection refused', durationMs: 9_000 }];
  const simulate = (id: string) =>
    world.publish('pulsework-status', { ...report, id, ...(id === 'worker-7' && { stalls }) }, { key: id });
  await simulate('crashed');
  await world.clock.advanceBy(25_000);
  for (let n = 1; n < 200; n++) await simulate(`worker-${n}`);
  const firstRequest = callApi<Overview>(plugin, 'overview');
  await expect
    .poll(() => world.clock.advanceBy(0).then(() => world.broker.stats('pulsework-control').subscriptions.size), WAIT)
    .toBe(2);
  await world.clock.advanceBy(1_000);
  await firstRequest;

  const page = await browser.open(context, plugin, '/');
  await page.getByText('200 of 200 runs failed in the last minute. Most common error: card declined').waitFor();
  const stalled = page.getByRole('listitem').filter({ hasText: 'The broker connection is down' });
  expect(await stalled.innerText()).toMatch(/connection refused\s+1 of 201 workers$/);
  expect(JSON.stringify((await callApi(plugin, 'overview')).body).length).toBeLessThan(60_000);
  await page.getByRole('link', { name: '1 worker is missing' }).click();
  const rows = page.getByRole('table', { name: 'Workers' }).locator('tbody tr');
  await expect.poll(() => rows.count(), WAIT).toBe(201);
  expect(await rows.first().innerText()).toMatch(/crashed\s+Missing\s+1\.4\.0/);
  await screenshots(page, 'workers');

  await page.evaluate(`location.hash = '/handlers/handler-29'`);
  await expect
    .poll(() => page.getByRole('table', { name: 'Recent failures' }).locator('tbody tr').count(), WAIT)
    .toBe(10);
});
