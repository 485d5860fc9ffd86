// How often a subscription asks for the backlog that health reports and metrics show.
import { expect, it } from 'vitest';
import { FakeClock } from '../../../../../src/testing.js';
import { BacklogPoller, type BacklogReading } from '../../../../../src/pulsar/client/consumer/backlog-poller.js';

function createPoller(readingAt: (second: number) => Partial<BacklogReading> = () => ({})) {
  const clock = new FakeClock(0);
  const askedAt: number[] = [];
  const source = {
    lastBacklog: undefined as BacklogReading | undefined,
    async fetchBacklogEntryCount(): Promise<void> {
      askedAt.push(clock.now() / 1_000);
      source.lastBacklog = { entries: 7, isHeld: false, atMs: clock.elapsedMs(), ...readingAt(clock.now() / 1_000) };
    },
  };
  return { poller: new BacklogPoller(clock, () => [source]), clock, askedAt, source };
}

it.each([
  ['stays the same', () => ({}), [0, 15, 45]],
  ['changes', (second: number) => ({ entries: second }), [0, 15, 30, 45, 60]],
  ['is held by this consumer', () => ({ isHeld: true }), [0, 15, 30, 45, 60]],
])('a backlog that %s is polled at its own pace', async (_, readingAt, times) => {
  const { poller, clock, askedAt } = createPoller(readingAt);
  poller.readCachedBacklog();
  await clock.advanceBy(60_000);

  expect(askedAt).toEqual(times);
});

it('polling stops five minutes after the last read, and resumes with the next', async () => {
  const { poller, clock, askedAt } = createPoller();
  poller.readCachedBacklog();
  await clock.advanceBy(45_000);
  poller.readCachedBacklog();
  await clock.advanceBy(955_000);

  expect(poller.readCachedBacklog()).toBe(7);
  expect(askedAt).toEqual([0, 15, 45, 105, 165, 225, 285, 1_000]);
});

it('a message brings the next poll forward, but starts no polling', async () => {
  const { poller, clock, askedAt } = createPoller();
  poller.onMessagesArrived();
  await clock.advanceBy(100_000);
  poller.readCachedBacklog();
  await clock.advanceBy(50_000);
  poller.onMessagesArrived();
  await clock.advanceBy(20_000);

  expect(askedAt).toEqual([100, 115, 145, 165]);
});

it('a reading from another check replaces a poll only while the backlog is idle', async () => {
  const { poller, clock, askedAt, source } = createPoller();
  poller.readCachedBacklog();
  for (const ms of [10_000, 30_000]) {
    await clock.advanceBy(ms);
    source.lastBacklog = { entries: 7, isHeld: false, atMs: clock.elapsedMs() };
  }
  await clock.advanceBy(70_000);

  expect(askedAt).toEqual([0, 15, 105]);
});

it('the backlog is unknown until the first poll has ended, and 0 without topics', async () => {
  const clock = new FakeClock();
  const poller = new BacklogPoller(clock, () => []);
  expect(poller.readCachedBacklog()).toBeUndefined();

  await clock.advanceBy(0);

  expect(poller.readCachedBacklog()).toBe(0);
});
