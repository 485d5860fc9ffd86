// sleep, in virtual time.
import { expect, it } from 'vitest';
import { sleep } from '../../../../../src/core/base/async/waits.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';

it('sleep resolves after its delay and not before', async () => {
  const clock = new FakeClock();
  let isOver = false;
  void sleep(clock, 100).then(() => (isOver = true));

  await clock.advanceBy(99);
  expect(isOver).toBe(false);
  await clock.advanceBy(1);
  expect(isOver).toBe(true);
});

it.each(['before', 'during'])(
  'sleep resolves and cancels its timer when the signal aborts %s the wait',
  async (when) => {
    const clock = new FakeClock();
    const controller = new AbortController();

    if (when === 'before') controller.abort();
    const sleeping = sleep(clock, 100, controller.signal);
    controller.abort();
    await sleeping;

    expect(clock.pendingTimers).toEqual([]);
  },
);
