// A limiter's state stays small with many holders, keys and waiters, and the holders outside that state still count.
import { days } from 'pulsework';
import { expect, it, vi } from 'vitest';
import { byKeys, createLimiterSite, range } from '../../support/workflow/limiter-site.js';
import { current } from '../../support/workflow/two-releases.js';

it.each([
  ['300 holders', { concurrency: 300 }, 310, 300, 4_000],
  ['60 keys with waiters', byKeys(60, 1), 120, 60, 4_000],
  ['1,200 waiters', { concurrency: 5 }, 1_205, 5, 12_000],
])('a limiter with %s writes a small state', async (_, limits, count, holders, maxBytes) => {
  const site = createLimiterSite(limits);
  const write = vi.spyOn(site.store, 'write');
  const worker = await site.deploy(current);
  await worker.start(range(count));
  expect(Math.max(...write.mock.calls.map(([, { consumed }]) => consumed.length))).toBeLessThanOrEqual(500);
  write.mockClear();
  await worker.finish([1, 3]);

  expect(site.active.size).toBe(holders);
  expect(Math.max(...write.mock.calls.map(([, { change }]) => JSON.stringify(change).length))).toBeLessThan(maxBytes);
});

it.each([
  ['a workflow type', { concurrency: 40 }],
  ['a key', byKeys(1, 40)],
])('a limit of 40 for %s admits no 41st run after its limiter has been idle for days', async (_, limits) => {
  const site = createLimiterSite(limits);
  const worker = await site.deploy(current);
  await worker.start(range(40));
  // Idle limiters are deleted unless they are in use. This one has all its holders in a page, and no waiter.
  await site.clock.advanceBy(days(3));
  await worker.start([40]);
  expect(site.active).toEqual(new Set(range(40)));

  await worker.finish([0]);
  expect(site.active).toContain(40);
  expect(site.maxActiveCount()).toBe(40);
});
