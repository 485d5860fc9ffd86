// The circuit breaker behind `deliveryPause`. It has no timer: when it opens, the owner waits `delayMs` and then
// calls `halfOpen`.
import type { DeliveryPausePolicy } from './delivery-pause.js';
import type { Settlement } from '../outcome/settlement.js';

export type CircuitState = 'closed' | 'open' | 'half-open';

export class CircuitBreaker {
  readonly #policy: DeliveryPausePolicy;
  #state: CircuitState = 'closed';
  /** Ring buffer of recent results; true is a failure. */
  #results: boolean[] = [];
  /** Index of the oldest result once the buffer is full. */
  #oldestResultIndex = 0;
  #failureCount = 0;
  #delayMs = 0;
  #openCount = 0;

  constructor(policy: DeliveryPausePolicy) {
    this.#policy = policy;
  }

  get state(): CircuitState {
    return this.#state;
  }

  /** Length of the current pause, or of the last one when half-open. 0 when closed. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** How often it has opened. */
  get openCount(): number {
    return this.#openCount;
  }

  /** Results recorded in the current state, up to the window size. */
  get resultCount(): number {
    return this.#results.length;
  }

  /** Results that are missing before the window is full. */
  get missingResultCount(): number {
    return this.#policy.windowSize - this.#results.length;
  }

  /** Records a result. Results that arrive while the breaker is open are stale and ignored. */
  add(failed: boolean): void {
    if (this.#state === 'open') return;
    this.#record(failed);
    if (this.missingResultCount > 0) return;
    if (this.#state === 'half-open') this.evaluateTrial();
    else if (this.#exceedsFailureRatio()) this.#open(this.#policy.initialDelayMs);
  }

  /** Open becomes half-open. */
  halfOpen(): void {
    if (this.#state !== 'open') return;
    this.#state = 'half-open';
  }

  /** Closes or reopens a half-open breaker using the results so far. Does nothing without results. */
  evaluateTrial(): void {
    if (this.#state !== 'half-open' || this.resultCount === 0) return;
    const { multiplier, maxDelayMs } = this.#policy;
    if (this.#exceedsFailureRatio()) return this.#open(Math.min(this.#delayMs * multiplier, maxDelayMs));
    this.#state = 'closed';
    this.#delayMs = 0;
    this.#clear();
  }

  #open(delayMs: number): void {
    this.#state = 'open';
    this.#openCount++;
    this.#delayMs = delayMs;
    this.#clear();
  }

  #exceedsFailureRatio(): boolean {
    return this.#failureCount / this.#results.length >= this.#policy.failureRatio;
  }

  #record(failed: boolean): void {
    if (failed) this.#failureCount++;
    if (this.missingResultCount > 0) {
      this.#results.push(failed);
      return;
    }
    if (this.#results[this.#oldestResultIndex] === true) this.#failureCount--;
    this.#results[this.#oldestResultIndex] = failed;
    this.#oldestResultIndex = (this.#oldestResultIndex + 1) % this.#policy.windowSize;
  }

  #clear(): void {
    this.#results = [];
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
