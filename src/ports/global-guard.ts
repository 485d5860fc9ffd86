// Detects the use of nondeterministic globals in code that is replayed.

export interface GlobalUse {
  /** E.g. `Date.now()`. */
  readonly what: string;
  /** The deterministic replacement, e.g. `flow.now()`. */
  readonly instead: string;
  /** File and line of the caller, where it is known: `order.ts:12`. */
  readonly place: string | undefined;
}

export interface GlobalGuard {
  /**
   * Wraps the globals without changing their behaviour.
   * @returns an idempotent uninstall function. The globals are restored when the last user calls it.
   */
  install(): () => void;
  /**
   * Returns `run()`. While the guard is installed, each use of a global in that async context is reported and then
   * performed. Uses inside Node and installed packages are ignored, except for cryptographic random values.
   */
  within<T>(report: (use: GlobalUse) => void, run: () => T): T;
}
