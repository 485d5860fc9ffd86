// Logs when every slot of a handler is occupied and no run finishes. Long runs may be intended, so this is not a stall.
// Runs only update counters. A timer is set while all slots are occupied, and ends with the warning.
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';

const CHECK_INTERVAL_MS = 5_000;
const WARN_AFTER_MS = 60_000;

export interface BusySlotsOptions {
  readonly handler: string;
  /** How many runs or batches may be in progress now. */
  readonly limit: () => number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class BusySlots {
  readonly #options: BusySlotsOptions;
  #running = 0;
  /** The checks so far in which no run finished, as a duration. */
  #noProgressMs = 0;
  #timer: Timer | undefined;
  #hasWarned = false;
  #isClosed = false;

  constructor(options: BusySlotsOptions) {
    this.#options = options;
  }

  started(): void {
    this.#running++;
    if (this.#timer !== undefined || this.#hasWarned || this.#running < this.#options.limit()) return;
    this.#noProgressMs = 0;
    this.#schedule();
  }

  ended(): void {
    this.#running--;
    // The current interval does not count.
    this.#noProgressMs = -CHECK_INTERVAL_MS;
    if (!this.#hasWarned) return;
    this.#hasWarned = false;
    this.#options.logger.info('handler runs are finishing again', { handler: this.#options.handler });
  }

  close(): void {
    this.#isClosed = true;
    this.#hasWarned = false;
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (!this.#isClosed) this.#timer = this.#options.clock.setTimer(CHECK_INTERVAL_MS, () => this.#check());
  }

  #check(): void {
    const { handler, limit, logger } = this.#options;
    this.#timer = undefined;
    if (this.#running < limit()) return;
    this.#noProgressMs += CHECK_INTERVAL_MS;
    if (this.#noProgressMs < WARN_AFTER_MS) return this.#schedule();
    this.#hasWarned = true;
    logger.warn('all handler slots are busy and no run has finished for a minute; set "timeoutMs" to limit runs', {
      handler,
      running: this.#running,
    });
  }
}
