// Implements the `deliveryPause` circuit breaker (K-53). While most messages fail, it stops receiving but lets received
// messages continue. After a delay it admits trial messages.
import { Alarm } from '../../core/base/async/timers.js';
import { CircuitBreaker, countsAsFailure } from '../../core/handler/circuit-breaker.js';
import type { DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import type { Settlement } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { DeliveryPauseHealth } from '../../ports/runtime-view.js';
import type { SubscriptionPauses } from './subscription-pauses.js';

export interface DeliveryPauseDependencies {
  readonly policy: DeliveryPausePolicy;
  readonly pauses: SubscriptionPauses;
  readonly clock: Clock;
  /** Called when receiving may resume. */
  readonly wake: () => void;
}

export class DeliveryPause {
  readonly #deps: DeliveryPauseDependencies;
  readonly #breaker: CircuitBreaker;
  /** Times the pause while open, and the wait for trial results while half-open. */
  readonly #breakerStateAlarm: Alarm;
  /** Runs that a half-open breaker no longer waits for. */
  #overdueRunCount = 0;
  #lastInProgressCount = 0;
  #isClosed = false;

  constructor(deps: DeliveryPauseDependencies) {
    this.#deps = deps;
    this.#breaker = new CircuitBreaker(deps.policy);
    this.#breakerStateAlarm = new Alarm(deps.clock, () => this.#onBreakerStateDue());
  }

  get health(): DeliveryPauseHealth {
    const { state, timesOpened, openDurationMs } = this.#breaker;
    return { state, opened: timesOpened, delayMs: openDurationMs };
  }

  /**
   * Whether another message may be received while `inProgress` are ready or running. Half-open, the limit is the number
   * of missing results. Messages that wait for a delay or their key do not count.
   */
  canReceive(inProgress: number): boolean {
    const breaker = this.#breaker;
    if (breaker.state !== 'half-open') return true;
    this.#lastInProgressCount = inProgress;
    this.#overdueRunCount = Math.min(this.#overdueRunCount, inProgress);
    if (inProgress - this.#overdueRunCount < breaker.resultsUntilWindowFull) return true;
    this.#breakerStateAlarm.ensureSet(this.#deps.policy.maxDelayMs);
    return false;
  }

  /** Records the result of a handler run. */
  settled(settlement: Settlement): void {
    if (this.#isClosed) return;
    const failed = countsAsFailure(settlement);
    if (failed !== undefined) this.#updateBreaker((breaker) => breaker.recordResult(failed));
  }

  close(): void {
    this.#isClosed = true;
    this.#breakerStateAlarm.close();
  }

  #updateBreaker(change: (breaker: CircuitBreaker) => void): void {
    const breaker = this.#breaker;
    const { state } = breaker;
    change(breaker);
    if (breaker.state !== state) this.#onStateChanged(breaker);
  }

  #onStateChanged({ state, openDurationMs }: CircuitBreaker): void {
    this.#overdueRunCount = 0;
    if (state === 'open') this.#breakerStateAlarm.set(openDurationMs);
    else this.#breakerStateAlarm.cancel();
    this.#deps.pauses.set('broad-failure', state === 'open');
  }

  /**
   * Ends the pause, or the wait for trial results. A hanging trial must not block the subscription, so the breaker
   * decides with the available results, or admits other trials if there are none.
   */
  #onBreakerStateDue(): void {
    if (this.#breaker.state === 'open') this.#updateBreaker((breaker) => breaker.halfOpen());
    else {
      this.#overdueRunCount = this.#lastInProgressCount;
      this.#updateBreaker((breaker) => breaker.evaluateHalfOpenResults());
    }
    this.#deps.wake();
  }
}
