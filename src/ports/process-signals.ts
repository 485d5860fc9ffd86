// Operating system signals, for graceful shutdown.

/** The signals that ask a process to stop. */
export const STOP_SIGNALS = ['SIGTERM', 'SIGINT'] as const;

/** @advanced */
export interface ProcessSignals {
  /** The signals that this process can handle, e.g. `SIGTERM`. */
  readonly names: readonly string[];
  /**
   * Calls `run` on each signal and returns an idempotent unsubscribe function. While a listener is registered, the
   * signal does not terminate the process. A listener does not keep the process alive.
   */
  on(signal: string, run: () => void): () => void;
}
