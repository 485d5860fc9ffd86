// Records durations in constant time and memory. Percentiles are rounded up by at most 5%.
import type { Latency } from './types.js';

const SMALLEST_MS = 0.001;
const GROWTH = 1.05;
const PER_LOG = 1 / Math.log(GROWTH);
/** The last bucket ends after about three days. */
const BUCKETS = 540;

export class LatencyHistogram {
  readonly #counts: Uint32Array = new Uint32Array(BUCKETS);
  #maxMs = 0;
  #total = 0;

  add(durationMs: number): void {
    const bucket = Math.min(BUCKETS - 1, Math.ceil(Math.log(Math.max(1, durationMs / SMALLEST_MS)) * PER_LOG));
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#total += 1;
    if (durationMs > this.#maxMs) this.#maxMs = durationMs;
  }

  /** Combines the histograms. Undefined if they are empty. */
  static summarize(...histograms: readonly LatencyHistogram[]): Latency | undefined {
    const total = histograms.reduce((sum, each) => sum + each.#total, 0);
    if (total === 0) return undefined;
    const maxMs = Math.max(...histograms.map((each) => each.#maxMs));
    const percentile = (share: number): number => {
      let bucket = 0;
      for (let seen = 0; bucket < BUCKETS; bucket++) {
        for (const each of histograms) seen += each.#counts[bucket] ?? 0;
        if (seen >= share * total) break;
      }
      return Math.min(maxMs, SMALLEST_MS * GROWTH ** bucket);
    };
    return { p50Ms: percentile(0.5), p99Ms: percentile(0.99), maxMs };
  }
}
