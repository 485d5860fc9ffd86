import { describe, expect, it, vi } from 'vitest';
import { exponentialBackoff } from '../../../../../src/core/outcome/backoff.js';
import { NegativeAckTracker } from '../../../../../src/pulsar/shared/redelivery/negative-ack-tracker.js';
import { FakeClock, settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { TrackerBench, idOf, pending, raise, refused, withResolvers } from './held-ids.js';

const random = (): number => 0.5;

describe("the nack tracker's timer", () => {
  it('is not set while nothing is waiting (N-19)', async () => {
    const bench = new TrackerBench();
    expect(bench.clock.pendingTimers).toEqual([]);
    bench.holdUntil(100, idOf(1));
    await bench.clock.advanceBy(100);
    expect(bench.clock.pendingTimers).toEqual([]);
  });

  it('is shared by all entries and set for the earliest due time', () => {
    const bench = new TrackerBench();
    for (const afterMs of [300, 100, 200]) bench.holdUntil(afterMs, idOf(afterMs));
    expect(bench.clock.pendingTimers).toEqual([100]);
  });

  it('moves earlier when a shorter delay follows a longer one (N-18)', async () => {
    const bench = new TrackerBench({ backoff: exponentialBackoff(), random });
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 10 });
    bench.tracker.negativeAcknowledge({ id: idOf(2), redeliveryCount: 0 });
    await bench.clock.advanceBy(1_000);
    expect(bench.requests).toEqual([{ afterMs: 1_000, ids: ['1:2:-1'] }]);
  });

  it('moves to the next due time after each request', async () => {
    const bench = new TrackerBench();
    for (const afterMs of [50, 700, 701]) bench.holdUntil(afterMs, idOf(afterMs));
    await bench.clock.advanceBy(1_000);
    expect(bench.requests.map((request) => request.afterMs)).toEqual([50, 700, 701]);
  });

  it('is cancelled when the last waiting entry is acknowledged', () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1));
    bench.tracker.acknowledge(idOf(1));
    expect(bench.clock.pendingTimers).toEqual([]);
  });

  it('is not postponed by a stream of negative acknowledgements (N-20)', async () => {
    const bench = new TrackerBench({ delayMs: 60_000 });
    for (let entry = 0; entry < 120; entry++) {
      bench.tracker.negativeAcknowledgeId(idOf(entry));
      await bench.clock.advanceBy(1_000);
    }
    expect(bench.requests).toHaveLength(61);
    expect(bench.requests[0]).toEqual({ afterMs: 60_000, ids: ['1:0:-1'] });
  });

  it('is set again if it fires early (N-17)', async () => {
    const clock = new FakeClock();
    const redeliver = vi.fn(() => Promise.resolve());
    const hasty = { now: () => clock.now(), setTimer: (ms: number, run: () => void) => clock.setTimer(ms / 2, run) };
    const tracker = new NegativeAckTracker({ clock: hasty, redeliver });
    tracker.add(idOf(1), clock.now() + 1_000);
    await clock.advanceBy(999);
    expect(redeliver).not.toHaveBeenCalled();
    await clock.advanceBy(1);
    expect(redeliver).toHaveBeenCalledOnce();
  });

  it('accepts a due time thousands of years away', () => {
    const bench = new TrackerBench();
    bench.tracker.add(idOf(1), Number.MAX_VALUE);
    expect(bench.clock.pendingTimers[0]).toBeLessThanOrEqual(2 ** 53);
  });

  it('fires immediately for a due time in the past', async () => {
    const bench = new TrackerBench();
    bench.holdUntil(-5_000, idOf(1));
    await bench.clock.advanceBy(0);
    expect(bench.requests).toEqual([{ afterMs: 0, ids: ['1:1:-1'] }]);
  });

  it('cannot be set for a due time of NaN: add() throws', () => {
    const bench = new TrackerBench();
    expect(() => bench.tracker.add(idOf(1), NaN)).toThrow(/dueMs must be epoch milliseconds, got NaN/);
  });
});

describe('the nack tracker', () => {
  it('sends all due entries in one request (N-21)', async () => {
    const bench = new TrackerBench();
    for (const entry of [1, 2, 3]) bench.holdUntil(100, idOf(entry));
    await bench.clock.advanceBy(100);
    expect(bench.requests).toEqual([{ afterMs: 100, ids: ['1:1:-1', '1:2:-1', '1:3:-1'] }]);
  });

  it('sends at most 1,000 ids per request, and the rest without delay', async () => {
    const bench = new TrackerBench();
    for (let entry = 0; entry < 2_500; entry++) bench.holdUntil(100, idOf(entry));
    await bench.clock.advanceToNextTimer();
    // advanceToNextTimer runs what is due at that moment, the timers of 0 ms included: so the turns show as requests.
    expect(bench.requests.map(({ afterMs, ids }) => [afterMs, ids.length])).toEqual([
      [100, 1_000],
      [100, 1_000],
      [100, 500],
    ]);
    expect(new Set(bench.requests.flatMap(({ ids }) => ids)).size).toBe(2_500);
  });

  it('yields to the event loop after 1,000 ids, whatever the request size', async () => {
    const turns: (() => void)[] = [];
    const redeliver = vi.fn(() => Promise.resolve());
    const clock = { now: () => 100, setTimer: (_: number, run: () => void) => (turns.push(run), { cancel: vi.fn() }) };
    const tracker = new NegativeAckTracker({ clock, redeliver, maxIdsPerRequest: 300 });
    for (let entry = 0; entry < 1_500; entry++) tracker.add(idOf(entry), 100);
    turns.shift()?.();
    expect(redeliver.mock.calls.map(([ids]: unknown[]) => (ids as unknown[]).length)).toEqual([300, 300, 300, 100]);
    expect(turns).toHaveLength(1);
    turns.shift()?.();
    await settlePromises();
    expect(redeliver).toHaveBeenCalledTimes(6);
  });

  it('splits due entries into requests of at most `maxIdsPerRequest` ids', async () => {
    const bench = new TrackerBench({ maxIdsPerRequest: 2 });
    for (let entry = 0; entry < 5; entry++) bench.holdUntil(100, idOf(entry));
    await bench.clock.advanceBy(100);
    expect(bench.requests.map(({ ids }) => ids.length)).toEqual([2, 2, 1]);
  });

  it('requests the earliest due entries first', async () => {
    const bench = new TrackerBench({ maxIdsPerRequest: 1 });
    // All are overdue when the timer runs: the process was busy.
    for (const entry of [3, 1, 2]) bench.holdUntil(entry - 10, idOf(entry));
    await bench.clock.advanceBy(0);
    expect(bench.requests.map(({ ids }) => ids[0])).toEqual(['1:1:-1', '1:2:-1', '1:3:-1']);
  });

  it('passes a message id to the redeliver callback with its topic and batch size, but without unrelated fields', async () => {
    const redeliver = vi.fn(() => Promise.resolve());
    const bench = new TrackerBench({ redeliver, delayMs: 0 });
    const given = { ...idOf(1, { batchIndex: 2, batchSize: 4, partition: 3 }), payload: new Uint8Array(9) };
    bench.tracker.negativeAcknowledgeId(given);
    await bench.clock.advanceBy(0);
    expect(redeliver).toHaveBeenCalledExactlyOnceWith([idOf(1, { batchIndex: 2, batchSize: 4, partition: 3 })]);
  });
});

describe('the nack tracker', () => {
  it('stops tracking an entry once its redelivery request succeeds', async () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1));
    await bench.clock.advanceBy(100);
    expect([bench.tracker.size, bench.tracker.has(idOf(1))]).toEqual([0, false]);
  });

  it('still tracks an entry whose request is in flight, without a due time', async () => {
    const bench = new TrackerBench();
    bench.answers.push(pending);
    bench.holdUntil(100, idOf(1));
    await bench.clock.advanceBy(100);
    expect([bench.tracker.size, bench.tracker.has(idOf(1)), bench.tracker.nextDueMs]).toEqual([1, true, undefined]);
  });

  it('reports isPending as false for an entry whose redelivery request is in flight', async () => {
    const bench = new TrackerBench();
    bench.answers.push(pending);
    bench.holdUntil(100, idOf(1));
    bench.holdUntil(200, idOf(2));
    await bench.clock.advanceBy(100);
    expect([bench.tracker.isPending(idOf(1)), bench.tracker.isPending(idOf(2))]).toEqual([false, true]);
  });

  it.each([
    ['rejects', refused],
    ['throws', () => raise(new Error('no connection'))],
  ])('retries after 500 ms when a request %s (N-24)', async (_, answer) => {
    const bench = new TrackerBench();
    bench.answers.push(answer, answer);
    bench.holdUntil(100, idOf(1));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests.map(({ afterMs }) => afterMs)).toEqual([100, 600, 1_100]);
    expect(bench.tracker.size).toBe(0);
  });

  it('reports a failed request with its error and ids', async () => {
    const onRequestFailed = vi.fn();
    const bench = new TrackerBench({ onRequestFailed });
    bench.answers.push(refused);
    bench.holdUntil(0, idOf(1));
    await bench.clock.advanceBy(0);
    expect(onRequestFailed).toHaveBeenCalledExactlyOnceWith(new Error('no connection'), [idOf(1)]);
  });

  it('ignores a nack for an entry whose request is in flight (N-24)', async () => {
    const bench = new TrackerBench({ delayMs: 100 });
    const made = withResolvers();
    bench.answers.push(() => made.promise);
    bench.tracker.negativeAcknowledgeId(idOf(1));
    await bench.clock.advanceBy(100);
    bench.tracker.negativeAcknowledgeId(idOf(1));
    made.resolve();
    await bench.clock.advanceBy(10_000);
    expect(bench.requests).toHaveLength(1);
    expect(bench.tracker.size).toBe(0);
  });

  it('retries a failed redelivery request only once, even if the entry was nacked again while the request was in flight', async () => {
    const bench = new TrackerBench({ delayMs: 100 });
    const made = withResolvers();
    bench.answers.push(() => made.promise);
    bench.tracker.negativeAcknowledgeId(idOf(1, { batchIndex: 0 }));
    await bench.clock.advanceBy(100);
    bench.tracker.negativeAcknowledgeId(idOf(1, { batchIndex: 1 }));
    made.reject(new Error('no connection'));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests.map(({ afterMs, ids }) => [afterMs, ...ids])).toEqual([
      [100, '1:1:-1:0'],
      [600, '1:1:-1'],
    ]);
  });

  it('does not retry an entry that was acknowledged while its failed request was in flight', async () => {
    const bench = new TrackerBench();
    const made = withResolvers();
    bench.answers.push(() => made.promise);
    for (const entry of [1, 2]) bench.holdUntil(100, idOf(entry));
    await bench.clock.advanceBy(100);
    bench.tracker.acknowledge(idOf(1));
    made.reject(new Error('no connection'));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests.at(-1)).toEqual({ afterMs: 600, ids: ['1:2:-1'] });
  });

  it('lets the redeliver callback postpone an entry', async () => {
    const bench = new TrackerBench({
      redeliver: (ids) => {
        for (const id of ids) if (id.entryId === 1) bench.holdUntil(250, id);
        return asked(ids.filter((id) => id.entryId !== 1).map((id) => id.entryId));
      },
    });
    const asked = vi.fn(() => Promise.resolve()) as unknown as (entries: number[]) => Promise<void>;
    for (const entry of [1, 2]) bench.holdUntil(100, idOf(entry));
    await bench.clock.advanceBy(100);
    expect(asked).toHaveBeenCalledExactlyOnceWith([2]);
    expect([bench.tracker.size, bench.tracker.nextDueMs]).toEqual([1, bench.startMs + 250]);
  });

  it("uses an entry's new due time, not the 500 ms retry, if it is rescheduled during a redelivery request that then fails", async () => {
    const bench = new TrackerBench();
    const made = withResolvers();
    bench.answers.push(() => made.promise);
    bench.holdUntil(100, idOf(1));
    await bench.clock.advanceBy(100);
    bench.holdUntil(3_000, idOf(1));
    made.reject(new Error('no connection'));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests.map(({ afterMs }) => afterMs)).toEqual([100, 3_000]);
  });

  it("retries an entry's failed redelivery request even if an older request for that entry succeeded in the meantime", async () => {
    const bench = new TrackerBench();
    const older = withResolvers();
    const newer = withResolvers();
    bench.answers.push(
      () => older.promise,
      () => newer.promise,
    );
    bench.holdUntil(100, idOf(1));
    await bench.clock.advanceBy(100);
    bench.holdUntil(200, idOf(1));
    await bench.clock.advanceBy(100);
    older.resolve();
    await settlePromises();
    newer.reject(new Error('no connection'));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests.map(({ afterMs }) => afterMs)).toEqual([100, 200, 700]);
  });
});

it('a forward step of the wall clock shortens no nack delay', async () => {
  const time = new FakeClock(0);
  let stepMs = 0;
  const requestedAtMs: number[] = [];
  const tracker = new NegativeAckTracker({
    clock: { now: () => time.now() + stepMs, elapsedMs: () => time.elapsedMs(), setTimer: time.setTimer.bind(time) },
    redeliver: async () => void requestedAtMs.push(time.now()),
  });
  tracker.add(idOf(1), 1_000);
  tracker.add(idOf(2), 600_000);

  stepMs = 3_600_000;
  tracker.add(idOf(3), stepMs + 5_000);
  await time.advanceBy(5_000);
  expect(tracker.pending()).toMatchObject([{ dueMs: stepMs + 600_000 }]);
  await time.advanceBy(600_000);

  expect(requestedAtMs).toEqual([1_000, 5_000, 600_000]);
});
