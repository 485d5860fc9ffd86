import { describe, expect, it, vi } from 'vitest';
import { exponentialBackoff } from '../../../../../src/core/outcome/backoff.js';
import { ConfigurationError } from '../../../../../src/core/base/errors.js';
import { formatMessageId, type MessageId } from '../../../../../src/core/message/message-id.js';
import {
  AckTimeoutTracker,
  type AckTimeoutTrackerOptions,
} from '../../../../../src/pulsar/shared/redelivery/ack-timeout-tracker.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';
import { idOf, raise, refused } from './held-ids.js';

const random = (): number => 0.5;
const batch = (entryId: number, batchIndex: number): MessageId => idOf(entryId, { batchIndex, batchSize: 4 });

/** A tracker of 10 s on a FakeClock; `requests` holds what was asked for, and how long after the start. */
function bench(options: Partial<AckTimeoutTrackerOptions> = {}) {
  const clock = new FakeClock();
  const startMs = clock.now();
  const requests: (readonly [number, ...string[]])[] = [];
  const redeliver = (ids: readonly MessageId[]): Promise<void> => {
    requests.push([clock.now() - startMs, ...ids.map(formatMessageId)]);
    return Promise.resolve();
  };
  const tracker = new AckTimeoutTracker({ clock, redeliver, timeoutMs: 10_000, ...options });
  return { clock, requests, tracker };
}

describe('the ack timeout', () => {
  it('requests redelivery of an unsettled message once, then stops tracking it (A-05)', async () => {
    const { clock, requests, tracker } = bench();
    tracker.add({ id: idOf(1) });
    await clock.advanceBy(100_000);
    expect(requests).toEqual([[10_000, '1:1:-1']]);
    expect([tracker.size, clock.pendingTimers]).toEqual([0, []]);
  });

  it('fires exactly on time, to the millisecond (A-02)', async () => {
    const { clock, requests, tracker } = bench({ timeoutMs: 1_234 });
    await clock.advanceBy(777);
    tracker.add({ id: idOf(1) });
    await clock.advanceBy(1_233);
    expect(requests).toEqual([]);
    await clock.advanceBy(1);
    expect(requests).toEqual([[777 + 1_234, '1:1:-1']]);
  });

  it('starts when the message is added to the tracker (A-03)', async () => {
    const { clock, requests, tracker } = bench();
    await clock.advanceBy(60_000);
    expect(requests).toEqual([]);
    tracker.add({ id: idOf(1) });
    await clock.advanceBy(10_000);
    expect(requests).toEqual([[70_000, '1:1:-1']]);
  });

  it('is not extended when a tracked message is added again (A-04)', async () => {
    const { clock, requests, tracker } = bench();
    tracker.add({ id: idOf(1) });
    await clock.advanceBy(9_000);
    tracker.add({ id: idOf(1) });
    await clock.advanceBy(100_000);
    expect(requests).toEqual([[10_000, '1:1:-1']]);
  });

  it('is shared by a batch and starts with its first message (A-04)', async () => {
    const { clock, requests, tracker } = bench();
    tracker.add({ id: batch(1, 0) });
    await clock.advanceBy(4_000);
    tracker.add({ id: batch(1, 1) });
    await clock.advanceBy(100_000);
    expect(requests).toEqual([[10_000, '1:1:-1']]);
  });

  it('restarts for a redelivered message', async () => {
    const { clock, requests, tracker } = bench();
    for (const waitMs of [10_500, 100_000]) {
      tracker.add({ id: idOf(1) });
      await clock.advanceBy(waitMs);
    }
    expect(requests).toEqual([
      [10_000, '1:1:-1'],
      [20_500, '1:1:-1'],
    ]);
  });

  it('uses one timer for all entries, and none while nothing is tracked', () => {
    const { clock, tracker } = bench();
    expect(clock.pendingTimers).toEqual([]);
    for (const entry of [1, 2, 3]) tracker.add({ id: idOf(entry) });
    expect(clock.pendingTimers).toEqual([10_000]);
    for (const entry of [1, 2, 3]) tracker.remove(idOf(entry));
    expect(clock.pendingTimers).toEqual([]);
  });

  it('retries a failed redelivery request after 500 ms', async () => {
    const redeliver = vi.fn(() => Promise.resolve()).mockImplementationOnce(refused);
    const onRequestFailed = vi.fn();
    const { clock, tracker } = bench({ redeliver, onRequestFailed });
    tracker.add({ id: idOf(1) });
    await clock.advanceBy(10_499);
    expect(redeliver).toHaveBeenCalledOnce();
    await clock.advanceBy(1);
    expect(redeliver).toHaveBeenCalledTimes(2);
    expect(onRequestFailed).toHaveBeenCalledExactlyOnceWith(new Error('no connection'), [idOf(1)]);
  });
});

describe('the ack timeout backoff', () => {
  it('extends a 10 s timeout by 1, 2 and 4 s for redelivery counts 0, 1 and 2 (A-06)', async () => {
    const { clock, requests, tracker } = bench({ backoff: exponentialBackoff(), random });
    for (const redeliveryCount of [0, 1, 2]) {
      tracker.add({ id: idOf(redeliveryCount), redeliveryCount });
    }
    await clock.advanceBy(100_000);
    expect(requests.map(([afterMs]) => afterMs)).toEqual([11_000, 12_000, 14_000]);
  });

  it('is called once per message, and not at all without a redelivery count', () => {
    const backoff = vi.fn(() => 1_000);
    const { tracker } = bench({ backoff, random });
    for (let times = 0; times < 3; times++) tracker.add({ id: idOf(1), redeliveryCount: 5 });
    tracker.add({ id: idOf(2) });
    expect(backoff.mock.calls).toEqual([[5, random]]);
  });

  it.each([
    ['throws', () => raise(new Error('bug'))],
    ['returns NaN', () => NaN],
    ['returns an excessive delay', () => Number.MAX_SAFE_INTEGER],
  ])('adds no delay, and onBackoffFailed is called, when the backoff function %s', async (_, backoff) => {
    const onBackoffFailed = vi.fn();
    const { clock, requests, tracker } = bench({ backoff, random, onBackoffFailed });
    tracker.add({ id: idOf(1), redeliveryCount: 0 });
    await clock.advanceBy(10_000);
    expect(requests).toEqual([[10_000, '1:1:-1']]);
    expect(onBackoffFailed).toHaveBeenCalledExactlyOnceWith(expect.any(Error));
  });
});

describe('a running ack timeout', () => {
  it('is cancelled by an ack or a nack of the message (A-07, N-25)', async () => {
    const { clock, requests, tracker } = bench();
    tracker.add({ id: idOf(1) });
    tracker.remove(idOf(1));
    await clock.advanceBy(100_000);
    expect(requests).toEqual([]);
  });

  it('of a batch is cancelled only when its last message is removed (A-07)', () => {
    const { tracker } = bench();
    for (const index of [0, 1]) tracker.add({ id: batch(1, index) });
    tracker.remove(batch(1, 0));
    const afterOne = tracker.size;
    tracker.remove(batch(1, 1));
    expect([afterOne, tracker.size]).toEqual([1, 0]);
  });

  it("is cancelled for a whole batch when the batch's id is removed without a batch index", () => {
    const { tracker } = bench();
    for (const index of [0, 1]) tracker.add({ id: batch(1, index) });
    tracker.remove(idOf(1));
    expect(tracker.size).toBe(0);
  });

  it('is cancelled by a cumulative ack that covers it (A-07)', () => {
    const { tracker } = bench();
    for (const entry of [1, 2, 3]) tracker.add({ id: idOf(entry) });
    tracker.removeThrough(idOf(2));
    expect([1, 2, 3].map((entry) => tracker.has(idOf(entry)))).toEqual([false, false, true]);
  });

  it('is cancelled by clear, for one topic or for all (A-07)', () => {
    const { clock, tracker } = bench();
    const other = 'persistent://a/b/other';
    tracker.add({ id: idOf(1) });
    tracker.add({ id: idOf(2, { topic: other }) });
    tracker.clear(other);
    const afterOne = tracker.size;
    tracker.clear();
    expect([afterOne, tracker.size, clock.pendingTimers]).toEqual([1, 0, []]);
  });

  it('is cancelled by close, after which nothing is tracked', () => {
    const { clock, tracker } = bench();
    tracker.add({ id: idOf(1) });
    tracker.close();
    tracker.add({ id: idOf(2) });
    expect([tracker.size, clock.pendingTimers]).toEqual([0, []]);
  });
});

describe('AckTimeoutTracker', () => {
  it('accepts a timeout of 1,000 ms (A-01)', () => {
    expect(() => bench({ timeoutMs: 1_000 })).not.toThrow();
  });

  it('requires a timeout', () => {
    expect(() => bench({ timeoutMs: undefined as never })).toThrow(
      'AckTimeoutTracker: "timeoutMs" is missing; it must be a duration in milliseconds',
    );
  });

  it.each([999, 0, NaN])('rejects a timeout of %s ms (A-01)', (timeoutMs) => {
    expect(() => bench({ timeoutMs })).toThrow(/AckTimeoutTracker: "timeoutMs" must be a duration of at least 1000 ms/);
  });

  it('reports all invalid options together', () => {
    const make = () => bench({ timeoutMs: 1, backoff: 5, timeoutMS: 3, maxIdsPerRequest: 0 } as never);
    expect(make).toThrow(ConfigurationError);
    expect(make).toThrow(/^5 configuration problems/);
  });
});
