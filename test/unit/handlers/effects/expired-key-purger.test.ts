// The schedule on which expired idempotency keys are deleted.
import { expect, it } from 'vitest';
import { hours } from '../../../../src/core/base/options.js';
import { startPurgingExpiredKeys } from '../../../../src/handlers/effects/expired-key-purger.js';
import { FakeClock } from '../../../../src/testing/faults/fake-clock.js';

it('purges after 10 s, again at once while keys remain, and then every hour, also after a failure', async () => {
  const clock = new FakeClock();
  const startedMs = clock.now();
  const purgesAtMs: number[] = [];
  const warnings: string[] = [];
  const purgeExpired = async (): Promise<boolean> => {
    const count = purgesAtMs.push(clock.now() - startedMs);
    if (count === 2) throw new Error('the store is down');
    return count === 1;
  };
  const store = { name: 'keys', purgeExpired };
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, warn: (line: string) => void warnings.push(line), error: ignore };

  const stop = startPurgingExpiredKeys([store, undefined, store], { clock, logger });
  await clock.advanceBy(hours(2.5));
  stop();

  expect(purgesAtMs).toEqual([10_000, 10_000, 10_000 + hours(1), 10_000 + hours(2)]);
  expect(warnings).toEqual(['expired idempotency keys were not deleted']);
  expect(clock.pendingTimers).toEqual([]);
});

it('warns about a purge that never ends, and still purges every hour', async () => {
  const clock = new FakeClock();
  const warnings: string[] = [];
  let calls = 0;
  const purgeExpired = (): Promise<boolean> => (++calls === 1 ? new Promise(() => undefined) : Promise.resolve(false));
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, warn: (line: string) => void warnings.push(line), error: ignore };

  const stop = startPurgingExpiredKeys([{ name: 'keys', purgeExpired }], { clock, logger });
  await clock.advanceBy(hours(2.5));
  stop();

  expect(calls).toBe(3);
  expect(warnings).toEqual(['deleting expired idempotency keys has not finished after an hour; trying again']);
  expect(clock.pendingTimers).toEqual([]);
});
