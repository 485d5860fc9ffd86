// The only source of time. It is injected so that tests can control it.

export interface Clock {
  /** Epoch milliseconds. Never decreases, but may jump forward when the system clock is adjusted. */
  now(): number;
  /** Monotonic milliseconds for measuring durations. Like timers, unaffected by system clock adjustments. */
  elapsedMs(): number;
  /**
   * Calls `run` once, asynchronously, after at least `delayMs` milliseconds (up to 2^53). An error from `run` becomes
   * an uncaught exception.
   */
  setTimer(delayMs: number, run: () => void): Timer;
  /** Calls `run` after pending I/O and timers, so that busy work yields to the event loop. */
  nextTurn(run: () => void): void;
  /**
   * For a virtual clock: settles like `work`, but resolves early once nobody advances the clock.
   * @internal
   */
  waitUnlessStopped?(work: Promise<void>): Promise<void>;
}

/** The methods required of a user-supplied clock. */
export const CLOCK_METHODS: readonly (keyof Clock)[] = ['now', 'elapsedMs', 'setTimer', 'nextTurn'];

export interface Timer {
  /** Prevents the callback from running. Safe to call at any time, and more than once. */
  cancel(): void;
  /** Lets the process exit while the timer is pending. */
  unref?(): void;
}
