// The timers of long-lived objects. A timer that belongs to one call or one message uses the clock directly.
import { isPromise } from './is-promise.js';

/** A subset of `Clock`, because core must not import ports. */
export interface Timers {
  setTimer(delayMs: number, run: () => void): { cancel(): void };
}

/** A timer that can be set again and again, with at most one call pending. */
export class Alarm {
  readonly #clock: Timers;
  readonly #fire: () => void;
  #timer: { cancel(): void } | undefined;
  #isClosed = false;

  constructor(clock: Timers, onDue: () => void) {
    this.#clock = clock;
    this.#fire = () => {
      this.#timer = undefined;
      onDue();
    };
  }

  /** Already false while `onDue` runs. */
  get isSet(): boolean {
    return this.#timer !== undefined;
  }

  /** Replaces the pending call. A negative delay counts as 0, and `Infinity` as never. */
  set(delayMs: number): void {
    this.cancel();
    if (!this.#isClosed && delayMs !== Infinity) this.#timer = this.#clock.setTimer(Math.max(0, delayMs), this.#fire);
  }

  /** Like `set`, but keeps a pending call. */
  ensureSet(delayMs: number): void {
    if (this.#timer === undefined) this.set(delayMs);
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Cancels the pending call and ignores later calls of `set`, so that work in flight cannot keep the process alive. */
  close(): void {
    this.#isClosed = true;
    this.cancel();
  }
}

/** Repeats a task. Each pause starts when the previous run has ended, so a slow task does not pile up. */
export class PollingLoop {
  readonly #alarm: Alarm;
  readonly #pauseMs: number | (() => number);
  readonly #task: () => void | Promise<void>;
  #isRunning = false;

  /**
   * @param pauseMs the pause before each run, including the first.
   * @param task may stop the loop. Its errors are not caught, and do not end the loop.
   */
  constructor(clock: Timers, pauseMs: number | (() => number), task: () => void | Promise<void>) {
    this.#pauseMs = pauseMs;
    this.#task = task;
    this.#alarm = new Alarm(clock, () => this.#run());
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Does nothing if the loop is running. */
  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#scheduleRun();
  }

  /** A run in progress finishes. The loop can be started again. */
  stop(): void {
    this.#isRunning = false;
    this.#alarm.cancel();
  }

  /** Stops the loop and ignores later calls of `start`. */
  close(): void {
    this.#isRunning = false;
    this.#alarm.close();
  }

  /** Not async, so that a synchronous task has its next timer before the clock moves on. */
  #run(): void {
    let result: unknown;
    try {
      result = this.#task();
    } finally {
      if (isPromise(result)) void result.finally(() => this.#scheduleRun());
      else this.#scheduleRun();
    }
  }

  #scheduleRun(): void {
    if (this.#isRunning) this.#alarm.ensureSet(typeof this.#pauseMs === 'number' ? this.#pauseMs : this.#pauseMs());
  }
}
