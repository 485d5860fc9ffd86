// Logs when every slot of a handler is occupied and no run finishes. Long runs may be intended, so this is not a stall.
// Runs only update counters. A timer is set while all slots are occupied, and ends with the warning.
import { PollingLoop } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';

const CHECK_INTERVAL_MS = 5_000;
const WARN_AFTER_MS = 60_000;

export interface StuckSlotDetectorOptions {
  readonly handler: string;
  /** How many runs or batches may be in progress now. */
  readonly concurrencyLimit: () => number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class StuckSlotDetector {
  readonly #options: StuckSlotDetectorOptions;
  #runningCount = 0;
  /** The checks so far in which no run finished, as a duration. */
  #noProgressMs = 0;
  readonly #checks: PollingLoop;
  #hasWarned = false;

  constructor(options: StuckSlotDetectorOptions) {
    this.#options = options;
    this.#checks = new PollingLoop(options.clock, CHECK_INTERVAL_MS, () => this.#checkProgress());
  }

  onRunStarted(): void {
    this.#runningCount++;
    if (this.#checks.isRunning || this.#hasWarned || this.#runningCount < this.#options.concurrencyLimit()) return;
    this.#noProgressMs = 0;
    this.#checks.start();
  }

  onRunEnded(): void {
    this.#runningCount--;
    // The current interval does not count.
    this.#noProgressMs = -CHECK_INTERVAL_MS;
    if (!this.#hasWarned) return;
    this.#hasWarned = false;
    this.#options.logger.info('handler runs are finishing again', { handler: this.#options.handler });
  }

  close(): void {
    this.#hasWarned = false;
    this.#checks.close();
  }

  #checkProgress(): void {
    const { handler, concurrencyLimit, logger } = this.#options;
    if (this.#runningCount < concurrencyLimit()) return this.#checks.stop();
    this.#noProgressMs += CHECK_INTERVAL_MS;
    if (this.#noProgressMs < WARN_AFTER_MS) return;
    this.#checks.stop();
    this.#hasWarned = true;
    logger.warn('all handler slots are busy and no run has finished for a minute; set "timeoutMs" to limit runs', {
      handler,
      running: this.#runningCount,
    });
  }
}
