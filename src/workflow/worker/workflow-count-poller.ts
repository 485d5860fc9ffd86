// Polls workflow counts for gauges, so that collecting metrics puts no load on the store.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import type { WorkflowTelemetry } from '../reporting/workflow-telemetry.js';

/** Often enough for a gauge: metrics are collected every 15 to 60 seconds. */
const REFRESH_INTERVAL_MS = seconds(15);
/** Polls a slow store less often, so that counting uses at most 1% of its time. */
const INTERVAL_TO_QUERY_TIME_RATIO = 100;

export interface WorkflowCountPollerDependencies {
  readonly records: WorkflowRecords;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: WorkflowTelemetry;
  readonly names: readonly string[];
  readonly isTypePaused: (name: string) => boolean;
}

export class WorkflowCountPoller {
  readonly #deps: WorkflowCountPollerDependencies;
  #nextRefreshMs = -Infinity;
  #isOpen = true;

  constructor(deps: WorkflowCountPollerDependencies) {
    this.#deps = deps;
  }

  /** Called with each scan. */
  refreshIfDue(): void {
    const { clock, telemetry } = this.#deps;
    const nowMs = clock.now();
    if (!telemetry.wantsCounts || nowMs < this.#nextRefreshMs) return;
    this.#nextRefreshMs = nowMs + REFRESH_INTERVAL_MS;
    void this.#refreshCounts(nowMs);
  }

  /** Stops reporting counts. */
  close(): void {
    this.#isOpen = false;
    if (this.#deps.telemetry.wantsCounts) this.#deps.telemetry.count([]);
  }

  async #refreshCounts(startedMs: number): Promise<void> {
    const { clock, logger, telemetry, names, isTypePaused } = this.#deps;
    try {
      // The workflows of a paused type could not run, so they do not wait.
      const counts = (await this.#deps.records.runs.countWaiting(names)).map((each) =>
        isTypePaused(each.name) ? { ...each, waiting: undefined } : each,
      );
      // Report zero for unused workflow names, so that their series exist from the start.
      const missing = names.filter((name) => !counts.some((count) => count.name === name));
      const none = missing.map((name) => ({ name, status: 'running', count: 0 }) as const);
      if (this.#isOpen) telemetry.count([...counts, ...none]);
    } catch (error) {
      // A shutdown may close the store during a long count.
      if (this.#isOpen) logger.warn('could not count unfinished workflows for metrics', { error: toError(error) });
    }
    const tookMs = clock.now() - startedMs;
    this.#nextRefreshMs = Math.max(this.#nextRefreshMs, startedMs + tookMs * INTERVAL_TO_QUERY_TIME_RATIO);
  }
}
