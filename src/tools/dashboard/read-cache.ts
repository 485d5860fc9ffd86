// Shares store reads between polls and tabs. The longer a read took, the longer its result is reused.
import { evictOldest } from '../../core/base/bounded.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';

/** Keeps a repeated read at 2% of the time. */
const TTL_TO_READ_TIME_RATIO = 50;
const MAX_CACHE_TTL_MS = seconds(10);
const MAX_CACHED_READS = 8;

interface CacheEntry {
  readonly result: Promise<unknown>;
  expiryTimer?: ReturnType<Clock['setTimer']>;
}

export class ReadCache {
  readonly #clock: Clock;
  readonly #entries: Map<string, CacheEntry> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A failure is not reused. */
  get<T>(keyParts: readonly unknown[], read: () => Promise<T>): Promise<T> {
    const key = JSON.stringify(keyParts);
    return (this.#entries.get(key) ?? this.#startRead(key, read)).result as Promise<T>;
  }

  clear(): void {
    for (const key of this.#entries.keys()) this.#evict(key);
  }

  #startRead(key: string, read: () => Promise<unknown>): CacheEntry {
    evictOldest(this.#entries, MAX_CACHED_READS - 1, (oldest) => this.#evict(oldest));
    const startedMs = this.#clock.elapsedMs();
    const entry: CacheEntry = { result: read() };
    const keepFor = (ageMs: number): void => {
      if (this.#entries.get(key) !== entry) return;
      if (ageMs === 0) this.#evict(key);
      else entry.expiryTimer = this.#clock.setTimer(Math.min(ageMs, MAX_CACHE_TTL_MS), () => this.#evict(key));
    };
    this.#entries.set(key, entry);
    entry.result.then(
      () => keepFor((this.#clock.elapsedMs() - startedMs) * TTL_TO_READ_TIME_RATIO),
      () => keepFor(0),
    );
    return entry;
  }

  #evict(key: string): void {
    this.#entries.get(key)?.expiryTimer?.cancel();
    this.#entries.delete(key);
  }
}
