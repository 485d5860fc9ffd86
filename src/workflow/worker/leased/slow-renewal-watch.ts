// Tells a renewal that the store has delayed from one that a blocked event loop has delayed.
import type { Clock, Timer } from '../../../ports/clock.js';

/** With the default heartbeat, a renewal counts as slow before half of the lease is over. */
const SLOW_AT_REMAINING_LEASE_RATIO = 0.2;
/** One timer would also run out during a stall. A chain of timers gives the renewal this many turns of the event loop. */
const TIMER_COUNT = 10;
/** After a quicker renewal, the next one counts as slow before half of the lease is over. */
const DELAYED_AT_TIMER_COUNT = 3;

export class SlowRenewalWatch {
  /** Whether the store delayed the previous renewal, which has used up part of the lease. */
  wasDelayed = false;
  readonly #clock: Clock;
  readonly #onSlow: () => void;
  #timer: Timer | undefined;
  #timersLeft = TIMER_COUNT;

  constructor(clock: Clock, onSlow: () => void) {
    this.#clock = clock;
    this.#onSlow = onSlow;
  }

  get isSlow(): boolean {
    return this.#timersLeft === 0;
  }

  /** A renewal that follows a failed one does not restart the watch. */
  start(remainingLeaseMs: number): void {
    if (this.#timer === undefined && remainingLeaseMs > 0) {
      this.#setTimer((remainingLeaseMs * SLOW_AT_REMAINING_LEASE_RATIO) / TIMER_COUNT);
    }
  }

  reset(): void {
    this.wasDelayed = TIMER_COUNT - this.#timersLeft >= DELAYED_AT_TIMER_COUNT;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#timersLeft = TIMER_COUNT;
  }

  #setTimer(delayMs: number): void {
    this.#timer = this.#clock.setTimer(Math.ceil(delayMs), () => {
      this.#timersLeft -= 1;
      if (this.isSlow) this.#onSlow();
      else this.#setTimer(delayMs);
    });
  }
}
