// The time budget of a shutdown. Parts close one after another while there is time, and all at once when it runs out.
import { toError } from '../../core/base/errors.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';

/** Both count from the deadline. `drain` promises to return within 2 s of it. */
const FORCE_CLOSE_AFTER_DEADLINE_MS = 1_500;
const ABANDON_AFTER_DEADLINE_MS = 1_800;

export class Shutdown {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #timers: Timer[] = [];
  /** The parts that are still closing, with their names. */
  readonly #componentNameByPendingClose = new Map<Promise<void>, string>();
  readonly #deadlineDeferred = Promise.withResolvers<void>();
  #ended = false;
  /** Resolves at the deadline. */
  readonly deadline: Promise<void> = this.#deadlineDeferred.promise;
  /** Resolves when no part may wait for another any longer. */
  readonly forced: Promise<void> = this.#sleepPastDeadline(FORCE_CLOSE_AFTER_DEADLINE_MS);
  /** Resolves when the shutdown must return. */
  readonly abandoned: Promise<void> = this.#sleepPastDeadline(ABANDON_AFTER_DEADLINE_MS);

  /** @param deadlineMs `Infinity` for no limit. */
  constructor(clock: Clock, logger: Logger, deadlineMs: number) {
    this.#clock = clock;
    this.#logger = logger;
    if (deadlineMs !== Infinity) this.#timers.push(clock.setTimer(deadlineMs, this.#deadlineDeferred.resolve));
  }

  /** Moves the deadline to now, unless it has passed. */
  hurry(): void {
    this.#deadlineDeferred.resolve();
  }

  /** Closes one part and logs a failure. @returns whether the part closed before the shutdown was forced. */
  async close(part: string, close: () => Promise<unknown> | undefined): Promise<boolean> {
    let closed = false;
    const run = async (): Promise<void> => {
      await close();
      closed = true;
    };
    const closing: Promise<void> = run()
      .catch((error: unknown) => this.#warnCloseFailed(part, toError(error)))
      .finally(() => this.#componentNameByPendingClose.delete(closing));
    this.#componentNameByPendingClose.set(closing, part);
    await Promise.race([closing, this.forced]);
    return closed;
  }

  /** Gives the remaining time to the parts that are still closing, and logs those that do not finish. */
  async end(): Promise<void> {
    await Promise.race([Promise.all(this.#componentNameByPendingClose.keys()), this.abandoned]);
    for (const part of this.#componentNameByPendingClose.values()) {
      this.#warnCloseFailed(part, new Error('the shutdown deadline has passed'));
    }
    this.#ended = true;
    for (const timer of this.#timers) timer.cancel();
  }

  #warnCloseFailed(part: string, error: Error): void {
    if (!this.#ended) this.#logger.warn(`${part} did not close`, { error });
  }

  async #sleepPastDeadline(delayMs: number): Promise<void> {
    await this.deadline;
    if (this.#ended) return;
    await new Promise<void>((resolve) => void this.#timers.push(this.#clock.setTimer(delayMs, resolve)));
  }
}
