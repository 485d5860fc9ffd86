import { expect, it } from 'vitest';
import { TestKitClock } from '../../../../src/stores/memory/test-kit-clock.js';
import { FakeClock } from '../../../../src/testing.js';

it('a TestKitClock shows the newest borrowed clock, and its default once all are returned', () => {
  const clock = new TestKitClock(new FakeClock(1));
  const returnFirst = clock.borrow(new FakeClock(2));
  const returnSecond = clock.borrow(new FakeClock(3));
  const returnThird = clock.borrow(new FakeClock(4));
  expect(clock.now()).toBe(4);

  returnSecond();
  expect(clock.now()).toBe(4);
  returnThird();
  expect(clock.now()).toBe(2);
  returnFirst();
  expect(clock.now()).toBe(1);
});

it('the elapsed time of a TestKitClock does not jump when the clock changes', async () => {
  const kitClock = new FakeClock(0);
  const clock = new TestKitClock(new FakeClock(1_000_000));
  const startMs = clock.elapsedMs();

  const returnClock = clock.borrow(kitClock);
  await kitClock.advanceBy(500);
  returnClock();

  expect(clock.elapsedMs() - startMs).toBe(500);
});

it('a TestKitClock schedules its work on the borrowed clock', async () => {
  const kitClock = new FakeClock();
  const clock = new TestKitClock(new FakeClock());
  clock.borrow(kitClock);
  const calls: string[] = [];

  clock.setTimer(500, () => calls.push('timer'));
  clock.nextTurn(() => calls.push('turn'));
  await kitClock.advanceBy(500);

  expect(calls).toEqual(['turn', 'timer']);
});
