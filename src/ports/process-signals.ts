// Operating system signals, for graceful shutdown.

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
