// How the `scale` benchmark turns calls into a rate.
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { measureRate, pause } from '../../../../bench/scale/load.js';

it.for([
  { name: 'shorter than the window', callMs: 7 },
  { name: 'longer than the window', callMs: 130 },
])('the rate is exact for calls that are $name', async ({ callMs }) => {
  const clock = new FakeClock();
  const callers = Array.from({ length: 4 }, () => () => pause(clock, callMs));

  const rate = measureRate(clock, callers, { warmUpMs: 60, windowMs: 100 });
  await clock.advanceBy(1_000);

  expect(await rate).toBeCloseTo(4 / callMs, 6);
});

it('the rate of callers that share one lock does not grow with their number', async () => {
  const clock = new FakeClock();
  let lock = Promise.resolve();
  const callers = Array.from({ length: 50 }, () => () => (lock = lock.then(() => pause(clock, 3))));

  const rate = measureRate(clock, callers, { warmUpMs: 60, windowMs: 100 });
  await clock.advanceBy(1_000);

  expect(await rate).toBeCloseTo(1 / 3, 2);
});
