// Releasing a resource that arrives after the call timeout.
import { expect, it } from 'vitest';
import { sleep } from '../../../../src/core/base/async/waits.js';
import { TimedCalls } from '../../../../src/handlers/base/timed-calls.js';
import { FakeClock } from '../../../../src/testing/faults/fake-clock.js';

it.each([
  ['returns a resource that arrives in time', 99, 'lock', []],
  ['releases a resource that arrives after the timeout', 101, 'CALL_TIMED_OUT', ['lock']],
])('acquire %s', async (_, arrivalMs, expectedResult, expectedReleases) => {
  const clock = new FakeClock();
  const calls = new TimedCalls(clock, 100, { stalled: () => () => undefined });
  const released: string[] = [];
  const lock = (): Promise<string> => sleep(clock, arrivalMs).then(() => 'lock');
  const failToRelease = (late: string): never => {
    released.push(late);
    throw new Error('the store is down');
  };

  const result = calls
    .acquire('locking', lock, failToRelease)
    .catch((error: unknown) => (error as { code: string }).code);
  await clock.advanceBy(200);

  expect([await result, released]).toEqual([expectedResult, expectedReleases]);
});
