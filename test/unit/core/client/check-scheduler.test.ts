// When periodic checks run, and which of them share a request.
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { CheckScheduler, type CheckOptions, type CheckResult } from '../../../../src/core/client/check-scheduler.js';

const EPOCH_MS = new FakeClock().elapsedMs();

function start(clock: FakeClock, options: Partial<CheckOptions> = {}) {
  const state = { result: 'unchanged' as CheckResult, runs: [] as number[] };
  const run = () => (state.runs.push(clock.elapsedMs() - EPOCH_MS), Promise.resolve(state.result));
  const check = CheckScheduler.of(clock).add({ minPauseMs: 10, maxPauseMs: 40, run, ...options });
  check.wake();
  return Object.assign(state, check);
}

it('a check backs off to its longest pause, and returns to its shortest after a change', async () => {
  const clock = new FakeClock();
  const check = start(clock);
  await clock.advanceBy(110);
  check.result = 'active';
  await clock.advanceBy(60);

  expect(check.runs).toEqual([10, 30, 70, 110, 150, 160, 170]);
});

it('waking shortens a long pause, but never postpones a run', async () => {
  const clock = new FakeClock();
  const check = start(clock);
  await clock.advanceBy(75);
  for (let step = 0; step < 4; step++) {
    check.wake();
    await clock.advanceBy(5);
  }

  expect(check.runs).toEqual([10, 30, 70, 85, 95]);
});

it('a finished check runs again only if it is woken, also during its last run', async () => {
  const clock = new FakeClock();
  let runs = 0;
  const run = () => (++runs === 1 && check.wake(), Promise.resolve('finished' as const));
  const check: ReturnType<typeof start> = start(clock, { run });
  await clock.advanceBy(100);
  expect([runs, clock.pendingTimers]).toEqual([2, []]);

  check.close();
  check.wake();
  expect(clock.pendingTimers).toEqual([]);
});

it.for([10, 30])('the checks of one subject come to run together, after starting %i ms apart', async (offsetMs) => {
  const clock = new FakeClock();
  const subject = { client: {}, name: 'orders' };
  const first = start(clock, { subject, minPauseMs: 40 });
  await clock.advanceBy(offsetMs);
  const second = start(clock, { subject, minPauseMs: 40 });
  const otherClient = start(clock, { subject: { ...subject, client: {} }, minPauseMs: 40 });
  await clock.advanceBy(200);

  expect(second.runs.slice(-3)).toEqual(first.runs.slice(-3));
  expect(otherClient.runs).toEqual([40, 80, 120, 160, 200].map((ms) => ms + offsetMs));
});

it('equal questions share a request only while it is pending', async () => {
  const scheduler = CheckScheduler.of(new FakeClock());
  const client = {};
  let requests = 0;
  const ask = (name: string) => scheduler.ask({ client, name }, () => Promise.resolve(++requests));

  expect(await Promise.all([ask('a'), ask('a'), ask('b')])).toEqual([1, 1, 2]);
  expect(await ask('a')).toBe(3);
});

it('the longest pause can change while a check runs', async () => {
  const clock = new FakeClock();
  let maxPauseMs = 10;
  const check = start(clock, { maxPauseMs: () => maxPauseMs });
  await clock.advanceBy(25);
  maxPauseMs = 20;
  await clock.advanceBy(50);

  expect(check.runs).toEqual([10, 20, 30, 50, 70]);
});

it('a check joins the run of a peer after half of its pause, unless it has finished', async () => {
  const clock = new FakeClock();
  const subject = { client: {}, name: 'topic' };
  const slow = start(clock, { subject, minPauseMs: 20 });
  const finished = start(clock, { subject });
  start(clock, { subject, maxPauseMs: 10 });
  finished.result = 'finished';
  await clock.advanceBy(35);

  expect([slow.runs, finished.runs]).toEqual([[10, 30], [10]]);
});

it('a check that is woken during a slow run does not overlap with itself', async () => {
  const clock = new FakeClock();
  const runs: number[] = [];
  const run = () =>
    new Promise<CheckResult>((resolve) => {
      runs.push(clock.elapsedMs() - EPOCH_MS);
      clock.setTimer(50, () => resolve('finished'));
    });
  const check = start(clock, { run });
  await clock.advanceBy(15);
  check.wake();
  await clock.advanceBy(200);

  expect(runs).toEqual([10, 70]);
});

it('a new check still runs with its peer after another peer has closed', async () => {
  const clock = new FakeClock();
  const options = { subject: { client: {}, name: 'topic' }, minPauseMs: 40 };
  start(clock, options);
  start(clock, options).close();
  await clock.advanceBy(10);
  const late = start(clock, options);
  await clock.advanceBy(75);

  expect(late.runs).toEqual([40, 80]);
});
