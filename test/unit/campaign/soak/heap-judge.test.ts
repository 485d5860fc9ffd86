// The soak's detection of heap growth.
import { describe, expect, it } from 'vitest';
import { judgeHeap, type HeapSample } from '../../../campaign/soak/heap-judge.js';

const LIMITS = { warmUpShare: 0.2, maxGrowth: 0.05, slackBytes: 0 };

/** One a second. */
function samplesOf(count: number, bytesAt: (n: number) => number): HeapSample[] {
  return Array.from({ length: count }, (_, n) => ({ atMs: n * 1_000, bytes: bytesAt(n) }));
}

/** The same noise every time, within ±1. */
function noise(n: number): number {
  return Math.sin(n * 12.9898) * Math.cos(n * 78.233);
}

describe("the soak test's memory leak check (judgeHeap)", () => {
  it('treats a constant heap as flat', () => {
    const verdict = judgeHeap(
      samplesOf(100, () => 20_000_000),
      LIMITS,
    );

    expect(verdict).toMatchObject({ isFlat: true, growth: 0, grownBytes: 0 });
  });

  it('treats a constant heap with 10 % noise as flat', () => {
    const { isFlat, growth } = judgeHeap(
      samplesOf(180, (n) => 20_000_000 + 2_000_000 * noise(n)),
      LIMITS,
    );

    expect(isFlat).toBe(true);
    expect(Math.abs(growth)).toBeLessThan(0.02);
  });

  it('detects 6 % growth under 2 % noise', () => {
    const { isFlat, growth } = judgeHeap(
      samplesOf(180, (n) => 20_000_000 * (1 + (0.06 * n) / 144) + 400_000 * noise(n)),
      LIMITS,
    );

    expect(isFlat).toBe(false);
    expect(growth).toBeCloseTo(0.06, 2);
  });

  it('ignores growth during warm-up', () => {
    const { isFlat } = judgeHeap(
      samplesOf(100, (n) => 10_000_000 + 500_000 * Math.min(n, 19)),
      LIMITS,
    );

    expect(isFlat).toBe(true);
  });

  it('ignores a few outliers', () => {
    const { isFlat } = judgeHeap(
      samplesOf(100, (n) => (n > 95 ? 60_000_000 : 20_000_000)),
      LIMITS,
    );

    expect(isFlat).toBe(true);
  });

  it('treats a shrinking heap as flat', () => {
    const { isFlat, growth } = judgeHeap(
      samplesOf(50, (n) => 20_000_000 - n * 100_000),
      LIMITS,
    );

    expect(isFlat).toBe(true);
    expect(growth).toBeLessThan(0);
  });

  it('treats a growing heap as flat only if the growth is within slackBytes', () => {
    const growing = samplesOf(50, (n) => 10_000_000 + n * 50_000);

    expect(judgeHeap(growing, { ...LIMITS, slackBytes: 3_000_000 }).isFlat).toBe(true);
    expect(judgeHeap(growing, { ...LIMITS, slackBytes: 1_000_000 }).isFlat).toBe(false);
  });

  it('reports the medians of the first and last thirds', () => {
    const verdict = judgeHeap(
      samplesOf(9, (n) => n),
      { ...LIMITS, warmUpShare: 0 },
    );

    expect(verdict).toMatchObject({ samples: 9, firstBytes: 1, lastBytes: 7 });
  });

  it.each([0, 3])('throws for only %i samples', (count) => {
    const judge = () =>
      judgeHeap(
        samplesOf(count, () => 1),
        { ...LIMITS, warmUpShare: 0 },
      );

    expect(judge).toThrow(`${count} samples of the heap after warm-up, 4 are needed`);
  });
});
