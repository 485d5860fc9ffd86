// The circuit breaker behind `deliveryPause`. It has no timer: when it opens, the owner waits `delayMs` and then
// calls `halfOpen`.
import type { DeliveryPausePolicy } from './delivery-pause.js';
import type { Settlement } from '../outcome/settlement.js';

export type CircuitState = 'closed' | 'open' | 'half-open';

export class CircuitBreaker {
  readonly #policy: DeliveryPausePolicy;
  #state: CircuitState = 'closed';
  /** Ring buffer of recent results; true is a failure. */
  #recentFailureFlags: boolean[] = [];
  /** Index of the oldest result once the buffer is full. */
  #oldestResultIndex = 0;
  #failureCount = 0;
  #openDurationMs = 0;
  #timesOpened = 0;

  constructor(policy: DeliveryPausePolicy) {
    this.#policy = policy;
  }

  get state(): CircuitState {
    return this.#state;
  }

  /** Length of the current pause, or of the last one when half-open. 0 when closed. */
  get openDurationMs(): number {
    return this.#openDurationMs;
  }

  /** How often it has opened. */
  get timesOpened(): number {
    return this.#timesOpened;
  }

  /** Results recorded in the current state, up to the window size. */
  get resultCount(): number {
    return this.#recentFailureFlags.length;
  }

  /** Results that are missing before the window is full. */
  get resultsUntilWindowFull(): number {
    return this.#policy.windowSize - this.#recentFailureFlags.length;
  }

  /** Records a result. Results that arrive while the breaker is open are stale and ignored. */
  recordResult(failed: boolean): void {
    if (this.#state === 'open') return;
    this.#addResultToWindow(failed);
    if (this.resultsUntilWindowFull > 0) return;
    if (this.#state === 'half-open') this.evaluateHalfOpenResults();
    else if (this.#exceedsFailureRatio()) this.#open(this.#policy.initialDelayMs);
  }

  /** Open becomes half-open. */
  halfOpen(): void {
    if (this.#state !== 'open') return;
    this.#state = 'half-open';
  }

  /** Closes or reopens a half-open breaker using the results so far. Does nothing without results. */
  evaluateHalfOpenResults(): void {
    if (this.#state !== 'half-open' || this.resultCount === 0) return;
    const { multiplier, maxDelayMs } = this.#policy;
    if (this.#exceedsFailureRatio()) return this.#open(Math.min(this.#openDurationMs * multiplier, maxDelayMs));
    this.#state = 'closed';
    this.#openDurationMs = 0;
    this.#clear();
  }

  #open(delayMs: number): void {
    this.#state = 'open';
    this.#timesOpened++;
    this.#openDurationMs = delayMs;
    this.#clear();
  }

  #exceedsFailureRatio(): boolean {
    return this.#failureCount / this.#recentFailureFlags.length >= this.#policy.failureRatio;
  }

  #addResultToWindow(failed: boolean): void {
    if (failed) this.#failureCount++;
    if (this.resultsUntilWindowFull > 0) {
      this.#recentFailureFlags.push(failed);
      return;
    }
    if (this.#recentFailureFlags[this.#oldestResultIndex] === true) this.#failureCount--;
    this.#recentFailureFlags[this.#oldestResultIndex] = failed;
    this.#oldestResultIndex = (this.#oldestResultIndex + 1) % this.#policy.windowSize;
  }

  #clear(): void {
    this.#recentFailureFlags = [];
    this.#oldestResultIndex = 0;
    this.#failureCount = 0;
  }
}

/** Whether a settlement counts as a failure. Undefined if no work was attempted, as in a deferral or an outage. */
export function countsAsFailure(settlement: Settlement): boolean | undefined {
  switch (settlement.kind) {
    case 'acknowledge':
      return false;
    case 'redeliver':
      return settlement.spendsAttempt ? true : undefined;
    case 'block':
    case 'dead-letter':
    case 'skip':
      return true;
    case 'leave':
      return undefined;
  }
}
