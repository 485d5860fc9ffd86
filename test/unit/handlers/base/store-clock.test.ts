// The clock that workflows use follows the store's time.
import { consoleLogger } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import type { Clock } from '../../../../src/ports/clock.js';
import { StoreClock, createStoreSyncedClock } from '../../../../src/handlers/base/store-clock.js';
import { systemClock } from '../../../../src/system/system-clock.js';

const MINUTE = 60_000;

async function world(aheadMs: number) {
  const time = new FakeClock();
  const state = { aheadMs, storeAheadMs: 0, delayMs: 0, isDown: false, lines: [] as string[] };
  const local: Clock = {
    now: () => time.now() + state.aheadMs,
    elapsedMs: () => time.elapsedMs(),
    setTimer: (delayMs, run) => time.setTimer(delayMs, run),
    nextTurn: (run) => time.nextTurn(run),
  };
  const now = async (): Promise<number> => {
    if (state.isDown) throw new Error('the store is down');
    const nowMs = time.now() + state.storeAheadMs;
    if (state.delayMs > 0) await new Promise<void>((resolve) => void time.setTimer(state.delayMs, resolve));
    return nowMs;
  };
  const clock = new StoreClock(
    { name: 'db', now },
    local,
    consoleLogger({ level: 'info', write: (line) => void state.lines.push(line) }),
  );
  await clock.sync();
  /** Reads the clock once per second, as a worker does. @returns the readings */
  const run = async (seconds: number): Promise<number[]> => {
    const readings = [];
    for (let second = 0; second < seconds; second++) readings.push(await time.advanceBy(1_000).then(() => clock.now()));
    return readings;
  };
  return { time, state, clock, run };
}

it.each([5 * MINUTE, -5 * MINUTE])(
  "a worker whose clock is %i ms ahead of the store's uses the store's time and logs one clock skew warning",
  async (aheadMs) => {
    const { time, state, clock, run } = await world(aheadMs);
    expect(clock.now()).toBe(time.now());
    await run(60);

    expect(clock.now()).toBe(time.now());
    expect(state.lines).toEqual([expect.stringMatching(new RegExp(`clock skew.*${aheadMs}`))]);
  },
);

it('a jump of the local clock does not change the store-synchronised time, and the start and end of the skew are logged', async () => {
  const { time, state, clock, run } = await world(0);
  state.aheadMs = 5 * MINUTE;
  expect(clock.now()).toBe(time.now());
  await run(11);
  state.aheadMs = 0;
  await run(11);

  expect(state.lines).toEqual([expect.stringContaining('synchronise'), expect.stringContaining('has ended')]);
});

it("the worker's estimate of the store's time stays correct while the store responds slowly or is unreachable", async () => {
  const { time, state, clock, run } = await world(MINUTE);
  state.delayMs = 12_000;
  await run(60);
  state.isDown = true;
  await run(60);

  expect(clock.now()).toBe(time.now());
});

it("when the store's clock is set back, the worker's time never decreases and later matches the store's time again", async () => {
  const { time, state, clock, run } = await world(0);
  state.storeAheadMs = -20_000;
  const readings = await run(60);

  expect(readings).toEqual(readings.toSorted((a, b) => a - b));
  expect(clock.now()).toBe(time.now() - 20_000);
});

it("a configured clock overrides the store's clock, and the system clock is used if the store has none", async () => {
  const virtual = new FakeClock();
  const logger = consoleLogger();

  expect(await createStoreSyncedClock({ name: 'db', now: async () => 0 }, virtual, logger)).toBe(virtual);
  expect(await createStoreSyncedClock({ name: 'own' }, systemClock, logger)).toBe(systemClock);
});

it('a store whose time is not a number fails to open', async () => {
  const store = { name: 'own', now: async () => new Date() as unknown as number };

  await expect(createStoreSyncedClock(store, systemClock, consoleLogger())).rejects.toThrow(
    'expected epoch milliseconds',
  );
});

it("the clock asks for the store's time every ten seconds, however often it is read", async () => {
  const time = new FakeClock(0);
  const askedAtMs: number[] = [];
  const store = { name: 'db', now: async () => (askedAtMs.push(time.now()), time.now()) };
  const clock = new StoreClock(store, time, consoleLogger({ level: 'silent' }));
  await clock.sync();
  for (let step = 0; step < 5; step++) await time.advanceBy(5_000).then(() => clock.now());

  expect(askedAtMs).toEqual([0, 10_000, 20_000]);
});
