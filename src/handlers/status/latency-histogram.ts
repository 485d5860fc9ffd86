// Records durations in constant time and memory. Percentiles are rounded up by at most 5%.
import type { LatencySummary, LatencyBuckets } from './report-types.js';

const FIRST_BUCKET_UPPER_BOUND_MS = 0.001;
const BUCKET_GROWTH_FACTOR = 1.05;
const INVERSE_LOG_GROWTH_FACTOR = 1 / Math.log(BUCKET_GROWTH_FACTOR);
/** The last bucket ends after about three days. */
const BUCKET_COUNT = 540;

export class LatencyHistogram {
  readonly #counts: Uint32Array = new Uint32Array(BUCKET_COUNT);
  #maxMs = 0;

  static combine(parts: readonly LatencyBuckets[]): LatencyHistogram {
    const combined = new LatencyHistogram();
    for (const { maxMs, counts } of parts) {
      for (let at = 0; at < counts.length; at += 2) {
        const bucket = counts[at] ?? 0;
        combined.#counts[bucket] = (combined.#counts[bucket] ?? 0) + (counts[at + 1] ?? 0);
      }
      combined.#maxMs = Math.max(combined.#maxMs, maxMs);
    }
    return combined;
  }

  /** @param weight the number of runs that this sample stands for. */
  add(durationMs: number, weight: number): void {
    const bucket = Math.min(
      BUCKET_COUNT - 1,
      Math.ceil(Math.log(Math.max(1, durationMs / FIRST_BUCKET_UPPER_BOUND_MS)) * INVERSE_LOG_GROWTH_FACTOR),
    );
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + weight;
    if (durationMs > this.#maxMs) this.#maxMs = durationMs;
  }

  buckets(): LatencyBuckets {
    const counts: number[] = [];
    this.#counts.forEach((count, bucket) => {
      if (count > 0) counts.push(bucket, count);
    });
    return { maxMs: this.#maxMs, counts };
  }

  /** Undefined if the histogram is empty. */
  summary(): LatencySummary | undefined {
    const total = this.#counts.reduce((sum, count) => sum + count, 0);
    if (total === 0) return undefined;
    const percentile = (share: number): number => {
      let seen = 0;
      const bucket = this.#counts.findIndex((count) => {
        seen += count;
        return seen >= share * total;
      });
      return Math.min(this.#maxMs, FIRST_BUCKET_UPPER_BOUND_MS * BUCKET_GROWTH_FACTOR ** bucket);
    };
    return { p50Ms: percentile(0.5), p99Ms: percentile(0.99), maxMs: this.#maxMs };
  }
}
