// Delays the barrier that lets a timeout fire, for as long as any worker may have a signal or cancellation on a trigger's topic.
//
// A trigger's topic cannot carry a barrier. `TriggerLagTracker` therefore says up to what time those topics have been read.
import { hours, minutes, seconds } from '../../core/base/options.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { TroubleMonitor } from '../reporting/trouble-monitor.js';
import { isVoucher, type TriggerLag } from './shared-lags.js';
import { TriggerLagTracker, type TriggerLagDependencies } from './trigger-lag-tracker.js';

const MAX_DELAY_MS = hours(24);
const CHECK_INTERVAL_MS = seconds(1);
const REPORT_AFTER_MS = seconds(10);
const STALL_AFTER_MS = minutes(10);
const REPORT_INTERVAL_MS = minutes(1);
/** A workflow beyond this limit asks again within a minute. */
const MAX_WAITING_WORKFLOWS = 10_000;

type Dependencies = TriggerLagDependencies & { readonly trouble: TroubleMonitor };
type SendBarrier = (id: string, readUpToMs: number) => void;

export class DelayedTimeouts {
  readonly lag: TriggerLagTracker;
  readonly #workflow: string;
  readonly #deps: Dependencies;
  readonly #send: SendBarrier;
  readonly #dueMsById: Map<string, number> = new Map();
  readonly #nextCheck: Alarm;
  #nextReportMs = -Infinity;

  constructor(workflow: string, deps: Dependencies, send: SendBarrier) {
    this.lag = new TriggerLagTracker(workflow, deps);
    this.#workflow = workflow;
    this.#deps = deps;
    this.#send = send;
    this.#nextCheck = new Alarm(deps.clock, () => void this.#check());
  }

  /** Sends a barrier once the workflow's earliest expired timer may fire. */
  request(id: string, dueMs: number): void {
    const [oldest = id] = this.#dueMsById.keys();
    if (this.#dueMsById.size >= MAX_WAITING_WORKFLOWS) this.#dueMsById.delete(oldest);
    if (!this.#dueMsById.has(id)) this.#nextCheck.set(0);
    this.#dueMsById.set(id, dueMs);
  }

  /** Whether a message for the workflow that was published before `dueMs` may not be stored yet. */
  async holds(id: string, dueMs: number): Promise<boolean> {
    const nowMs = this.#deps.clock.now();
    // The scan reports an outage of the store.
    const lags = await this.lag.readLags(dueMs).catch(() => undefined);
    if (lags === undefined) return true;
    const holding = lagsOf(id, lags, nowMs).filter(({ publishedMs }) => publishedMs < dueMs);
    this.#report(id, holding, dueMs, nowMs);
    return holding.length > 0;
  }

  close(): void {
    this.lag.close();
    this.#nextCheck.close();
  }

  async #check(): Promise<void> {
    const nowMs = this.#deps.clock.now();
    const latestDueMs = this.#dueMsById.values().reduce((latest, dueMs) => Math.max(latest, dueMs), 0);
    // The scan reports an outage of the store.
    const lags = await this.lag.readLags(latestDueMs).catch(() => undefined);
    if (lags !== undefined) this.#release(lags, nowMs);
    if (this.#dueMsById.size > 0) this.#nextCheck.ensureSet(CHECK_INTERVAL_MS);
  }

  #release(lags: readonly TriggerLag[], nowMs: number): void {
    for (const [id, dueMs] of this.#dueMsById) {
      const own = lagsOf(id, lags, nowMs);
      const readUpToMs = own.reduce((ms, { publishedMs }) => Math.min(ms, publishedMs), nowMs);
      if (readUpToMs < dueMs) this.#report(id, own, dueMs, nowMs);
      else if (this.#dueMsById.delete(id)) this.#send(id, readUpToMs);
    }
  }

  #report(id: string, lags: readonly TriggerLag[], dueMs: number, nowMs: number): void {
    if (nowMs < this.#nextReportMs) return;
    const lag = lags.find((each) => each.publishedMs < dueMs && nowMs - holdsSinceMs(each, dueMs) >= REPORT_AFTER_MS);
    if (lag === undefined) return;
    this.#nextReportMs = nowMs + REPORT_INTERVAL_MS;
    if (nowMs - lag.sinceMs >= STALL_AFTER_MS) this.#deps.trouble.onTimeoutsHeld(this.#workflow, lag.reason);
    this.#deps.logger.warn('workflow timeouts are held, because a trigger may still have their signals', {
      workflow: this.#workflow,
      id,
      count: Math.max(1, this.#dueMsById.size),
      reason: lag.reason,
      untilMs: Math.min(lag.sinceMs + MAX_DELAY_MS, isVoucher(lag) ? lag.expiresAtMs : Infinity),
    });
  }
}

function lagsOf(id: string, lags: readonly TriggerLag[], nowMs: number): readonly TriggerLag[] {
  return lags.filter(({ ids, sinceMs }) => (ids?.includes(id) ?? true) && nowMs - sinceMs < MAX_DELAY_MS);
}

/** A healthy worker is silent too, until a timer asks for its voucher. */
function holdsSinceMs(lag: TriggerLag, dueMs: number): number {
  return isVoucher(lag) ? Math.max(lag.sinceMs, dueMs) : lag.sinceMs;
}
