// Remembers recent acknowledgements, so that a duplicate in flight does not run the handler again. Two generations
// bound memory and make eviction cheap.
import { EntryMap } from '../../core/message/entry-map.js';
import type { EntryPosition } from '../../core/message/message-id.js';

/** Above this many entries per window, the oldest are evicted early and a late duplicate runs again. */
const MAX_PER_GENERATION = 50_000;

export class RecentlyAcknowledged {
  readonly #windowMs: number;
  /** Acknowledgement times in epoch milliseconds. */
  #current = new EntryMap<number>();
  #previous = new EntryMap<number>();
  #currentSinceMs = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  add(entry: EntryPosition, nowMs: number): void {
    if (this.#windowMs === 0) return;
    if (Math.abs(nowMs - this.#currentSinceMs) > this.#windowMs || this.#current.size >= MAX_PER_GENERATION) {
      this.#previous = this.#current;
      this.#current = new EntryMap<number>();
      this.#currentSinceMs = nowMs;
    }
    this.#current.set(entry, nowMs);
  }

  has(entry: EntryPosition, nowMs: number): boolean {
    const acknowledgedMs = this.#current.get(entry) ?? this.#previous.get(entry);
    // A clock that was set back must not stretch the window.
    return acknowledgedMs !== undefined && Math.abs(nowMs - acknowledgedMs) <= this.#windowMs;
  }

  clear(): void {
    this.#current.clear();
    this.#previous.clear();
  }
}
