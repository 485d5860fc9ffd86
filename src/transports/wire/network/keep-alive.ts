// Detects dead connections by pinging at an interval. After a silent interval there is a short grace period, because a
// blocked event loop may have left data unread.
import type { Clock, Timer } from '../../../ports/clock.js';

/** One event loop turn would be enough to read buffered data. The rest allows for a loaded machine. */
const PING_TIMEOUT_GRACE_MS = 1_000;

export class KeepAlive {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #ping: () => void;
  readonly #onTimeout: () => void;
  #hasReceivedDataSincePing = true;
  #timer: Timer;

  constructor(clock: Clock, intervalMs: number, ping: () => void, onTimeout: () => void) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#ping = ping;
    this.#onTimeout = onTimeout;
    this.#timer = clock.setTimer(intervalMs, () => this.#checkLiveness());
  }

  /** Any command counts, not only an answer to the ping. */
  onCommandReceived(): void {
    this.#hasReceivedDataSincePing = true;
  }

  stop(): void {
    this.#timer.cancel();
  }

  #checkLiveness(): void {
    if (this.#hasReceivedDataSincePing) this.#pingAndScheduleCheck();
    else
      this.#timer = this.#clock.setTimer(PING_TIMEOUT_GRACE_MS, () =>
        this.#hasReceivedDataSincePing ? this.#pingAndScheduleCheck() : this.#onTimeout(),
      );
  }

  #pingAndScheduleCheck(): void {
    this.#hasReceivedDataSincePing = false;
    this.#ping();
    this.#timer = this.#clock.setTimer(this.#intervalMs, () => this.#checkLiveness());
  }
}
