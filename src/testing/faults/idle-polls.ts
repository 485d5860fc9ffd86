// Skips the polls of an idle database. Once the database is used again, each poll resumes at its regular time.
import { hours, seconds } from '../../core/base/options.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { Clock, Timer } from '../../ports/clock.js';

/** Long enough for every worker to poll after a change. */
const BUSY_AFTER_CHANGE_MS = seconds(10);
/** Polls also start the hourly upkeep of a store. */
const MAX_SKIPPED_MS = hours(1);

export class IdlePolls {
  readonly #clock: Clock;
  readonly #findNextDueMs: (beforeMs: number) => Promise<number>;
  /** Each function returns one postponed poll to its regular time. */
  readonly #resumeCallbacks = new Set<() => void>();
  #busyUntilMs = -Infinity;

  /** @param findNextDueMs returns the time at which a poll will find work, or else its argument. */
  constructor(clock: Clock, findNextDueMs: (beforeMs: number) => Promise<number>) {
    this.#clock = clock;
    this.#findNextDueMs = findNextDueMs;
  }

  /** Runs every poll for at least `ms`. */
  keepPolling(ms: number = BUSY_AFTER_CHANGE_MS): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#clock.now() + ms);
    for (const resume of this.#resumeCallbacks) resume();
    this.#resumeCallbacks.clear();
  }

  /** @param clock the clock of the polling process. */
  setTimer(clock: Clock, pauseMs: number, poll: () => void): Timer {
    if (this.#isBusy || pauseMs === 0) return clock.setTimer(pauseMs, poll);
    const startMs = clock.now();
    const alarm = new Alarm(clock, () => {
      cancel();
      poll();
    });
    const pollAfter = (pauses: number): void => alarm.set(startMs + Math.max(1, pauses) * pauseMs - clock.now());
    const resume = (): void => pollAfter(Math.ceil((clock.now() - startMs) / pauseMs));
    const cancel = (): void => {
      alarm.close();
      this.#resumeCallbacks.delete(resume);
    };
    pollAfter(1);
    this.#resumeCallbacks.add(resume);
    this.#findNextDueMs(startMs + MAX_SKIPPED_MS).then((dueMs) => {
      if (this.#resumeCallbacks.has(resume)) pollAfter(Math.floor((dueMs - startMs) / pauseMs));
    }, resume);
    return { cancel };
  }

  get #isBusy(): boolean {
    return this.#clock.now() < this.#busyUntilMs;
  }
}
