import { describe, expect, it, vi } from 'vitest';
import { exponentialBackoff, fixedBackoff } from '../../../../../../src/core/outcome/backoff.js';
import { ConfigurationError } from '../../../../../../src/core/base/errors.js';
import { NegativeAckTracker } from '../../../../../../src/pulsar/shared/redelivery/negative-ack-tracker.js';
import { TrackerBench, idOf, raise } from '../held-ids.js';

const random = (): number => 0.5;

describe('the nack delay', () => {
  it('is 60 s by default (N-10)', async () => {
    const bench = new TrackerBench();
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 3 });
    await bench.clock.advanceBy(59_999);
    expect(bench.requests).toEqual([]);
    await bench.clock.advanceBy(1);
    expect(bench.requests).toEqual([{ afterMs: 60_000, ids: ['1:1:-1'] }]);
  });

  it("is the backoff's minimum for the first nack (N-09)", async () => {
    const bench = new TrackerBench({ backoff: exponentialBackoff(), random });
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 0 });
    await bench.clock.advanceBy(1_000);
    expect(bench.requests).toEqual([{ afterMs: 1_000, ids: ['1:1:-1'] }]);
  });

  it('follows the schedule 1, 2, 4, 8, 16 s over five nacks (N-08)', async () => {
    const bench = new TrackerBench({ backoff: exponentialBackoff(), random });
    const waits: number[] = [];
    for (let redeliveryCount = 0; redeliveryCount < 5; redeliveryCount++) {
      const nackedMs = bench.clock.now() - bench.startMs;
      bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount });
      await bench.clock.advanceToNextTimer();
      waits.push((bench.requests.at(-1)?.afterMs ?? NaN) - nackedMs);
    }
    expect(waits).toEqual([1_000, 2_000, 4_000, 8_000, 16_000]);
  });

  it('is the fixed delay for a nack by id, even with a backoff (N-13)', async () => {
    const bench = new TrackerBench({ backoff: fixedBackoff(10), random, delayMs: 5_000 });
    bench.tracker.negativeAcknowledgeId(idOf(1));
    await bench.clock.advanceBy(10_000);
    expect(bench.requests).toEqual([{ afterMs: 5_000, ids: ['1:1:-1'] }]);
  });

  it('comes from the backoff for a nack by message, and from delayMs for a nack by id, when both options are set (N-14)', async () => {
    const bench = new TrackerBench({ backoff: fixedBackoff(2_000), random, delayMs: 5_000 });
    bench.tracker.negativeAcknowledgeId(idOf(1));
    bench.tracker.negativeAcknowledge({ id: idOf(2), redeliveryCount: 0 });
    await bench.clock.advanceBy(10_000);
    expect(bench.requests).toEqual([
      { afterMs: 2_000, ids: ['1:2:-1'] },
      { afterMs: 5_000, ids: ['1:1:-1'] },
    ]);
  });

  it('elapses in the client, which then requests redelivery by message id alone (N-15)', async () => {
    const redeliver = vi.fn(() => Promise.resolve());
    const bench = new TrackerBench({ redeliver, backoff: exponentialBackoff(), random });
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 3 });
    await bench.clock.advanceBy(7_999);
    expect(redeliver).not.toHaveBeenCalled();
    await bench.clock.advanceBy(1);
    expect(redeliver.mock.calls).toEqual([[[idOf(1)]]]);
  });

  it('is the fixed delay when the broker sent no redelivery count (N-13)', async () => {
    const bench = new TrackerBench({ backoff: fixedBackoff(10), random, delayMs: 5_000 });
    bench.tracker.negativeAcknowledge({ id: idOf(1) });
    await bench.clock.advanceBy(10_000);
    expect(bench.requests[0]?.afterMs).toBe(5_000);
  });

  it('of 0 requests redelivery immediately (N-11)', async () => {
    const bench = new TrackerBench({ delayMs: 0 });
    bench.tracker.negativeAcknowledgeId(idOf(1));
    await bench.clock.advanceBy(0);
    expect(bench.requests).toEqual([{ afterMs: 0, ids: ['1:1:-1'] }]);
  });

  it('of 0 overrides a longer pending delay for the same id, so one redelivery request is sent immediately', async () => {
    const bench = new TrackerBench({ delayMs: 0 });
    bench.holdUntil(9_000, idOf(1));
    bench.tracker.negativeAcknowledgeId(idOf(1));
    await bench.clock.advanceBy(20_000);
    expect(bench.requests).toEqual([{ afterMs: 0, ids: ['1:1:-1'] }]);
  });

  it('calls the backoff once per nack, even for an entry that is already waiting', () => {
    const backoff = vi.fn(() => 1_000);
    const bench = new TrackerBench({ backoff, random });
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 7 });
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 7 });
    bench.tracker.negativeAcknowledgeId(idOf(1));
    expect(backoff.mock.calls).toEqual([
      [7, random],
      [7, random],
    ]);
  });

  it.each([
    ['throws', () => raise(new Error('bug'))],
    ['returns NaN', () => NaN],
    ['returns a negative delay (N-05)', () => -1],
    ['returns an excessive delay (N-24)', () => Number.MAX_SAFE_INTEGER],
    ['returns Infinity', () => Infinity],
  ])('falls back to the fixed delay, and onBackoffFailed is called, when the backoff %s', async (_, backoff) => {
    const onBackoffFailed = vi.fn();
    const bench = new TrackerBench({ backoff, random, delayMs: 5_000, onBackoffFailed });
    bench.tracker.negativeAcknowledge({ id: idOf(1), redeliveryCount: 0 });
    await bench.clock.advanceBy(5_000);
    expect(bench.requests).toEqual([{ afterMs: 5_000, ids: ['1:1:-1'] }]);
    expect(onBackoffFailed).toHaveBeenCalledExactlyOnceWith(expect.any(Error));
  });
});

describe('NegativeAckTracker', () => {
  it('reports all invalid options together, with rule and value', () => {
    const options = { clock: 1, redeliver: 2, delayMs: -1, retryRequestMs: NaN, maxIdsPerRequest: 1_001, backof: 3 };
    const make = () => new NegativeAckTracker(options as never);
    expect(make).toThrow(ConfigurationError);
    expect(problemsOf(make)).toEqual([
      'NegativeAckTracker: unknown option "backof", did you mean "backoff"?',
      'NegativeAckTracker: "clock" must be a Clock, got 1',
      'NegativeAckTracker: "redeliver" must be a function, got 2',
      'NegativeAckTracker: "retryRequestMs" must be a duration of 0 ms or more (in milliseconds), got NaN',
      'NegativeAckTracker: "delayMs" must be a duration of 0 ms or more (in milliseconds), got -1',
      'NegativeAckTracker: "maxIdsPerRequest" must be at most 1000, got 1001',
    ]);
  });

  it('names its missing required options', () => {
    expect(problemsOf(() => new NegativeAckTracker({} as never))).toEqual([
      'NegativeAckTracker: "clock" is missing; it must be a Clock',
      'NegativeAckTracker: "redeliver" is missing; it must be a function that asks the broker for redelivery',
    ]);
  });

  it.each([-1, NaN, Infinity, '5'])('rejects a fixed delay of %s, and accepts 0 (N-12)', (delayMs) => {
    expect(() => new TrackerBench({ delayMs: delayMs as number })).toThrow(
      /"delayMs" must be a duration of 0 ms or more/,
    );
    expect(() => new TrackerBench({ delayMs: 0 })).not.toThrow();
  });

  it('requires a random source with a backoff', () => {
    const make = () => new TrackerBench({ backoff: fixedBackoff(1) });
    expect(problemsOf(make)).toEqual(['NegativeAckTracker: "random" is required with "backoff", e.g. Math.random']);
  });

  it('treats `undefined` options as absent', () => {
    expect(() => new TrackerBench({ delayMs: undefined, backoff: undefined, random: undefined })).not.toThrow();
  });
});

function problemsOf(make: () => unknown): readonly string[] {
  try {
    make();
    return [];
  } catch (error) {
    return (error as ConfigurationError).problems;
  }
}
