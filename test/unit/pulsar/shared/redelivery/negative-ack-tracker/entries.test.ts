import { describe, expect, it, vi } from 'vitest';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import { TrackerBench, idOf, pending, withResolvers } from '../held-ids.js';

describe('the nack tracker', () => {
  it('sends one redelivery request, at the earliest due time, for an entry that is added several times (N-23)', async () => {
    const bench = new TrackerBench();
    for (const afterMs of [500, 200, 900]) bench.holdUntil(afterMs, idOf(1));
    await bench.clock.advanceBy(1_000);
    expect(bench.requests).toEqual([{ afterMs: 200, ids: ['1:1:-1'] }]);
  });

  it('sends one request for several waiting messages of a batch (N-22)', async () => {
    const bench = new TrackerBench();
    bench.holdUntil(200, idOf(1, { batchIndex: 3 }));
    bench.holdUntil(100, idOf(1, { batchIndex: 0 }));
    await bench.clock.advanceBy(1_000);
    expect(bench.requests).toEqual([{ afterMs: 100, ids: ['1:1:-1'] }]);
  });

  it('distinguishes entries of different ledgers and partitions', () => {
    const bench = new TrackerBench();
    const ids = [idOf(1), idOf(1, { ledgerId: 2 }), idOf(1, { partition: 0 }), idOf(1, { partition: 1 })];
    for (const id of ids) bench.holdUntil(100, id);
    bench.tracker.acknowledge(ids[2]!);
    expect(ids.map((id) => bench.tracker.has(id))).toEqual([true, true, false, true]);
  });

  it('sends no more redelivery requests after clear(), even if a request in flight then fails (N-29)', async () => {
    const bench = new TrackerBench();
    const made = withResolvers();
    bench.answers.push(() => made.promise);
    bench.holdUntil(100, idOf(1));
    bench.holdUntil(200, idOf(2));
    await bench.clock.advanceBy(100);
    bench.tracker.clear();
    made.reject(new Error('no connection'));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests).toHaveLength(1);
    expect([bench.tracker.size, bench.clock.pendingTimers]).toEqual([0, []]);
  });

  it('stops requesting redelivery for a cleared topic, even if a request in flight fails, and continues for other topics (N-29)', async () => {
    const bench = new TrackerBench();
    const made = withResolvers();
    const other = 'persistent://a/b/other';
    bench.answers.push(() => made.promise);
    for (const [entry, topic] of [other, other, idOf(0).topic].entries()) {
      bench.holdUntil(100 * (entry + 1), idOf(entry, { topic }));
    }
    await bench.clock.advanceBy(100);
    bench.tracker.clear(other);
    made.reject(new Error('no connection'));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests.map(({ afterMs, ids }) => [afterMs, ...ids])).toEqual([
      [100, '1:0:-1'],
      [300, '1:2:-1'],
    ]);
    expect([bench.tracker.size, bench.clock.pendingTimers]).toEqual([0, []]);
  });

  it('has no timer after its only topic is cleared (N-19)', () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1));
    bench.tracker.clear(idOf(1).topic);
    expect([bench.tracker.size, bench.clock.pendingTimers]).toEqual([0, []]);
  });

  it('can be reused after clear', async () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1));
    bench.tracker.clear();
    bench.holdUntil(200, idOf(1));
    await bench.clock.advanceBy(1_000);
    expect(bench.requests).toEqual([{ afterMs: 200, ids: ['1:1:-1'] }]);
  });

  it('is empty after takeAll, which returns only the entries whose redelivery was not yet requested', async () => {
    const bench = new TrackerBench();
    bench.answers.push(pending);
    bench.holdUntil(100, idOf(1));
    bench.holdUntil(200, idOf(2, { batchIndex: 0, batchSize: 1 }));
    await bench.clock.advanceBy(100);
    const taken = bench.tracker.takeAll();
    expect(taken).toEqual([{ id: idOf(2, { batchIndex: 0, batchSize: 1 }), dueMs: bench.startMs + 200 }]);
    expect(bench.tracker.size).toBe(0);
  });

  it('tracks and requests nothing after close (N-29)', async () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1));
    bench.tracker.close();
    bench.tracker.negativeAcknowledgeId(idOf(2));
    expect([bench.tracker.size, bench.clock.pendingTimers]).toEqual([0, []]);
    await bench.clock.advanceBy(100_000);
    expect(bench.requests).toEqual([]);
  });

  it('does not report a request that fails after close', async () => {
    const onRequestFailed = vi.fn();
    const bench = new TrackerBench({ onRequestFailed });
    const made = withResolvers();
    bench.answers.push(() => made.promise);
    bench.holdUntil(0, idOf(1));
    await bench.clock.advanceBy(0);
    bench.tracker.close();
    made.reject(new Error('closed'));
    await settlePromises();
    expect(onRequestFailed).not.toHaveBeenCalled();
  });
});

describe('the scheduled redelivery after a nack', () => {
  const batch = (entryId: number, batchIndex: number) => idOf(entryId, { batchIndex, batchSize: 4 });

  it('is cancelled by an ack of the nacked, unbatched message (N-27)', async () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1));
    bench.tracker.acknowledge(idOf(1));
    await bench.clock.advanceBy(1_000);
    expect(bench.requests).toEqual([]);
  });

  it('is not cancelled by an ack of another message in the batch (N-27)', () => {
    const bench = new TrackerBench();
    for (const index of [0, 1, 2]) bench.holdUntil(100, batch(1, index));
    bench.tracker.acknowledge(batch(1, 1));
    expect([0, 1, 2].map((index) => bench.tracker.has(batch(1, index)))).toEqual([true, false, true]);
  });

  it('is cancelled for a batch when its last nacked message is acknowledged (N-27)', () => {
    const bench = new TrackerBench();
    for (const index of [0, 1]) bench.holdUntil(100, batch(1, index));
    for (const index of [0, 1]) bench.tracker.acknowledge(batch(1, index));
    expect([bench.tracker.size, bench.clock.pendingTimers]).toEqual([0, []]);
  });

  it('is cancelled for a batch by an ack without a batch index (N-27)', () => {
    const bench = new TrackerBench();
    for (const index of [0, 1]) bench.holdUntil(100, batch(1, index));
    bench.tracker.acknowledge(idOf(1));
    expect(bench.tracker.size).toBe(0);
  });

  it("is not cancelled for a whole nacked entry when one of the entry's messages is acknowledged (N-27)", () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, batch(1, 1));
    bench.holdUntil(100, idOf(1));
    bench.tracker.acknowledge(batch(1, 1));
    expect([bench.tracker.size, bench.tracker.has(batch(1, 1))]).toEqual([1, true]);
  });

  it('is not cancelled by an ack of an unrelated message', () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, batch(1, 0));
    bench.tracker.acknowledge(batch(1, 1));
    bench.tracker.acknowledge(idOf(2));
    expect(bench.tracker.size).toBe(1);
  });

  it('is cancelled by a cumulative ack at or after its position (N-28)', () => {
    const bench = new TrackerBench();
    const ids = [idOf(9, { ledgerId: 0 }), idOf(1), idOf(2), idOf(3), idOf(0, { ledgerId: 2 })];
    for (const id of ids) bench.holdUntil(100, id);
    bench.tracker.acknowledgeCumulative(idOf(2));
    expect(ids.map((id) => bench.tracker.has(id))).toEqual([false, false, false, true, true]);
  });

  it('is cancelled up to the batch index of a cumulative ack (N-28)', () => {
    const bench = new TrackerBench();
    for (const index of [0, 1, 2, 3]) bench.holdUntil(100, batch(1, index));
    bench.tracker.acknowledgeCumulative(batch(1, 2));
    expect([0, 1, 2, 3].map((index) => bench.tracker.has(batch(1, index)))).toEqual([false, false, false, true]);
  });

  it('is cancelled for a batch by a cumulative ack without a batch index (N-28)', () => {
    const bench = new TrackerBench();
    for (const index of [0, 3]) bench.holdUntil(100, batch(1, index));
    bench.tracker.acknowledgeCumulative(idOf(1));
    expect(bench.tracker.size).toBe(0);
  });

  it('is not cancelled by a cumulative ack on another partition (N-28)', () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1, { partition: 0 }));
    bench.holdUntil(100, idOf(1, { partition: 1 }));
    bench.tracker.acknowledgeCumulative(idOf(9, { partition: 0 }));
    expect(bench.tracker.has(idOf(1, { partition: 1 }))).toBe(true);
    expect(bench.tracker.size).toBe(1);
  });

  it('is not cancelled by a cumulative ack on another topic', () => {
    const bench = new TrackerBench();
    bench.holdUntil(100, idOf(1, { topic: 'persistent://a/b/other' }));
    bench.tracker.acknowledgeCumulative(idOf(9));
    expect(bench.tracker.size).toBe(1);
  });
});
