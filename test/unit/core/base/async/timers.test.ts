// Alarm and PollingLoop, in virtual time.
import { beforeEach, describe, expect, it } from 'vitest';
import { Alarm, PollingLoop } from '../../../../../src/core/base/async/timers.js';
import { sleep } from '../../../../../src/core/base/async/waits.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';

let clock: FakeClock;
let runsAtMs: number[];
let startedMs: number;
beforeEach(() => {
  clock = new FakeClock();
  runsAtMs = [];
  startedMs = clock.now();
});

const recordRun = (): void => void runsAtMs.push(clock.now() - startedMs);

describe('Alarm', () => {
  it.each([
    ['set replaces the pending call', (alarm: Alarm) => alarm.set(30), [30]],
    ['ensureSet keeps the pending call', (alarm: Alarm) => alarm.ensureSet(5), [10]],
    ['a negative delay is due at once', (alarm: Alarm) => alarm.set(-5), [0]],
    ['an infinite delay sets no timer', (alarm: Alarm) => alarm.set(Infinity), []],
    ['cancel drops the pending call', (alarm: Alarm) => alarm.cancel(), []],
  ])('%s', async (_, change, expected) => {
    const alarm = new Alarm(clock, recordRun);
    alarm.set(10);

    change(alarm);
    await clock.advanceBy(100);

    expect([runsAtMs, alarm.isSet, clock.pendingTimers]).toEqual([expected, false, []]);
  });

  it('can be set from its own callback, until it is closed', async () => {
    const alarm: Alarm = new Alarm(clock, () => {
      recordRun();
      if (runsAtMs.length === 2) alarm.close();
      alarm.ensureSet(10);
    });

    alarm.set(10);
    await clock.advanceBy(100);

    expect(runsAtMs).toEqual([10, 20]);
  });
});

describe('PollingLoop', () => {
  const runFor25Ms = (): Promise<void> => {
    recordRun();
    return sleep(clock, 25);
  };

  it('pauses after the end of each run, and ignores a second start', async () => {
    const loop = new PollingLoop(clock, 10, runFor25Ms);

    loop.start();
    await clock.advanceBy(15);
    loop.start();
    await clock.advanceBy(70);

    expect(runsAtMs).toEqual([10, 45, 80]);
  });

  it('asks for each pause, and can be stopped by its task', async () => {
    const loop: PollingLoop = new PollingLoop(
      clock,
      () => 10 * (runsAtMs.length + 1),
      () => {
        recordRun();
        if (runsAtMs.length === 3) loop.stop();
      },
    );

    loop.start();
    await clock.advanceBy(1_000);

    expect(runsAtMs).toEqual([10, 30, 60]);
  });

  it.each(['stop', 'close'] as const)('sets no timer after a run that was in progress during %s', async (end) => {
    const loop = new PollingLoop(clock, 10, runFor25Ms);
    loop.start();
    await clock.advanceBy(15);

    loop[end]();
    await clock.advanceBy(100);

    expect([runsAtMs, clock.pendingTimers]).toEqual([[10], []]);
  });

  it.each([
    ['starts again after stop', 'stop', [10, 130]],
    ['does not start again after close', 'close', [10]],
  ] as const)('%s', async (_, end, expected) => {
    const loop = new PollingLoop(clock, () => (runsAtMs.length === 0 ? 10 : 115), runFor25Ms);
    loop.start();
    await clock.advanceBy(15);

    loop[end]();
    loop.start();
    await clock.advanceBy(200);

    expect(runsAtMs).toEqual(expected);
  });
});
