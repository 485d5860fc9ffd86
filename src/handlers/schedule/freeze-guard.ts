// Holds back ordered messages after the process has stalled, as in a paused container. The broker may have dropped the
// connection and given the keys to another worker, and the worker's timers fire before it can read that from the socket.
import { PollingLoop } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';

const HEARTBEAT_INTERVAL_MS = 1_000;
/** Well below the 30 s after which a broker drops a silent client by default. */
const SUSPICIOUS_GAP_MS = 5_000;

export interface FreezeGuardOptions {
  /** See `Subscription.confirmConnections`. */
  readonly confirmConnections: () => Promise<void>;
  readonly clock: Clock;
  readonly wake: () => void;
}

export class FreezeGuard {
  readonly #options: FreezeGuardOptions;
  /** Epoch milliseconds, because the monotonic clock stops in a paused virtual machine. */
  #lastSeenMs: number;
  #pendingConfirmationCount = 0;
  readonly #heartbeat: PollingLoop;

  constructor(options: FreezeGuardOptions) {
    this.#options = options;
    this.#lastSeenMs = options.clock.now();
    this.#heartbeat = new PollingLoop(options.clock, HEARTBEAT_INTERVAL_MS, () => void this.mayStartRun());
  }

  start(): void {
    this.mayStartRun();
    this.#heartbeat.start();
  }

  /** False from the end of a gap until the connections are confirmed. `wake` is then called. */
  mayStartRun(): boolean {
    const nowMs = this.#options.clock.now();
    if (nowMs - this.#lastSeenMs >= SUSPICIOUS_GAP_MS) void this.#confirmConnections();
    this.#lastSeenMs = nowMs;
    return this.#pendingConfirmationCount === 0;
  }

  close(): void {
    this.#heartbeat.close();
  }

  async #confirmConnections(): Promise<void> {
    this.#pendingConfirmationCount++;
    await this.#options.confirmConnections();
    this.#pendingConfirmationCount--;
    this.#options.wake();
  }
}
