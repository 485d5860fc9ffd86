// When a process waits for the calls that are still on a workflow's topic, and when it stops waiting.
import { expect, it, vi } from 'vitest';
import { PulseworkError, minutes, seconds } from '../../../../src/index.js';
import { FakeClock } from '../../../../src/testing.js';
import { QueuedCalls } from '../../../../src/workflow/intake/queued-calls.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';

const JOB = { name: 'job', id: 'a' };
const READ = { label: 'reading', access: 'read' } as const;
const CALL = { v: 1, id: 'a', kind: 'signal', eventId: 'e', pulseworkCallId: 'call' } as const;

async function twoProcesses() {
  const clock = new FakeClock();
  const { records, store } = await memoryRecords();
  const { logger, problems } = problemLog();
  const barriers: string[] = [];
  const deps = { clock, logger, records, newSeed: () => `barrier ${barriers.length}` };
  const publish = (_: unknown, callId: string) => (barriers.push(callId), Promise.resolve(true));
  const [calls, other] = [new QueuedCalls(deps, publish), new QueuedCalls(deps, publish)];
  const recover = async (each = calls) => (each.onOutage(), each.observe(READ, Promise.resolve()));
  const check = async (dueMs?: number) => (await Promise.all([calls.check(JOB, dueMs), clock.advanceBy(0)]))[0];
  return { clock, store, calls, other, barriers, problems, recover, check };
}

it.each([
  ['read', 'STORE_FAILED', true],
  ['write', 'STORE_FAILED', false],
  ['read', 'an unknown error', true],
  ['write', 'an unknown error', false],
  ['write', 'STORE_UNREACHABLE', true],
  ['write', 'STORE_FULL', true],
  ['write', 'CALL_TIMED_OUT', true],
  ['read', 'STORE_FORMAT_UNKNOWN', false],
] as const)('a %s that fails with %s indicates an outage: %s', async (access, code, isOutage) => {
  const { calls } = await twoProcesses();
  const error = code === 'an unknown error' ? new Error(code) : new PulseworkError(code, 'failed');

  await expect(calls.observe({ ...READ, access }, Promise.reject(error))).rejects.toBe(error);
  expect(calls.mayExistFor(JOB)).toBe(isOutage);
});

it.each([
  ['a call that is two seconds old', {}, 2_000, true],
  ['a younger call', {}, 1_999, false],
  ['an event of another service', { pulseworkCallId: undefined }, 2_000, false],
  ['a termination', { kind: 'terminate' }, 2_000, false],
  ['a resumption', { kind: 'resume' }, 2_000, false],
])(
  'a worker infers a missed outage only from a late call that would have been queued: %s',
  async (_, fields, ageMs, isOutage) => {
    const { calls, clock } = await twoProcesses();
    calls.onTopicEvent('job', { ...CALL, ...fields } as never, clock.now() - ageMs);

    expect(calls.mayExistFor(JOB)).toBe(isOutage);
  },
);

it('a late call from a known outage does not prolong that outage', async () => {
  const { calls, clock, recover } = await twoProcesses();
  await recover();
  const endMs = clock.now();
  await clock.advanceBy(seconds(5));
  calls.onTopicEvent('job', CALL, endMs);
  await calls.observe(READ, Promise.resolve());

  expect(calls.lastOutageMs).toBe(endMs);
});

it('the start of a worker delays only the work that was due before it', async () => {
  const { calls, clock } = await twoProcesses();
  calls.onWorkerStart();

  expect([clock.now() - 1, clock.now(), undefined].map((dueMs) => calls.mayExistFor(JOB, dueMs))).toEqual([
    true,
    false,
    false,
  ]);
});

it.each([
  ['the same process', 'calls'],
  ['another process', 'other'],
] as const)('the wait ends when %s receives the barrier', async (_, receiver) => {
  const world = await twoProcesses();
  await world.recover();
  expect(await world.check()).toBe(20);
  expect(await world.calls.onBarrier(JOB, 'of another process')).toBe(false);
  expect(await world.check()).toBe(20);

  expect(await world[receiver].onBarrier(JOB, 'barrier 0')).toBe(receiver === 'calls');
  expect([await world.check(), world.barriers]).toEqual([undefined, ['barrier 0']]);
});

it.each([
  [minutes(2) - 1, 1],
  [minutes(2), 0],
])('%i ms after an outage, a workflow sends %i barriers', async (ms, count) => {
  const { calls, clock, recover, check, barriers } = await twoProcesses();
  await recover();
  await clock.advanceBy(ms);
  await check();

  expect([barriers.length, calls.mayExistFor({ ...JOB, id: 'b' })]).toEqual([count, count > 0]);
});

it.each([
  ['the outage', 0, 1],
  ['after the outage', 1, 0],
])(
  'the other workers wait only while one still stores events from the outage: its events are from %s',
  async (_, afterMs, count) => {
    const { other, clock, store, recover, check, barriers } = await twoProcesses();
    await Promise.all([recover(), recover(other)]);
    const publishedMs = clock.now() + afterMs;
    await clock.advanceBy(minutes(5));
    const append = vi.spyOn(store, 'append');
    for (let repeat = 0; repeat < 3; repeat++)
      other.onTopicEvent('job', { ...CALL, pulseworkCallId: undefined }, publishedMs);
    await clock.advanceBy(0);
    expect(append).toHaveBeenCalledTimes(count);
    await check();

    expect(barriers).toHaveLength(count);
  },
);

it('no barrier is sent while the store is still down', async () => {
  const { calls, store, barriers } = await twoProcesses();
  calls.onOutage();
  vi.spyOn(store, 'append').mockRejectedValue(new Error('still down'));

  await expect(calls.check(JOB)).rejects.toThrow('still down');
  expect(barriers).toEqual([]);
});

it.each([
  ['a store outage', (calls: QueuedCalls) => (calls.onOutage(), calls.observe(READ, Promise.resolve()))],
  ["before this worker's start", (calls: QueuedCalls) => (calls.onWorkerStart(), Promise.resolve())],
])('a barrier that takes ten seconds causes a warning about events from %s', async (origin, begin) => {
  const { calls, clock, check, problems } = await twoProcesses();
  await begin(calls);
  await check(0);
  await clock.advanceBy(seconds(10) - 1);
  await check(0);
  expect(problems()).toBe('');
  await clock.advanceBy(1);
  await check(0);

  expect(problems()).toContain(`events from ${origin} are still queued`);
});
