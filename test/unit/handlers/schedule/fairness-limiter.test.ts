// Fairness quotas: the order of admission, and the cleanup of state and timers.
import * as fc from 'fast-check';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { fairnessOption, type FairnessOptions } from '../../../../src/core/handler/fairness.js';
import { OptionChecker } from '../../../../src/core/base/options.js';
import { DeliveryRecord } from '../../../../src/handlers/state/delivery-record.js';
import { NO_FAILURES } from '../../../../src/handlers/state/failure-histories.js';
import { FairnessLimiter } from '../../../../src/handlers/schedule/fairness-limiter.js';
import { FakeClock } from '../../../../src/testing.js';

let clock: FakeClock;
let turns: string[];
let byTime: number;
let errors: string[];
beforeEach(() => {
  clock = new FakeClock();
  turns = [];
  byTime = 0;
  errors = [];
});

function fairness(options: FairnessOptions, maxLaneMessages = 1_000): FairnessLimiter {
  const silent = (): void => undefined;
  return new FairnessLimiter({
    plan: { name: 'h', fairness: options, maxLaneMessages },
    clock,
    logger: { debug: silent, info: silent, warn: silent, error: (line) => void errors.push(line) },
    telemetry: { messageLogger: (logger) => logger },
    onAdmitted: (record) => void turns.push(nameOf(record)),
    onRateLimitTimer: () => {
      byTime++;
    },
  });
}

let entries = 0;
/** Its name is its payload; `key` undefined: without one. */
function record(name: string, key: string | undefined): DeliveryRecord {
  const id = { ledgerId: 1, entryId: entries++, partition: -1, batchIndex: -1, batchSize: 0, topic: 'orders' };
  const payload = Buffer.from(name);
  const rest = { properties: { tenant: `of-${name}` }, publishTimeMs: 0, redeliveryCount: 0, connection: 1 };
  return new DeliveryRecord({ id, payload, key, ...rest }, NO_FAILURES);
}
const nameOf = ({ message }: DeliveryRecord): string => Buffer.from(message.payload ?? []).toString();

/** Runs one message, to find the private map in which the limiter stores its key. No behaviour shows a leak there. */
function keyMapOf(limiter: FairnessLimiter): ReadonlyMap<unknown, unknown> {
  const first = record('x', 'first');
  const set = vi.spyOn(Map.prototype, 'set');
  limiter.enqueue(first);
  const map = set.mock.contexts[set.mock.calls.findIndex(([key]) => typeof key === 'string')];
  set.mockRestore();
  limiter.onRunStarted(first);
  limiter.onRunEnded(first);
  return map as ReadonlyMap<unknown, unknown>;
}

describe('the per-key concurrency limit (fairness.maxConcurrent)', () => {
  it("queues a key's messages beyond the limit and starts them in order, while messages of other keys start at once", () => {
    const shares = fairness({ maxConcurrent: 2 });
    const [a1, a2, a3, a4, b1] = ['a1', 'a2', 'a3', 'a4', 'b1'].map((name) => record(name, name[0]));
    for (const one of [a1, a2, a3, a4, b1, record('free', undefined)]) shares.enqueue(one as DeliveryRecord);
    expect(turns).toEqual(['a1', 'a2', 'b1', 'free']);
    expect([shares.waitingCount, shares.waitingBytes]).toEqual([2, 4]);
    shares.onRunStarted(a1 as DeliveryRecord);
    expect(turns).toHaveLength(4);
    shares.onRunEnded(a1 as DeliveryRecord);
    shares.onAdmittedRecordRemoved(a2 as DeliveryRecord);
    expect(turns.slice(4)).toEqual(['a3', 'a4']);
    expect([shares.waitingCount, shares.waitingBytes, clock.pendingTimers]).toEqual([0, 0, []]);
  });

  it('keeps no state for a key after its last run has ended', () => {
    const shares = fairness({ maxConcurrent: 1 });
    const keys = keyMapOf(shares);
    for (let i = 0; i < 100; i++) {
      const one = record('x', `key-${i}`);
      shares.enqueue(one);
      shares.onRunStarted(one);
      expect(keys.size).toBe(1);
      shares.onRunEnded(one);
    }
    expect(keys.size).toBe(0);
  });

  it('does not start a queued message when another message of its key finishes, if the key is still at its concurrency limit', () => {
    const shares = fairness({ maxConcurrent: 1 });
    const [a1, a2, a3] = ['a1', 'a2', 'a3'].map((name) => record(name, 'a')) as [
      DeliveryRecord,
      DeliveryRecord,
      DeliveryRecord,
    ];
    for (const one of [a1, a2, a3]) shares.enqueue(one);
    expect(shares.takeWaiting((one) => one === a3)).toBe(a3);
    expect(shares.takeWaiting((one) => one === a3)).toBe(undefined);
    shares.onRunStarted(a3);
    shares.onRunEnded(a3);
    expect(turns).toEqual(['a1']);
    shares.onRunStarted(a1);
    shares.onRunEnded(a1);
    expect(turns).toEqual(['a1', 'a2']);
  });

  it("reports a key's queue as full from when it reaches its limit until it shrinks to 90 % of that limit", () => {
    const shares = fairness({ maxConcurrent: 1 }, 10);
    const all = Array.from({ length: 11 }, () => record('x', 'noisy'));
    for (const one of all.slice(0, 10)) shares.enqueue(one);
    expect(shares.keyWithFullQueue).toBe(undefined);
    shares.enqueue(all[10] as DeliveryRecord);
    const full: unknown[] = [];
    for (const one of all.slice(0, 3)) {
      full.push(shares.keyWithFullQueue);
      shares.onRunStarted(one);
      shares.onRunEnded(one);
    }
    expect(full).toEqual(['noisy', 'noisy', undefined]);
    expect(shares.removeWaiting(() => true)).toHaveLength(7);
    expect([shares.waitingCount, shares.waitingBytes]).toEqual([0, 0]);
  });
});

describe('the per-key rate limit (fairness.ratePerSecond)', () => {
  it('allows a one-second burst, then paces runs with one timer that exists only while needed', async () => {
    const shares = fairness({ ratePerSecond: 4 });
    const all = Array.from({ length: 7 }, (_, i) => record(`a${i}`, 'a'));
    for (const one of all) shares.enqueue(one);
    expect(turns).toHaveLength(4);
    expect(clock.pendingTimers).toEqual([]); // what had its turn and has no slot yet takes tokens first
    for (const one of all.slice(0, 4)) shares.onRunStarted(one);
    expect(clock.pendingTimers).toEqual([250]);
    await clock.advanceBy(249);
    expect([turns.length, byTime]).toEqual([4, 0]);
    await clock.advanceBy(1);
    expect([turns.length, byTime, clock.pendingTimers]).toEqual([5, 1, []]);
    shares.onRunStarted(all[4] as DeliveryRecord);
    expect(shares.removeWaiting(() => true)).toHaveLength(2);
    expect(clock.pendingTimers).toEqual([]);
  });

  it('sets no rate timer while a key is also blocked by maxConcurrent', () => {
    const shares = fairness({ ratePerSecond: 1, maxConcurrent: 1 });
    const a1 = record('a1', 'a');
    const a2 = record('a2', 'a');
    shares.enqueue(a1);
    shares.onRunStarted(a1);
    shares.enqueue(a2);
    expect(clock.pendingTimers).toEqual([]);
    shares.onRunEnded(a1);
    expect(clock.pendingTimers).toEqual([1_000]);
  });

  it("lets a key's first message start immediately even if the rate is below one per second", async () => {
    const shares = fairness({ ratePerSecond: 0.5 });
    for (let i = 0; i < 3; i++) shares.enqueue(record(`a${i}`, 'a'));
    expect(turns).toEqual(['a0']);
    await clock.advanceBy(10_000);
    expect(turns).toEqual(['a0']); // it has not started: its token is still there for it
  });

  it('never exceeds the burst and rate under random starts and ends', async () => {
    const steps = fc.array(fc.record({ wait: fc.nat(400), come: fc.nat(6), slots: fc.nat(6) }), { maxLength: 40 });
    await fc.assert(
      fc.property(fc.constantFrom(0.7, 1, 3, 10), steps, async (ratePerSecond, program) => {
        clock = new FakeClock();
        turns = [];
        const shares = fairness({ ratePerSecond, maxConcurrent: 4 });
        const known = new Map<string, DeliveryRecord>();
        const starts: number[] = [];
        let running: DeliveryRecord[] = [];
        for (const { wait, come, slots } of program) {
          for (let i = 0; i < come; i++) {
            const name = `m${known.size}`;
            known.set(name, record(name, 'a'));
            shares.enqueue(known.get(name) as DeliveryRecord);
          }
          for (const one of running.splice(0, slots)) shares.onRunEnded(one);
          for (let i = 0; i < slots && turns.length > 0; i++) {
            const one = known.get(turns.shift() as string) as DeliveryRecord;
            shares.onRunStarted(one);
            starts.push(clock.now());
            running = [...running, one];
          }
          expect(running.length + turns.length).toBeLessThanOrEqual(4);
          await clock.advanceBy(wait);
        }
        const burst = Math.max(1, ratePerSecond);
        for (const [from, first] of starts.entries()) {
          for (const [to, last] of starts.entries()) {
            if (to >= from) {
              expect(to - from + 1).toBeLessThanOrEqual(burst + ((last - first) / 1_000) * ratePerSecond + 1e-6);
            }
          }
        }
      }),
      { numRuns: 60, seed: 9 },
    );
  });

  it('forgets keys whose token buckets have refilled, so memory is bounded', async () => {
    const shares = fairness({ ratePerSecond: 10 });
    const keys = keyMapOf(shares);
    for (let i = 0; i < 20_000; i++) {
      const one = record('x', `key-${i}`);
      shares.enqueue(one);
      shares.onRunStarted(one);
      shares.onRunEnded(one);
      if (i % 10 === 9) await clock.advanceBy(1);
    }
    expect(keys.size).toBeGreaterThan(0);
    expect(keys.size).toBeLessThanOrEqual(3_000);
    expect(clock.pendingTimers).toEqual([]);
  });
});

describe('a fairness.by function (picks the key for per-key limits)', () => {
  it('gets the topic, key and properties, and returning undefined means no limit', () => {
    const seen: unknown[] = [];
    const shares = fairness({ maxConcurrent: 1, by: (message) => (seen.push(message), message.properties['tenant']) });
    shares.enqueue(record('a', 'k'));
    shares.enqueue(record('b', 'k'));
    const free = fairness({ maxConcurrent: 1, by: () => undefined });
    free.enqueue(record('c', 'k'));
    free.enqueue(record('d', 'k'));
    expect(turns).toEqual(['a', 'b', 'c', 'd']);
    expect(seen[0]).toEqual({ topic: 'orders', key: 'k', orderingKey: undefined, properties: { tenant: 'of-a' } });
  });

  it.each([
    [
      'throws',
      () => {
        throw new Error('boom');
      },
    ],
    ['returns a number', () => 7 as never],
    // Nobody awaits it: unless its rejection is contained it ends the process, and this test.
    ['returns a promise that rejects', (() => Promise.reject(new Error('no database'))) as never],
  ])('that %s is logged as an error, and the message key is used instead', (_, by) => {
    const shares = fairness({ maxConcurrent: 1, by });
    shares.enqueue(record('a1', 'a'));
    shares.enqueue(record('a2', 'a'));
    shares.enqueue(record('b1', 'b'));
    expect(turns).toEqual(['a1', 'b1']);
    expect(errors).toEqual(Array(3).fill('"fairness.by" failed; using the message\'s ordering key or key instead'));
  });
});

it('all fairness option problems are reported together', () => {
  const check = new OptionChecker();
  fairnessOption.check(check, 'fairness', { by: 'tenant', maxConcurrent: 0, ratePerSecond: -1, ratePerSeconds: 3 });
  fairnessOption.check(check, 'fairness', { by: () => 'x' });
  fairnessOption.check(check, 'fairness', 4);
  expect(check.problems).toEqual([
    'unknown option "fairness.ratePerSeconds", did you mean "ratePerSecond"?',
    '"fairness.by" must be a function such as ({ properties }) => properties.tenant, got "tenant"',
    '"fairness.maxConcurrent" must be a positive integer, got 0',
    '"fairness.ratePerSecond" must be a finite number above 0, got -1',
    '"fairness" has no limit; set "maxConcurrent", "ratePerSecond" or both',
    '"fairness" must be an object such as { maxConcurrent: 4 }, got 4',
  ]);
});

it('names only the tenants whose messages wait, as "fairness.by" returned them', () => {
  const shares = fairness({ maxConcurrent: 1, by: ({ key }) => `Zürich ${key}` }, 2);
  for (const name of ['a1', 'b1', 'b2', 'c1', 'c2', 'c3']) shares.enqueue(record(name, name[0]));

  expect([...shares.nonEmptyQueues()].map(([name]) => name)).toEqual(['Zürich b', 'Zürich c']);
  expect(shares.keyWithFullQueue).toBe('Zürich c');
});
