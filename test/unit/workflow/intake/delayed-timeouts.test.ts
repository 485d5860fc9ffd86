// How long a worker that is behind on a trigger's topic holds the timeouts of the other workers, and when that is reported.
import { expect, it, onTestFinished, vi } from 'vitest';
import { hours, minutes, seconds } from '../../../../src/index.js';
import { FakeClock } from '../../../../src/testing.js';
import { DelayedTimeouts } from '../../../../src/workflow/intake/delayed-timeouts.js';
import { writeLags } from '../../../../src/workflow/intake/shared-lags.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords, storeIsDown } from '../../../support/workflow/memory-records.js';

/** Another worker has been behind for `lagMs` when the timers are first checked. */
async function behindFor(lagMs: number) {
  const clock = new FakeClock();
  const { records, store } = await memoryRecords();
  const { logger, problems } = problemLog();
  const trouble = { onTimeoutsHeld: vi.fn<() => void>() };
  const released: string[] = [];
  const deps = { records, clock, logger, trouble: trouble as never, versions: () => [], owner: 'me' };
  const timeouts = new DelayedTimeouts('job', deps, (id) => void released.push(id));
  onTestFinished(() => timeouts.close());
  timeouts.lag.start();
  await clock.advanceBy(seconds(2));
  const nowMs = clock.now();
  const lag = { reason: 'paused', publishedMs: 0, sinceMs: nowMs - lagMs, expiresAtMs: nowMs + hours(1) } as const;
  await writeLags(records, { workflow: 'job', owner: 'other', nowMs }, [lag]);
  const check = () => {
    timeouts.request('wait', { waitsMs: nowMs, deadlinesMs: Infinity });
    timeouts.request('deadline', { waitsMs: Infinity, deadlinesMs: nowMs });
    return clock.advanceBy(0);
  };
  const warnings = () => problems().match(/timeouts are held/g)?.length ?? 0;
  return { clock, store, check, released, warnings, stalls: trouble.onTimeoutsHeld.mock.calls };
}

it.each([
  [seconds(10) - 1, [], 0, 0],
  [seconds(10), [], 1, 0],
  [minutes(1) - 1, [], 1, 0],
  [minutes(1), ['deadline'], 1, 0],
  [minutes(10) - 1, ['deadline'], 1, 0],
  [minutes(10), ['deadline'], 1, 1],
  [hours(24) - 1, ['deadline'], 1, 1],
  [hours(24), ['wait', 'deadline'], 0, 0],
])('a lag of %i ms releases %j, with %i warnings and %i stalls', async (lagMs, ...expected) => {
  const { check, released, warnings, stalls } = await behindFor(lagMs);
  await check();

  expect([released, warnings(), stalls.length]).toEqual(expected);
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

  expect(released).toEqual(['wait', 'deadline']);
});
