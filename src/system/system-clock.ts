// The real clock: the only file of src that reads time or sets timers.
import { performance } from 'node:perf_hooks';
import type { Clock, Timer } from '../ports/clock.js';

/** Node's timers take a signed 32-bit delay; a longer one would fire at once. */
const MAX_NODE_DELAY_MS = 2 ** 31 - 1;

/** Time runs at half speed while it is ahead of the wall clock. */
const SPEED_WHEN_AHEAD_OF_WALL_CLOCK = 0.5;

/**
 * Wall-clock time that never decreases. Forward jumps apply immediately, to stay in step with brokers and other
 * processes. After a backward jump, time runs at half speed until the wall clock catches up.
 */
export function monotonicWallClock(wallMs: () => number, elapsedMs: () => number): () => number {
  let lastReadingMs = -Infinity;
  let elapsed = elapsedMs();
  return () => {
    // Read the wall clock first, so that a delay between the reads cannot push the result ahead.
    const wall = wallMs();
    const passedMs = elapsedMs() - elapsed;
    elapsed += passedMs;
    lastReadingMs = Math.max(wall, lastReadingMs + passedMs * SPEED_WHEN_AHEAD_OF_WALL_CLOCK);
    return Math.floor(lastReadingMs);
  };
}

/** The real clock. Timers use monotonic time and ignore system clock adjustments. */
export const systemClock: Clock = {
  now: monotonicWallClock(
    () => Date.now(),
    () => performance.now(),
  ),
  elapsedMs: () => performance.now(),
  setTimer: (delayMs, run) => new SystemTimer(delayMs, run),
  nextTurn: (run) => void setImmediate(run),
};

class SystemTimer implements Timer {
  readonly #dueMs: number;
  readonly #callback: () => void;
  #handle: NodeJS.Timeout;
  #keepsProcessAlive = true;

  constructor(delayMs: number, callback: () => void) {
    this.#dueMs = performance.now() + delayMs;
    this.#callback = callback;
    this.#handle = this.#startNodeTimeout(delayMs);
  }

  cancel(): void {
    clearTimeout(this.#handle);
  }

  unref(): void {
    this.#keepsProcessAlive = false;
    this.#handle.unref();
  }

  #startNodeTimeout(delayMs: number): NodeJS.Timeout {
    const handle = setTimeout(() => this.#onFired(), Math.min(Math.ceil(delayMs), MAX_NODE_DELAY_MS));
    return this.#keepsProcessAlive ? handle : handle.unref();
  }

  /** Node may fire up to a millisecond early, and long delays come in pieces: never run before the due time. */
  #onFired(): void {
    const remainingMs = this.#dueMs - performance.now();
    if (remainingMs > 0) this.#handle = this.#startNodeTimeout(remainingMs);
    else this.#callback();
  }
}
