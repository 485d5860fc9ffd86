// When a worker waits for the events that are still on a workflow's topic, and when it stops waiting.
import { describe, expect, it, vi } from 'vitest';
import { PulseworkError, minutes, seconds } from '../../../../src/index.js';
import { FakeClock } from '../../../../src/testing.js';
import type { EventMessage } from '../../../../src/workflow/events/event-message.js';
import { TopicCatchUp } from '../../../../src/workflow/intake/topic-catch-up.js';
import { memoryRecords, storeIsDown } from '../../../support/workflow/memory-records.js';
import { SILENT_LOGGER } from '../../../support/workflow/worker-parts.js';

const JOB = { name: 'job', id: 'a' };
const OTHER_JOB = { name: 'job', id: 'b' };
const OLD_RUN = { createdMs: 0 };
const READ = { label: 'reading', access: 'read' } as const;
const FOREIGN_EVENT = { v: 1, id: 'a', kind: 'signal', eventId: 'e' } as const;
const CALL = { ...FOREIGN_EVENT, pulseworkCallId: 'call' } as const;

/** Processes that share a clock and a store. The clock starts on a whole minute. */
async function world() {
  const clock = new FakeClock(minutes(10));
  const { records, store } = await memoryRecords();
  /** Both the read and the write of a receipt are appends. */
  const append = vi.spyOn(store, 'append');
  let seedCount = 0;

  function startProcess(confirm: () => Promise<boolean> = async () => true) {
    const barriers: string[] = [];
    const warnings: string[] = [];
    const logger = { ...SILENT_LOGGER, warn: (message: string) => void warnings.push(message) };
    const deps = { clock, logger, records, newSeed: () => `barrier-${++seedCount}` };
    const calls = new TopicCatchUp(deps, (_, callId) => (barriers.push(callId), confirm()));
    const storeAnswers = () => calls.observe(READ, Promise.resolve());
    return {
      calls,
      barriers,
      warnings,
      storeAnswers,
      seeOutage: () => (calls.onOutage(), storeAnswers()),
      /** Returns the delay until the next check, or undefined if the workflow may run. */
      check: async () => (await Promise.all([calls.check(JOB), clock.advanceBy(0)]))[0],
    };
  }
  const countStoredReceipts = () => append.mock.calls.filter(([, , { keepMs }]) => keepMs > 0).length;
  return { clock, records, append, countStoredReceipts, startProcess, ...startProcess() };
}

describe('a failed store call', () => {
  it.each([
    ['read', 'indicates', 'STORE_FAILED'],
    ['write', 'does not indicate', 'STORE_FAILED'],
    ['read', 'indicates', 'an unknown error'],
    ['write', 'does not indicate', 'an unknown error'],
    ['write', 'indicates', 'STORE_UNREACHABLE'],
    ['write', 'indicates', 'STORE_FULL'],
    ['write', 'indicates', 'STORE_NOT_WRITABLE'],
    ['write', 'indicates', 'CALL_TIMED_OUT'],
    ['read', 'does not indicate', 'STORE_FORMAT_UNKNOWN'],
    ['read', 'does not indicate', 'ILLEGAL_STATE'],
  ] as const)('that is a %s %s an outage if it fails with %s', async (access, verdict, code) => {
    const { calls } = await world();
    const error = code === 'an unknown error' ? new Error(code) : new PulseworkError(code, 'failed');

    await expect(calls.observe({ ...READ, access }, Promise.reject(error))).rejects.toBe(error);

    expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(verdict === 'indicates');
  });

  it('does not indicate an outage if it has read a damaged row', async () => {
    const { calls } = await world();
    const error = new PulseworkError('STORE_FAILED', 'failed', { cause: new SyntaxError('not JSON') });

    await expect(calls.observe(READ, Promise.reject(error))).rejects.toBe(error);

    expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(false);
  });
});

describe('an event on the topic', () => {
  const NEVER_QUEUED: [string, EventMessage][] = [
    ['an event of another service', FOREIGN_EVENT],
    ['a termination', { ...CALL, kind: 'terminate' }],
    ['a resumption', { ...CALL, kind: 'resume' }],
  ];

  it.each([
    ['reveals a missed outage if it is a call that is two seconds old', seconds(2), true],
    ['reveals no outage if it is a younger call', seconds(2) - 1, false],
  ])('%s', async (_, ageMs, isOutage) => {
    const { calls, clock, countStoredReceipts } = await world();

    calls.onTopicEvent('job', CALL, clock.now() - ageMs);

    expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(isOutage);
    expect(countStoredReceipts()).toBe(0);
  });

  describe.each([seconds(2), minutes(1)])('that is %i ms old', (ageMs) => {
    it.each(NEVER_QUEUED)('reveals no outage if it is %s', async (_, event) => {
      const { calls, clock, countStoredReceipts } = await world();

      calls.onTopicEvent('job', event, clock.now() - ageMs);

      expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(false);
      expect(countStoredReceipts()).toBe(0);
    });
  });

  it.each([
    ['does not prolong a known outage if it is a late call from that outage', 0, 0],
    ['prolongs a known outage if it is a late call from after that outage', 1, seconds(5)],
  ])('%s', async (_, afterMs, movedMs) => {
    const { clock, calls, seeOutage, storeAnswers } = await world();
    await seeOutage();
    const endMs = clock.now();
    await clock.advanceBy(seconds(5));

    calls.onTopicEvent('job', CALL, endMs + afterMs);
    await storeAnswers();

    expect(calls.lastOutageMs).toBe(endMs + movedMs);
  });
});

it('only a run that began before the end of an outage waits for its events', async () => {
  const { calls, clock, seeOutage } = await world();
  expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(false);

  await seeOutage();

  expect(calls.mayExistFor(JOB, { createdMs: clock.now() - 1 })).toBe(true);
  expect(calls.mayExistFor(JOB, { createdMs: clock.now() })).toBe(false);
});

it.each<{ name: string; event: EventMessage; ageMs: number; waits: boolean }>([
  { name: 'a start from that outage', event: { ...FOREIGN_EVENT, kind: 'start' }, ageMs: 1, waits: true },
  { name: 'a start from after that outage', event: { ...FOREIGN_EVENT, kind: 'start' }, ageMs: 0, waits: false },
  { name: "a client's start from that outage", event: { ...CALL, kind: 'start' }, ageMs: 1, waits: false },
  { name: 'a signal from that outage', event: FOREIGN_EVENT, ageMs: 1, waits: false },
])(
  'whether a run that is younger than an outage waits for its events after $name: $waits',
  async ({ event, ageMs, waits }) => {
    const { calls, clock, seeOutage } = await world();
    await seeOutage();

    calls.onTopicEvent('job', event, clock.now() - ageMs);

    expect(calls.mayExistFor(JOB, { createdMs: clock.now() })).toBe(waits);
    expect(calls.mayExistFor(OTHER_JOB, { createdMs: clock.now() })).toBe(false);
  },
);

it('the start of a worker delays only the work that was due before it', async () => {
  const { calls, clock } = await world();

  calls.onWorkerStart();

  expect(calls.mayExistFor(JOB, OLD_RUN, clock.now() - 1)).toBe(true);
  expect(calls.mayExistFor(JOB, OLD_RUN, clock.now())).toBe(false);
  expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(false);
});

describe('the wait for a barrier', () => {
  it('sends one barrier, checks at growing intervals, and warns once a minute', async () => {
    const { clock, check, seeOutage, barriers, warnings } = await world();
    await seeOutage();
    const checks = [];
    for (const ms of [0, 100, seconds(10) - 101, 1, minutes(1) - 1, 1]) {
      await clock.advanceBy(ms);
      checks.push({ delayMs: await check(), warningCount: warnings.length });
    }

    expect(checks).toEqual([
      { delayMs: 20, warningCount: 0 },
      { delayMs: 50, warningCount: 0 },
      { delayMs: 1_000, warningCount: 0 },
      { delayMs: 1_000, warningCount: 1 },
      { delayMs: 1_000, warningCount: 1 },
      { delayMs: 1_000, warningCount: 2 },
    ]);
    expect(barriers).toHaveLength(1);
  });

  it.each(['a store outage', "before this worker's start"])(
    'warns after ten seconds of queued events from %s',
    async (origin) => {
      const { calls, clock, check, seeOutage, warnings } = await world();
      if (origin === 'a store outage') await seeOutage();
      else calls.onWorkerStart();
      await check();
      await clock.advanceBy(seconds(10) - 1);
      await check();
      expect(warnings).toEqual([]);

      await clock.advanceBy(1);
      await check();

      expect(warnings).toEqual([expect.stringContaining(`events from ${origin} are still queued`)]);
      expect(warnings[0]).toContain('look for a frozen worker');
    },
  );

  it.each(['the same process', 'another process'])('ends when %s receives the barrier', async (receiver) => {
    const { calls, check, seeOutage, barriers, startProcess, records } = await world();
    const isOwn = receiver === 'the same process';
    await seeOutage();
    expect(await check()).toBe(20);
    expect(calls.onBarrier(JOB, 'an older barrier')).toBe(false);
    expect(await check()).toBe(20);

    expect((isOwn ? calls : startProcess().calls).onBarrier(JOB, barriers[0]!)).toBe(isOwn);
    if (!isOwn) await records.receipts.add(barriers[0]!);

    expect(await check()).toBeUndefined();
    expect(barriers).toHaveLength(1);
    expect(calls.mayExistFor(JOB, OLD_RUN)).toBe(false);
    expect(calls.mayExistFor(OTHER_JOB, OLD_RUN)).toBe(true);
  });

  it.each([
    ['rejects the barrier', () => Promise.resolve(false), 0],
    ['does not answer', () => new Promise<boolean>(() => undefined), seconds(10)],
  ])('lets a run go ahead if the broker %s', async (_, confirm, waitMs) => {
    const { clock, startProcess } = await world();
    const { calls, seeOutage } = startProcess(confirm);
    await seeOutage();
    const startMs = clock.now();

    const [waitedMs] = await Promise.all([
      calls.check(JOB).then((delayMs) => delayMs ?? clock.now() - startMs),
      clock.advanceBy(seconds(11)),
    ]);

    expect(waitedMs).toBe(waitMs);
  });
});

describe('a process that has seen an outage', () => {
  it.each([
    ['needs a barrier for almost two minutes', minutes(2) - 1, true],
    ['needs no barrier after two minutes', minutes(2), false],
  ])('%s', async (_, ms, needsBarrier) => {
    const { clock, calls, check, seeOutage, barriers } = await world();
    await seeOutage();
    await clock.advanceBy(ms);

    expect(await check()).toBe(needsBarrier ? 20 : undefined);
    expect(barriers).toHaveLength(needsBarrier ? 1 : 0);
    expect(calls.mayExistFor(OTHER_JOB, OLD_RUN)).toBe(needsBarrier);
  });

  it.each([
    ['waits while a worker stores events from the outage', { afterMs: 0, agoMs: 0, waits: true }],
    ['waits if a worker stored such an event a minute ago', { afterMs: 0, agoMs: minutes(1), waits: true }],
    ['does not wait if that was two minutes ago', { afterMs: 0, agoMs: minutes(2), waits: false }],
    ['does not wait for events from after the outage', { afterMs: 1, agoMs: 0, waits: false }],
  ])('%s', async (_, { afterMs, agoMs, waits }) => {
    const { clock, check, seeOutage, barriers, countStoredReceipts, startProcess } = await world();
    const worker = startProcess();
    await Promise.all([seeOutage(), worker.seeOutage()]);
    const endMs = clock.now();
    await clock.advanceBy(minutes(5));
    for (let repeat = 0; repeat < 3; repeat++) worker.calls.onTopicEvent('job', FOREIGN_EVENT, endMs + afterMs);
    await clock.advanceBy(agoMs);

    expect(await check()).toBe(waits ? 20 : undefined);
    expect(barriers).toHaveLength(waits ? 1 : 0);
    expect(countStoredReceipts()).toBe(afterMs === 0 ? 1 : 0);
  });

  it('sends no barrier while the store is still down', async () => {
    const { calls, append, barriers } = await world();
    calls.onOutage();
    append.mockRejectedValue(new Error('still down'));

    await expect(calls.check(JOB)).rejects.toThrow('still down');
    expect(barriers).toEqual([]);
  });

  it('sends a new barrier after the next outage, and none during it', async () => {
    const { calls, append, check, seeOutage, storeAnswers, barriers } = await world();
    await seeOutage();
    await check();
    append.mockImplementation(storeIsDown);

    for (let repeat = 0; repeat < 2; repeat++) await expect(check()).rejects.toThrow('the database is down');
    expect(barriers).toHaveLength(1);

    append.mockRestore();
    await storeAnswers();
    calls.onBarrier(JOB, barriers[0]!);
    expect(await check()).toBe(20);
    expect(barriers).toHaveLength(2);
  });
});

describe('many waits at once', () => {
  const JOBS = Array.from({ length: 200 }, (_, n) => ({ name: 'job', id: `${n}` }));

  /** Every lookup waits for `answer`. */
  async function slowWorld() {
    const all = await world();
    const answer = Promise.withResolvers<'added' | 'known'>();
    all.append.mockReturnValue(answer.promise);
    await all.seeOutage();
    return { ...all, answer };
  }

  it('poll for 64 receipts at a time', async () => {
    const { calls, clock, append, answer } = await slowWorld();
    const checks = Promise.all(JOBS.map((key) => calls.check(key)));
    await clock.advanceBy(0);
    expect(append).toHaveBeenCalledTimes(64);

    answer.resolve('known');

    expect(await checks).toEqual(JOBS.map(() => undefined));
  });

  it('need new barriers if an outage begins while their polls are queued', async () => {
    const { calls, clock, append, answer, seeOutage } = await slowWorld();
    const checks = Promise.all(JOBS.map((key) => calls.check(key)));
    await clock.advanceBy(0);

    await seeOutage();
    answer.resolve('known');

    expect((await checks).slice(64)).not.toContain(undefined);
    expect(append).toHaveBeenCalledTimes(64);
  });

  it('end without a receipt when their own process receives the barriers', async () => {
    const { calls, clock, append, barriers } = await slowWorld();
    const checks = Promise.all(JOBS.map((key) => calls.check(key)));
    await clock.advanceBy(0);

    for (const [index, key] of JOBS.entries()) calls.onBarrier(key, barriers[index]!);

    expect(append).toHaveBeenCalledTimes(64);
    expect(await checks).toEqual(JOBS.map(() => undefined));
  });

  it('share one probe of a store that is down', async () => {
    const { calls, append } = await world();
    calls.onOutage();
    append.mockImplementation(storeIsDown);

    const results = await Promise.allSettled(JOBS.map((key) => calls.check(key)));

    expect(results.map(({ status }) => status)).not.toContain('fulfilled');
    expect(append).toHaveBeenCalledTimes(1);
  });

  it('look up a progress report once, and trust it only until it is two minutes old', async () => {
    const { calls, clock, append, check, seeOutage } = await world();
    await seeOutage();
    await clock.advanceBy(minutes(5));
    calls.onTopicEvent('job', FOREIGN_EVENT, 0);
    append.mockClear();

    for (let repeat = 0; repeat < 3; repeat++) expect(await check()).toBe(20);
    expect(append.mock.calls.filter(([{ id }]) => id.startsWith('backlog/'))).toHaveLength(1);

    await clock.advanceBy(minutes(2));
    expect(await check()).toBeUndefined();
  });
});
