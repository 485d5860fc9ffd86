// Decides when a batch handler stops splitting failed batches. If several messages fail alone and no call succeeds, the
// cause is probably an outage, and more calls would only add to the load.
import { probeDelayMs } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';

const FAILURES_BEFORE_BACKOFF = 4;
const FIRST_DELAY_MS = 1_000;
/** After a longer delay, more messages run alone, so that a batch of only bad messages still ends. */
const DELAY_PER_ISOLATED_MESSAGE_MS = 4_000;

/** The progress of splitting one batch. */
export interface SplitProgress {
  /** The number of successful calls before the batch threw. */
  readonly successCountAtSplit: number;
  isolatedFailureCount: number;
}

export class SplitBackoff {
  readonly #clock: Clock;
  #successCount = 0;
  /** Delays since the last successful call. */
  #backoffRounds = 0;
  #delayMs = 0;
  #backoffUntilMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a failed batch should test one message instead of running its halves. */
  get isActive(): boolean {
    return this.#backoffRounds > 0;
  }

  startSplit(): SplitProgress {
    return { successCountAtSplit: this.#successCount, isolatedFailureCount: 0 };
  }

  recordSuccess(): void {
    this.#successCount++;
    this.#backoffRounds = 0;
  }

  /** Call when a message has failed alone. @returns how long the rest of its batch must wait, or undefined to continue. */
  recordIsolatedFailure(progress: SplitProgress): number | undefined {
    const limit = this.isActive ? this.#delayMs / DELAY_PER_ISOLATED_MESSAGE_MS : FAILURES_BEFORE_BACKOFF;
    if (progress.successCountAtSplit !== this.#successCount || ++progress.isolatedFailureCount < limit)
      return undefined;
    const nowMs = this.#clock.now();
    // Concurrent batches share a delay, so that their messages form full batches again.
    if (!this.isActive || nowMs >= this.#backoffUntilMs) {
      this.#delayMs = probeDelayMs(FIRST_DELAY_MS, this.#backoffRounds++);
      this.#backoffUntilMs = nowMs + this.#delayMs;
    }
    return this.#backoffUntilMs - nowMs;
  }
}
