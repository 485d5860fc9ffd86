// The modes of Key_Shared. The keys in these tests hash to these slots (K-04): A 63438, B 27274, C 65163, key1 293.
import { describe, expect, it } from 'vitest';
import { hashRangeSlotOf, type HashSlotRange } from '../../../../../src/pulsar/broker/dispatch/key-selector.js';
import { AutoSplitKeySelector } from '../../../../../src/pulsar/broker/dispatch/auto-split-key-selector.js';
import { murmur3 } from '../../../../../src/core/message/key-hash.js';
import { TestBroker } from '../broker-kit.js';

const LOWER: readonly HashSlotRange[] = [{ start: 0, end: 40_000 }];

describe('K-03, K-04: in Key_Shared hash range modes', () => {
  it.each([
    ['A', 63438],
    ['B', 27274],
    ['C', 65163],
    ['k1', 24618],
    ['k2', 32712],
    ['key1', 293],
    ['key2', 14772],
    ['key-358', 25429],
    ['key-522', 25429],
    ['key-30884', 1],
  ])('the key %s maps to hash slot %d', (key, slot) => {
    expect(hashRangeSlotOf(murmur3(key))).toBe(slot);
  });
});

describe('K-06: with auto-split Key_Shared hash ranges', () => {
  const owners = (ranges: AutoSplitKeySelector<string>): (string | undefined)[] =>
    [1, 16_384, 16_385, 32_768, 32_769, 65_535].map((slot) => ranges.select(slot));

  it('a new consumer gets the lower half of the largest range', () => {
    const ranges = new AutoSplitKeySelector<string>();
    expect(ranges.select(1)).toBeUndefined();
    ranges.add('a');
    ranges.add('b');
    expect(owners(ranges)).toEqual(['b', 'b', 'b', 'b', 'a', 'a']);
    ranges.add('c');
    expect(owners(ranges)).toEqual(['c', 'c', 'b', 'b', 'a', 'a']);
  });

  it("a removed consumer's range goes to the owner of the next higher range, or of the next lower range if there is none", () => {
    const ranges = new AutoSplitKeySelector<string>();
    for (const owner of ['a', 'b', 'c']) ranges.add(owner);
    ranges.remove('c');
    expect(owners(ranges)).toEqual(['b', 'b', 'b', 'b', 'a', 'a']);
    ranges.remove('a');
    expect(owners(ranges)).toEqual(['b', 'b', 'b', 'b', 'b', 'b']);
    ranges.remove('b');
    expect(ranges.select(1)).toBeUndefined();
  });

  it('the ranges decide which consumer gets each key when `keySharedConsistentHashing` is false', async () => {
    const test = new TestBroker({ keySharedConsistentHashing: false });
    const upper = await test.connect('key-shared', 'x');
    const lower = await test.connect('key-shared', 'y');
    await test.publish('1@A', '2@B', '3@key1', '4@C');
    expect([upper.take(), lower.take()]).toEqual(['1@A 4@C', '2@B 3@key1']);
  });
});

describe('G-09: sticky Key_Shared hash ranges', () => {
  it('route each key to the consumer that declared its slot, and unclaimed keys wait', async () => {
    const test = new TestBroker();
    const lower = await test.connect('key-shared', 'x', { stickyRanges: LOWER });
    await test.publish('1@B', '2@A', '3@key1', '4@A');
    expect([lower.take(), test.stats()]).toMatchObject(['1@B 3@key1', { backlog: 4, replay: 2 }]);
    const upper = await test.connect('key-shared', 'y', { stickyRanges: [{ start: 40_001, end: 65_535 }] });
    expect([lower.take(), upper.take()]).toEqual(['', '2@A 4@A']);
  });

  it('deliver the keys of all its ranges to a consumer that declares several', async () => {
    const test = new TestBroker();
    const stickyRanges = [
      { start: 60_000, end: 64_000 },
      { start: 293, end: 293 },
    ];
    const client = await test.connect('key-shared', 'x', { stickyRanges });
    await test.publish('1@A', '2@B', '3@key1', '4@C');
    expect(client.take()).toBe('1@A 3@key1');
  });

  it("deliver a closed consumer's messages, in order, to the next consumer that declares the same range", async () => {
    const test = new TestBroker();
    const lower = await test.connect('key-shared', 'x', { stickyRanges: LOWER });
    await test.connect('key-shared', 'y', { stickyRanges: [{ start: 40_001, end: 65_535 }] });
    await test.publish('1@B', '2@B');
    await lower.close();
    await test.publish('3@B');
    const next = await test.connect('key-shared', 'z', { stickyRanges: LOWER });
    expect(next.take()).toBe('1@B 2@B 3@B');
  });

  it("are rejected if they overlap another consumer's ranges", async () => {
    const test = new TestBroker();
    const first = await test.connect('key-shared', 'x', { stickyRanges: LOWER });
    const overlapping = test.connect('key-shared', 'y', { stickyRanges: [{ start: 40_000, end: 65_535 }] });
    await expect(overlapping).rejects.toMatchObject({
      code: 'NOT_ALLOWED',
      message: 'Range conflict with consumer: [40000, 65535] of consumer "y" overlaps with [0, 40000] of "x"',
    });
    await test.publish('1@B', '2@A');
    expect([first.take(), test.stats().consumers.length]).toEqual(['1@B', 1]);
  });

  it.each([
    [null, '"stickyRanges" must be a non-empty array of { start, end }, got null'],
    [[], '"stickyRanges" must be a non-empty array of { start, end }'],
    [[{ start: 5, end: 4 }], '"stickyRanges" must lie within 0 to 65535 with start <= end, got { start: 5, end: 4 }'],
    [[{ start: 0, end: 65_536 }], '"stickyRanges" must lie within 0 to 65535'],
    [[null], '"stickyRanges" must lie within 0 to 65535'],
    [
      [
        { start: 5, end: 9 },
        { start: 0, end: 5 },
      ],
      '"stickyRanges" must not overlap, got [5, 9], which overlaps another range',
    ],
  ])('%j are rejected', async (ranges, problem) => {
    const test = new TestBroker();
    const asked = test.connect('key-shared', 'x', { stickyRanges: ranges as never });
    await expect(asked).rejects.toThrow(problem);
    expect(test.broker.topics()).toEqual([]);
  });

  it('are rejected on a Shared subscription, as is `allowOutOfOrder`', async () => {
    const asked = new TestBroker().connect('shared', 'x', { stickyRanges: LOWER, allowOutOfOrder: true });
    await expect(asked).rejects.toThrow('"stickyRanges" and "allowOutOfOrder" require a key-shared subscription');
  });
});

describe('K-07: a second Key_Shared consumer', () => {
  it('must use the same Key_Shared mode', async () => {
    const test = new TestBroker();
    await test.connect('key-shared', 'x');
    await expect(test.connect('key-shared', 'y', { stickyRanges: LOWER })).rejects.toMatchObject({
      code: 'CONSUMER_BUSY',
      message:
        "Subscription is of different type. Active subscription key_shared mode of 'AUTO_SPLIT' is different than the connecting consumer's key_shared mode 'STICKY'.",
    });
  });

  it('must use the same allowOutOfOrder setting', async () => {
    const test = new TestBroker();
    await test.connect('key-shared', 'x', { allowOutOfOrder: true });
    await expect(test.connect('key-shared', 'y')).rejects.toThrow(
      'Active subscription allows out of order delivery while the connecting consumer does not allow it.',
    );
  });

  it('S-05: may use another mode once the first has disconnected', async () => {
    const test = new TestBroker();
    const first = await test.connect('key-shared', 'x', { allowOutOfOrder: true });
    await test.publish('1@B', '2@A');
    await first.close();
    const second = await test.connect('key-shared', 'y', { stickyRanges: LOWER });
    expect([first.take(), second.take()]).toEqual(['1@B 2@A', '1@B']);
  });
});

describe('K-15: with allowOutOfOrder', () => {
  it("a key moves to a new consumer without waiting for the old consumer's acknowledgements", async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2', { allowOutOfOrder: true });
    await test.publish('1@A');
    // By K-05 the key A moves to c3.
    const c3 = await test.connect('key-shared', 'c3', { allowOutOfOrder: true });
    await test.publish('2@A');
    expect([c2.take(), c3.take(), test.stats().drainingHashes]).toEqual(['1@A', '2@A', 0]);
  });
});
