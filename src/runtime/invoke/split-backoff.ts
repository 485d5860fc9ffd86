// Decides when a batch handler stops splitting failed batches. If several messages fail alone and no call succeeds, the
// cause is probably an outage, and more calls would only add to the load.
import { probeDelayMs } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';

const FAILURES_BEFORE_BACKOFF = 4;
const FIRST_DELAY_MS = 1_000;
/** After a longer delay, more messages run alone, so that a batch of only bad messages still ends. */
const DELAY_PER_SINGLE_MS = 4_000;

/** The progress of splitting one batch. */
export interface SplitProgress {
  /** The number of successful calls before the batch threw. */
  readonly successesBefore: number;
  failedSingles: number;
}

export class SplitBackoff {
  readonly #clock: Clock;
  #successes = 0;
  /** Delays since the last successful call. */
  #rounds = 0;
  #delayMs = 0;
  #endMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a failed batch should test one message instead of running its halves. */
  get isActive(): boolean {
    return this.#rounds > 0;
  }

  begin(): SplitProgress {
    return { successesBefore: this.#successes, failedSingles: 0 };
  }

  succeeded(): void {
    this.#successes++;
    this.#rounds = 0;
  }

  /** Call when a message has failed alone. @returns how long the rest of its batch must wait, or undefined to continue. */
  singleFailed(progress: SplitProgress): number | undefined {
    const limit = this.isActive ? this.#delayMs / DELAY_PER_SINGLE_MS : FAILURES_BEFORE_BACKOFF;
    if (progress.successesBefore !== this.#successes || ++progress.failedSingles < limit) return undefined;
    const nowMs = this.#clock.now();
    // Concurrent batches share a delay, so that their messages form full batches again.
    if (!this.isActive || nowMs >= this.#endMs) {
      this.#delayMs = probeDelayMs(FIRST_DELAY_MS, this.#rounds++);
      this.#endMs = nowMs + this.#delayMs;
    }
    return this.#endMs - nowMs;
  }
}
