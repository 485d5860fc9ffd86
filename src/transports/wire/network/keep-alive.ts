// Detects dead connections by pinging at an interval. After a silent interval there is a short grace period, because a
// blocked event loop may have left data unread.
import type { Clock, Timer } from '../../../ports/clock.js';

/** One event loop turn would be enough to read buffered data. The rest allows for a loaded machine. */
const GRACE_MS = 1_000;

export class KeepAlive {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #ping: () => void;
  readonly #onTimeout: () => void;
  #receivedData = true;
  #timer: Timer;

  constructor(clock: Clock, intervalMs: number, ping: () => void, onTimeout: () => void) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#ping = ping;
    this.#onTimeout = onTimeout;
    this.#timer = clock.setTimer(intervalMs, () => this.#tick());
  }

  /** Any command counts, not only an answer to the ping. */
  onCommandReceived(): void {
    this.#receivedData = true;
  }

  stop(): void {
    this.#timer.cancel();
  }

  #tick(): void {
    if (this.#receivedData) this.#scheduleTick();
    else
      this.#timer = this.#clock.setTimer(GRACE_MS, () =>
        this.#receivedData ? this.#scheduleTick() : this.#onTimeout(),
      );
  }

  #scheduleTick(): void {
    this.#receivedData = false;
    this.#ping();
    this.#timer = this.#clock.setTimer(this.#intervalMs, () => this.#tick());
  }
}
