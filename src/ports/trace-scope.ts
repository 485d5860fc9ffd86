// The trace of a message or a run, for the hooks and log lines that report on it. Only `openTelemetry()` provides one.
// It is separate from an observer's `within`, which a user's `Telemetry` expects exactly once for each run.
import type { LogFields } from './logger.js';

export interface TraceScope {
  /** Distinguishes a scope from a user's proxy. `instanceof` would fail between bundles. */
  readonly kind: 'trace-scope';
  readonly logFields: LogFields | undefined;
  /**
   * Calls `run` with the span active, and returns its result. The caller's baggage and other context values stay.
   * It may be called repeatedly, also after the run.
   */
  runInSpan<T>(run: () => T): T;
}
