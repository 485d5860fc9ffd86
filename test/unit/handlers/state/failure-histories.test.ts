// A worker keeps a separate failure history for each message, within a size limit.
import { describe, expect, it } from 'vitest';
import type { MessageId } from '../../../../src/index.js';
import { FailureHistories, NO_FAILURES, withFailedAttempt } from '../../../../src/handlers/state/failure-histories.js';

const id = (entryId: number, more: Partial<MessageId> = {}): MessageId => ({
  ledgerId: 7,
  entryId,
  partition: -1,
  batchIndex: -1,
  batchSize: 0,
  topic: 't',
  ...more,
});
const failed = (times: number) => withFailedAttempt(NO_FAILURES, times, 1_000);

describe("the in-memory records of each message's failed attempts", () => {
  it('are separate per entry, partition and batch index', () => {
    const histories = new FailureHistories(() => false);
    const all = [
      id(1),
      id(2),
      id(1, { partition: 0 }),
      id(1, { partition: 1 }),
      id(1, { batchIndex: 0, batchSize: 2 }),
      id(1, { batchIndex: 1, batchSize: 2 }),
      id(1, { partition: 0, batchIndex: 1, batchSize: 2 }),
    ];
    for (const [i, each] of all.entries()) histories.remember(each, failed(i + 1));
    expect(all.map((each) => histories.get(each).failures)).toEqual([1, 2, 3, 4, 5, 6, 7]);

    histories.forget(all[5] as MessageId);
    expect(all.map((each) => histories.get(each).failures)).toEqual([1, 2, 3, 4, 5, 0, 7]);
  });

  it('are empty for a message after forget(), even if 50,000 other messages failed between its two failures', () => {
    const histories = new FailureHistories(() => false);
    histories.remember(id(0), failed(1));
    for (let entry = 1; entry <= 50_000; entry++) histories.remember(id(entry), failed(1));
    histories.remember(id(0), failed(2));
    expect(histories.get(id(0)).failures).toBe(2);

    histories.forget(id(0));
    expect(histories.get(id(0))).toBe(NO_FAILURES);
  });

  it('are evicted oldest first beyond a size limit, except for messages that still await a retry', () => {
    const histories = new FailureHistories(({ entryId }) => entryId === 0);
    const count = 160_000;
    for (let entry = 0; entry < count; entry++) histories.remember(id(entry), failed(1));
    const kept = Array.from({ length: count }, (_, entry) => histories.get(id(entry)).failures);
    expect(kept[0]).toBe(1);
    expect(kept.slice(-50_000)).not.toContain(0);
    expect(kept.slice(1, -100_000)).not.toContain(1);
  });
});
