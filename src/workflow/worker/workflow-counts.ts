// Polls workflow counts for gauges, so that collecting metrics puts no load on the store.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { ActivationParts } from './activation-parts.js';

/** Often enough for a gauge: metrics are collected every 15 to 60 seconds. */
const INTERVAL_MS = seconds(15);
/** Polls a slow store less often, so that counting uses at most 1% of its time. */
const INTERVAL_PER_DURATION = 100;

export interface WorkflowCountsParts extends Pick<ActivationParts, 'store' | 'clock' | 'logger' | 'telemetry'> {
  readonly names: readonly string[];
}

export class WorkflowCounts {
  readonly #parts: WorkflowCountsParts;
  #nextMs = -Infinity;
  #isOpen = true;

  constructor(parts: WorkflowCountsParts) {
    this.#parts = parts;
  }

  /** Called with each scan. */
  refreshIfDue(): void {
    const { clock, telemetry } = this.#parts;
    const nowMs = clock.now();
    if (!telemetry.wantsCounts || nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + INTERVAL_MS;
    void this.#count(nowMs);
  }

  /** Stops reporting counts. */
  close(): void {
    this.#isOpen = false;
    if (this.#parts.telemetry.wantsCounts) this.#parts.telemetry.count([]);
  }

  async #count(startedMs: number): Promise<void> {
    const { clock, logger, telemetry, names } = this.#parts;
    try {
      const counts = await this.#parts.store('counting workflows', (store) => store.count(names));
      // Report zero for unused workflow names, so that their series exist from the start.
      const missing = names.filter((name) => !counts.some((count) => count.name === name));
      const none = missing.map((name) => ({ name, status: 'running', count: 0 }) as const);
      if (this.#isOpen) telemetry.count([...counts, ...none]);
    } catch (error) {
      logger.warn('could not count unfinished workflows for metrics', { error: toError(error) });
    }
    const tookMs = clock.now() - startedMs;
    this.#nextMs = Math.max(this.#nextMs, startedMs + tookMs * INTERVAL_PER_DURATION);
  }
}
