// Implements the `deliveryPause` circuit breaker (K-53). While most messages fail, it stops receiving but lets received
// messages continue. After a delay it admits trial messages.
import { CircuitBreaker, countsAsFailure } from '../../core/handler/circuit-breaker.js';
import type { DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import type { Settlement } from '../../core/outcome/settlement.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { DeliveryPauseHealth } from '../../ports/runtime-view.js';
import type { Pauses } from './pauses.js';

export interface DeliveryPauseDependencies {
  readonly policy: DeliveryPausePolicy;
  readonly pauses: Pauses;
  readonly clock: Clock;
  /** Called when receiving may resume. */
  readonly wake: () => void;
}

export class DeliveryPause {
  readonly #deps: DeliveryPauseDependencies;
  readonly #breaker: CircuitBreaker;
  /** Times the pause while open, and the wait for trial results while half-open. */
  #timer: Timer | undefined;
  #closed = false;

  constructor(deps: DeliveryPauseDependencies) {
    this.#deps = deps;
    this.#breaker = new CircuitBreaker(deps.policy);
  }

  get health(): DeliveryPauseHealth {
    const { state, openCount, delayMs } = this.#breaker;
    return { state, opened: openCount, delayMs };
  }

  /**
   * Whether another message may be received while `inProgress` are ready or running. Half-open, the limit is the number
   * of missing results. Messages that wait for a delay or their key do not count.
   */
  canReceive(inProgress: number): boolean {
    const breaker = this.#breaker;
    if (breaker.state !== 'half-open' || inProgress < breaker.missingResultCount) return true;
    this.#startTrialTimeout();
    return false;
  }

  /** Records the result of a handler run. */
  settled(settlement: Settlement): void {
    if (this.#closed) return;
    const failed = countsAsFailure(settlement);
    if (failed !== undefined) this.#updateBreaker((breaker) => breaker.add(failed));
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #updateBreaker(change: (breaker: CircuitBreaker) => void): void {
    const breaker = this.#breaker;
    const { state } = breaker;
    change(breaker);
    if (breaker.state !== state) this.#onStateChanged(breaker);
  }

  #onStateChanged({ state, delayMs }: CircuitBreaker): void {
    const { pauses, clock, wake } = this.#deps;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (state === 'open') {
      this.#timer = clock.setTimer(delayMs, () => {
        this.#updateBreaker((breaker) => breaker.halfOpen());
        wake();
      });
    }
    pauses.set('broad-failure', state === 'open');
  }

  /** A hanging trial must not block the subscription. After `maxDelayMs`, decide with the available results. */
  #startTrialTimeout(): void {
    if (this.#timer !== undefined || this.#closed) return;
    const { policy, clock, wake } = this.#deps;
    this.#timer = clock.setTimer(policy.maxDelayMs, () => {
      this.#timer = undefined;
      this.#updateBreaker((breaker) => breaker.evaluateTrial());
      wake();
    });
  }
}
