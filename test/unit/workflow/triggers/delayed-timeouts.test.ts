// How long a worker that is behind on a trigger's topic holds the timeouts of the other workers, and when that is reported.
import { expect, it, onTestFinished, vi } from 'vitest';
import { hours, minutes, seconds } from '../../../../src/index.js';
import { FakeClock } from '../../../../src/testing.js';
import { DelayedTimeouts } from '../../../../src/workflow/triggers/delayed-timeouts.js';
import { SharedLags } from '../../../../src/workflow/triggers/shared-lags.js';
import { TroubleMonitor } from '../../../../src/workflow/reporting/trouble-monitor.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords, storeIsDown } from '../../../support/workflow/memory-records.js';
import { IGNORED_STALLS } from '../../../support/workflow/worker-parts.js';

/** Another worker has been behind for `lagMs` when the timers are first checked. */
async function behindFor(lagMs: number) {
  const clock = new FakeClock();
  const { records, store } = await memoryRecords();
  const { logger, problems } = problemLog();
  const trouble = new TroubleMonitor(clock, IGNORED_STALLS);
  const onTimeoutsHeld = vi.spyOn(trouble, 'onTimeoutsHeld');
  const released: string[] = [];
  const deps = { records, clock, logger, trouble, versions: () => [], owner: 'me', scanIntervalMs: seconds(5) };
  const timeouts = new DelayedTimeouts('job', deps, (id) => void released.push(id));
  onTestFinished(() => timeouts.close());
  timeouts.lag.start();
  await clock.advanceBy(seconds(2));
  const nowMs = clock.now();
  const lag = { reason: 'paused', publishedMs: 0, sinceMs: nowMs - lagMs, expiresAtMs: nowMs + hours(1) } as const;
  await new SharedLags(records, 'job', 'other').write([lag], (others) => others);
  const check = () => {
    timeouts.request('wait', nowMs);
    return clock.advanceBy(0);
  };
  const warnings = () => problems().match(/timeouts are held/g)?.length ?? 0;
  return { clock, store, check, released, warnings, stalls: onTimeoutsHeld.mock.calls };
}

it.each([
  ['under 10 s holds all timeouts without a warning', seconds(10) - 1, [], 0, 0],
  ['10 s causes a warning', seconds(10), [], 1, 0],
  ['under 10 minutes is no stall', minutes(10) - 1, [], 1, 0],
  ['10 minutes is a stall', minutes(10), [], 1, 1],
  ['under a day still holds them', hours(24) - 1, [], 1, 1],
  ['a day releases every timeout', hours(24), ['wait'], 0, 0],
])('a lag of %s', async (_, lagMs, ...expected) => {
  const { check, released, warnings, stalls } = await behindFor(lagMs);
  await check();

  expect([released, warnings(), stalls.length]).toEqual(expected);
});

it('the lag of another worker ends at its expiry time', async () => {
  const { clock, check, released } = await behindFor(0);
  await check();
  await clock.advanceBy(hours(1) - 1);
  expect(released).toEqual([]);
  await clock.advanceBy(1);

  expect(released).toEqual(['wait']);
});

it('the warning about held timeouts is repeated once a minute', async () => {
  const { clock, check, warnings } = await behindFor(seconds(10));
  await check();
  await clock.advanceBy(seconds(59));
  expect(warnings()).toBe(1);
  await clock.advanceBy(seconds(1));

  expect(warnings()).toBe(2);
});

it('timeouts stay held while the lags cannot be read, and fire once the store is back', async () => {
  const { clock, store, check, released } = await behindFor(hours(24));
  const reads = (['get', 'read'] as const).map((method) => vi.spyOn(store, method).mockImplementation(storeIsDown));
  await check();
  expect(released).toEqual([]);
  for (const read of reads) read.mockRestore();
  await clock.advanceBy(seconds(1));

  expect(released).toEqual(['wait']);
});
