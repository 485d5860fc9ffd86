// Decides when a batch handler stops splitting failed batches. If several messages fail alone and no call succeeds, the
// cause is probably an outage, and more calls would only add to the load.
import { outageProbeDelayMs } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';

const FAILURES_BEFORE_BACKOFF = 4;
const FIRST_DELAY_MS = 1_000;
/** After a longer delay, more messages run alone, so that a batch of only bad messages still ends. */
const BACKOFF_MS_PER_PROBE_MESSAGE = 4_000;

/** The progress of splitting one batch. */
export interface BatchSplitProgress {
  /** The number of successful calls before the batch threw. */
  readonly successCountAtSplit: number;
  singleMessageFailureCount: number;
}

export class BatchSplitBackoff {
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

  startSplit(): BatchSplitProgress {
    return { successCountAtSplit: this.#successCount, singleMessageFailureCount: 0 };
  }

  recordSuccess(): void {
    this.#successCount++;
    this.#backoffRounds = 0;
  }

  /** Call when a message has failed alone. @returns how long the rest of its batch must wait, or undefined to continue. */
  recordSingleMessageFailure(progress: BatchSplitProgress): number | undefined {
    const limit = this.isActive ? this.#delayMs / BACKOFF_MS_PER_PROBE_MESSAGE : FAILURES_BEFORE_BACKOFF;
    if (progress.successCountAtSplit !== this.#successCount) return undefined;
    progress.singleMessageFailureCount += 1;
    if (progress.singleMessageFailureCount < limit) return undefined;
    const nowMs = this.#clock.now();
    // Concurrent batches share a delay, so that their messages form full batches again.
    if (!this.isActive || nowMs >= this.#backoffUntilMs) {
      this.#delayMs = outageProbeDelayMs(FIRST_DELAY_MS, this.#backoffRounds++);
      this.#backoffUntilMs = nowMs + this.#delayMs;
    }
    return this.#backoffUntilMs - nowMs;
  }
}
