// When a process waits for the calls that were published during a store outage, and when it stops waiting.
import { PulseworkError, minutes, seconds } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { QueuedCalls } from '../../../src/workflow/intake/queued-calls.js';

const KEY = { name: 'order', id: 'a' };
const CALL = { kind: 'signal', pulseworkCallId: 'call' };

/** Processes that share a clock and a store. */
async function world() {
  const clock = new FakeClock();
  await clock.advanceBy(minutes(10) - (clock.now() % minutes(1)));
  const stored = { ids: new Set<string>(), writes: 0, reads: 0, isDown: false };
  const reach = (): void => {
    if (stored.isDown) throw new PulseworkError('STORE_UNREACHABLE', 'the database is down');
  };
  const receipts = {
    add: async (id: string) => void (reach(), stored.ids.add(id), (stored.writes += 1)),
    has: async (id: string) => (reach(), (stored.reads += 1), stored.ids.has(id)),
  };
  let seeds = 0;

  function startProcess(confirm: () => Promise<boolean> = async () => true) {
    const [barriers, warnings]: [string[], string[]] = [[], []];
    const logger = { warn: (message: string) => void warnings.push(message) };
    const deps = { clock, logger, records: { receipts, quiet: { receipts } }, newSeed: () => `barrier-${++seeds}` };
    const calls = new QueuedCalls(deps as never, (_, callId) => (barriers.push(callId), confirm()));
    const storeAnswers = () => calls.observe({ access: 'read' } as never, Promise.resolve());
    return {
      calls,
      barriers,
      warnings,
      storeAnswers,
      seeOutage: async () => {
        calls.onOutage();
        await storeAnswers();
      },
      /** Returns the delay until the next check, or undefined if the workflow may run. */
      check: async (key = KEY) => {
        const checking = calls.check(key);
        checking.catch(() => undefined);
        await clock.advanceBy(0);
        return checking;
      },
    };
  }
  return { clock, stored, startProcess };
}

it.each([
  ['read', new Error('socket closed'), true],
  ['write', new Error('value too long'), false],
  ['write', new PulseworkError('STORE_FAILED', 'value too long'), false],
  ['write', new PulseworkError('STORE_UNREACHABLE', 'no route'), true],
  ['read', new PulseworkError('ILLEGAL_STATE', 'closed'), false],
])('a %s that fails with "%s" shows an outage: %s', async (access, error, isOutage) => {
  const { calls } = (await world()).startProcess();

  await expect(calls.observe({ access } as never, Promise.reject(error))).rejects.toBe(error);

  expect(calls.mayExistFor(KEY)).toBe(isOutage);
});

it.each([
  ['a call', CALL, seconds(2), true],
  ['a call', CALL, seconds(2) - 1, false],
  ['an event of another service', { kind: 'signal' }, minutes(1), false],
  ['a termination', { ...CALL, kind: 'terminate' }, minutes(1), false],
  ['a resume', { ...CALL, kind: 'resume' }, minutes(1), false],
])('%s (%j) that was on the topic for %i ms shows an outage: %s', async (_, event, ageMs, isOutage) => {
  const { clock, stored, startProcess } = await world();
  const { calls } = startProcess();

  calls.onTopicEvent('order', event as never, clock.now() - ageMs);

  expect([calls.mayExistFor(KEY), stored.writes]).toEqual([isOutage, 0]);
});

it.each([
  [0, 0],
  [1, seconds(5)],
])('a late call from %i ms after a known outage moves its end by %i ms', async (afterMs, movedMs) => {
  const { clock, startProcess } = await world();
  const { calls, seeOutage, storeAnswers } = startProcess();
  await seeOutage();
  const endMs = clock.now();
  await clock.advanceBy(seconds(5));

  calls.onTopicEvent('order', CALL as never, endMs + afterMs);
  await storeAnswers();

  expect(calls.lastOutageMs).toBe(endMs + movedMs);
});

it('a process that has seen no outage runs a workflow without a barrier or a store call', async () => {
  const { stored, startProcess } = await world();
  const { calls, check, barriers } = startProcess();

  await calls.letPassBeforeCall(KEY);

  expect([await check(), barriers, stored.reads]).toEqual([undefined, [], 0]);
});

it('a workflow waits for its one barrier, with growing delays, and the process warns once a minute', async () => {
  const { clock, startProcess } = await world();
  const { check, seeOutage, barriers, warnings } = startProcess();
  await seeOutage();
  const checks = [];
  for (const ms of [0, 100, seconds(10) - 101, 1, minutes(1) - 1, 1]) {
    await clock.advanceBy(ms);
    checks.push([await check(), warnings.length]);
  }

  expect(checks).toEqual([
    [20, 0],
    [50, 0],
    [1_000, 0],
    [1_000, 1],
    [1_000, 1],
    [1_000, 2],
  ]);
  expect(barriers).toHaveLength(1);
});

it.each(['the same process', 'another process'])('the wait ends when %s receives the barrier', async (receiver) => {
  const { startProcess } = await world();
  const [sender, other] = [startProcess(), startProcess()];
  await sender.seeOutage();
  await sender.check();
  const isOwn = receiver === 'the same process';

  expect(await sender.calls.onBarrier(KEY, 'an older barrier')).toBe(false);
  expect(await sender.check()).toBeDefined();
  expect(await (isOwn ? sender : other).calls.onBarrier(KEY, sender.barriers[0]!)).toBe(isOwn);
  expect([await sender.check(), sender.calls.mayExistFor(KEY)]).toEqual([undefined, false]);
  expect(sender.calls.mayExistFor({ ...KEY, id: 'b' })).toBe(true);
});

it.each([
  ['rejects the barrier', () => Promise.resolve(false), 0],
  ['does not answer', () => new Promise<boolean>(() => undefined), seconds(10)],
  ['delivers the barrier to nobody', () => Promise.resolve(true), seconds(10)],
])('a call goes ahead if the broker %s', async (_, confirm, waitMs) => {
  const { clock, startProcess } = await world();
  const { calls, seeOutage } = startProcess(confirm);
  await seeOutage();
  const startMs = clock.now();

  const [waitedMs] = await Promise.all([
    calls.letPassBeforeCall(KEY).then(() => clock.now() - startMs),
    clock.advanceBy(seconds(11)),
  ]);

  expect(waitedMs).toBe(waitMs);
});

it.each([
  [minutes(2) - 1, true],
  [minutes(2), false],
])('%i ms after an outage, a workflow needs a barrier: %s', async (ms, needsBarrier) => {
  const { clock, startProcess } = await world();
  const { calls, check, seeOutage } = startProcess();
  await seeOutage();
  await clock.advanceBy(ms);

  expect([(await check()) !== undefined, calls.mayExistFor({ ...KEY, id: 'b' })]).toEqual([needsBarrier, needsBarrier]);
});

it.each([
  [0, 0, true],
  [0, minutes(1), true],
  [0, minutes(2), false],
  [1, 0, false],
])('an event from %i ms after the outage, stored %i ms ago, prolongs the wait: %s', async (afterMs, agoMs, waits) => {
  const { clock, stored, startProcess } = await world();
  const [reader, caller] = [startProcess(), startProcess()];
  for (const each of [reader, caller]) await each.seeOutage();
  const endMs = clock.now();
  await clock.advanceBy(minutes(5));
  for (let repeat = 0; repeat < 2; repeat++)
    reader.calls.onTopicEvent('order', { kind: 'signal' } as never, endMs + afterMs);
  await clock.advanceBy(agoMs);

  expect([(await caller.check()) !== undefined, stored.writes]).toEqual([waits, afterMs === 0 ? 1 : 0]);
});

it('a process sends no barrier while the store is down, and a new one after each outage', async () => {
  const { stored, startProcess } = await world();
  const { calls, check, seeOutage, storeAnswers, barriers } = startProcess();
  await seeOutage();
  await check();
  stored.isDown = true;

  for (let repeat = 0; repeat < 2; repeat++) await expect(check()).rejects.toThrow('the database is down');
  expect(barriers).toHaveLength(1);

  stored.isDown = false;
  await storeAnswers();
  await calls.onBarrier(KEY, barriers[0]!);
  expect([await check(), barriers.length]).toEqual([20, 2]);
});
