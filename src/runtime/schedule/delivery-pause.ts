// Implements the `deliveryPause` circuit breaker (K-53). While most messages fail, it stops receiving but lets received
// messages continue. After a delay it admits trial messages.
import { CircuitBreaker, failedOf } from '../../core/handler/circuit-breaker.js';
import type { Settlement } from '../../core/outcome/settlement.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { DeliveryPauseHealth } from '../../ports/runtime-view.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { Pauses } from './pauses.js';

export interface DeliveryPauseParts {
  readonly plan: Pick<HandlerPlan, 'deliveryPause'>;
  readonly pauses: Pauses;
  readonly clock: Clock;
  /** Called when receiving may resume. */
  readonly onTaking: () => void;
}

export class DeliveryPause {
  readonly #parts: DeliveryPauseParts;
  readonly #failure: CircuitBreaker | undefined;
  /** Times the pause while open, and the wait for trial results while half-open. */
  #timer: Timer | undefined;
  #closed = false;

  constructor(parts: DeliveryPauseParts) {
    this.#parts = parts;
    const { deliveryPause: policy } = parts.plan;
    this.#failure = policy && new CircuitBreaker(policy);
  }

  /** Undefined without the option. */
  get health(): DeliveryPauseHealth | undefined {
    if (this.#failure === undefined) return undefined;
    const { state, opened, delayMs } = this.#failure;
    return { state, opened, delayMs };
  }

  /**
   * Whether another message may be received while `inProgress` are ready or running. Half-open, the limit is the number
   * of missing results. Messages that wait for a delay or their key do not count.
   */
  mayTake(inProgress: number): boolean {
    const failure = this.#failure;
    if (failure?.state !== 'half-open' || inProgress < failure.missing) return true;
    this.#waitForResults();
    return false;
  }

  /** Records the result of a handler run. */
  settled(settlement: Settlement): void {
    if (this.#failure === undefined || this.#closed) return;
    const failed = failedOf(settlement);
    if (failed !== undefined) this.#change((failure) => failure.add(failed));
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #change(change: (failure: CircuitBreaker) => void): void {
    const failure = this.#failure;
    if (failure === undefined) return;
    const { state } = failure;
    change(failure);
    if (failure.state !== state) this.#entered(failure);
  }

  #entered({ state, delayMs }: CircuitBreaker): void {
    const { pauses, clock, onTaking } = this.#parts;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (state === 'open') {
      this.#timer = clock.setTimer(delayMs, () => {
        this.#change((failure) => failure.delayOver());
        onTaking();
      });
    }
    pauses.set('broad-failure', state === 'open');
  }

  /** A hanging trial must not block the subscription. After `maxDelayMs`, decide with the available results. */
  #waitForResults(): void {
    if (this.#timer !== undefined || this.#closed) return;
    const { plan, clock, onTaking } = this.#parts;
    this.#timer = clock.setTimer(plan.deliveryPause?.maxDelayMs ?? 0, () => {
      this.#timer = undefined;
      this.#change((failure) => failure.judge());
      onTaking();
    });
  }
}
