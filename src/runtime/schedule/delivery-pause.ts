// Implements the `deliveryPause` circuit breaker (K-53). While most messages fail, it stops receiving but lets received
// messages continue. After a delay it admits trial messages.
import { CircuitBreaker, countsAsFailure } from '../../core/handler/circuit-breaker.js';
import type { DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import type { Settlement } from '../../core/outcome/settlement.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { DeliveryPauseHealth } from '../../ports/runtime-view.js';
import type { Pauses } from './pauses.js';

export interface DeliveryPauseParts {
  readonly policy: DeliveryPausePolicy;
  readonly pauses: Pauses;
  readonly clock: Clock;
  /** Called when receiving may resume. */
  readonly wake: () => void;
}

export class DeliveryPause {
  readonly #parts: DeliveryPauseParts;
  readonly #breaker: CircuitBreaker;
  /** Times the pause while open, and the wait for trial results while half-open. */
  #timer: Timer | undefined;
  #closed = false;

  constructor(parts: DeliveryPauseParts) {
    this.#parts = parts;
    this.#breaker = new CircuitBreaker(parts.policy);
  }

  get health(): DeliveryPauseHealth {
    const { state, opened, delayMs } = this.#breaker;
    return { state, opened, delayMs };
  }

  /**
   * Whether another message may be received while `inProgress` are ready or running. Half-open, the limit is the number
   * of missing results. Messages that wait for a delay or their key do not count.
   */
  canReceive(inProgress: number): boolean {
    const breaker = this.#breaker;
    if (breaker.state !== 'half-open' || inProgress < breaker.missing) return true;
    this.#waitForResults();
    return false;
  }

  /** Records the result of a handler run. */
  settled(settlement: Settlement): void {
    if (this.#closed) return;
    const failed = countsAsFailure(settlement);
    if (failed !== undefined) this.#change((breaker) => breaker.add(failed));
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #change(change: (breaker: CircuitBreaker) => void): void {
    const breaker = this.#breaker;
    const { state } = breaker;
    change(breaker);
    if (breaker.state !== state) this.#stateChanged(breaker);
  }

  #stateChanged({ state, delayMs }: CircuitBreaker): void {
    const { pauses, clock, wake } = this.#parts;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (state === 'open') {
      this.#timer = clock.setTimer(delayMs, () => {
        this.#change((breaker) => breaker.halfOpen());
        wake();
      });
    }
    pauses.set('broad-failure', state === 'open');
  }

  /** A hanging trial must not block the subscription. After `maxDelayMs`, decide with the available results. */
  #waitForResults(): void {
    if (this.#timer !== undefined || this.#closed) return;
    const { policy, clock, wake } = this.#parts;
    this.#timer = clock.setTimer(policy.maxDelayMs, () => {
      this.#timer = undefined;
      this.#change((breaker) => breaker.evaluateTrial());
      wake();
    });
  }
}
