// What a new key costs in a `memoryIdempotencyStore` that is full, and so evicts an outcome for each key. The baseline
// is a store with room for every key.
import { randomUUID } from 'node:crypto';
import { memoryIdempotencyStore, type MemoryIdempotencyStoreOptions, type RecordedOutcome } from '../../src/index.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';

/** As many as a store holds by default. */
const KEYS = 100_000;
const WITH_ROOM = 'a store with room';
const OUTCOME: RecordedOutcome = { version: 1, kind: 'success', messages: [] };

export const idempotencyStoreBenchmark: Benchmark = {
  name: 'idempotency-store',
  processes: 1,
  rounds: 3,
  variants: [
    { ...variant(WITH_ROOM, { maxEntries: 2 * KEYS, maxBytes: 2 ** 30 }), baseline: undefined },
    variant('a store at maxEntries', {}),
    variant('a store at maxBytes', { maxBytes: 16 * 2 ** 20 }),
  ],
};

function variant(name: string, options: MemoryIdempotencyStoreOptions): Variant {
  return { name, baseline: WITH_ROOM, warmUpRounds: 1, measure: () => measureNewKeys(options) };
}

async function measureNewKeys(options: MemoryIdempotencyStoreOptions): Promise<Measurement> {
  const store = memoryIdempotencyStore(options);
  const keys = Array.from({ length: 2 * KEYS }, () => randomUUID());
  const stopwatch = new Stopwatch();
  for (const [nowMs, key] of keys.entries()) {
    if (nowMs === KEYS) stopwatch.restart();
    await store.claim(key, 'worker', { nowMs, leaseMs: 30_000 });
    await store.record(key, 'worker', OUTCOME, { nowMs, ttlMs: 86_400_000 });
  }
  return stopwatch.perMessage(KEYS);
}
