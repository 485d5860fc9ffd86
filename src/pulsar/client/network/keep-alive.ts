// Detects dead connections by pinging at an interval. After a silent interval there is a short grace period, because a
// blocked event loop may have left data unread.
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';

/** One event loop turn would be enough to read buffered data. The rest allows for a loaded machine. */
const PING_TIMEOUT_GRACE_MS = 1_000;

export class KeepAlive {
  readonly #ping: () => void;
  readonly #onTimeout: () => void;
  #hasReceivedDataSincePing = true;
  #isInGracePeriod = false;
  readonly #checks: PollingLoop;

  constructor(clock: Clock, intervalMs: number, ping: () => void, onTimeout: () => void) {
    this.#ping = ping;
    this.#onTimeout = onTimeout;
    const pauseMs = (): number => (this.#isInGracePeriod ? PING_TIMEOUT_GRACE_MS : intervalMs);
    this.#checks = new PollingLoop(clock, pauseMs, () => this.#checkLiveness());
    this.#checks.start();
  }

  /** Any command counts, not only an answer to the ping. */
  onCommandReceived(): void {
    this.#hasReceivedDataSincePing = true;
  }

  stop(): void {
    this.#checks.close();
  }

  #checkLiveness(): void {
    if (this.#hasReceivedDataSincePing) {
      this.#hasReceivedDataSincePing = this.#isInGracePeriod = false;
      this.#ping();
    } else if (this.#isInGracePeriod) {
      this.stop();
      this.#onTimeout();
    } else this.#isInGracePeriod = true;
  }
}
