// The statistics functions of the benchmarks.
import { describe, expect, it } from 'vitest';
import { pairedRatios, quantile, summarize } from '../../../../bench/harness/statistics.js';

describe('quantile', () => {
  it('is the middle of an odd number of samples, in any order', () => {
    expect(quantile([9, 1, 5], 0.5)).toBe(5);
  });

  it('averages the two middle samples of an even number', () => {
    expect(quantile([1, 2, 4, 100], 0.5)).toBe(3);
  });

  it('interpolates linearly between two neighbouring samples', () => {
    expect(quantile([0, 10, 20, 30, 40], 0.1)).toBeCloseTo(4);
  });

  it('sorts numerically', () => {
    expect(quantile([9, 10, 100], 0)).toBe(9);
  });

  it('does not mutate the samples', () => {
    const samples = [3, 1, 2];

    quantile(samples, 0.5);

    expect(samples).toEqual([3, 1, 2]);
  });

  it('is NaN without samples', () => {
    expect(quantile([], 0.5)).toBeNaN();
  });
});

describe('summarize', () => {
  it('returns the median and the 10th and 90th percentiles', () => {
    const samples = Array.from({ length: 101 }, (_, n) => n);

    expect(summarize(samples)).toEqual({ median: 50, p10: 10, p90: 90 });
  });

  it('returns a single sample as the median and both percentiles', () => {
    expect(summarize([7])).toEqual({ median: 7, p10: 7, p90: 7 });
  });
});

describe('pairedRatios', () => {
  it('divides each sample by the baseline sample of the same round', () => {
    expect(pairedRatios([20, 200, 22], [10, 100, 11])).toEqual({ median: 2, p10: 2, p90: 2 });
  });

  it('is the median of the ratios, not the ratio of the medians', () => {
    expect(pairedRatios([10, 30, 90], [10, 10, 90]).median).toBe(1);
  });

  it('returns the median and the 10th and 90th percentiles of the ratios', () => {
    const samples = Array.from({ length: 11 }, (_, n) => 10 * n);
    const baseline = samples.map(() => 10);

    expect(pairedRatios(samples, baseline)).toEqual({ median: 5, p10: 1, p90: 9 });
  });

  it('rejects sample lists of different lengths', () => {
    expect(() => pairedRatios([1, 2], [1])).toThrow('equally many, got 2 and 1');
  });
});
