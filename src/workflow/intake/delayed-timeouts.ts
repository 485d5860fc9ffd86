// Delays the barrier that lets a timeout fire, for as long as any worker may have a signal or cancellation on a trigger's topic.
//
// A trigger's topic cannot carry a barrier. Each worker therefore stores a *trigger lag* while it is behind on that topic.
import { hours, minutes, seconds } from '../../core/base/options.js';
import { Alarm } from '../../core/base/timers.js';
import type { TimerTimes } from '../records/barrier-event.js';
import type { TroubleMonitor } from '../reporting/trouble-monitor.js';
import type { TriggerLag } from './shared-lags.js';
import { TriggerLagTracker, type TriggerLagDependencies } from './trigger-lag-tracker.js';

const MAX_DELAY_MS: TimerTimes = { waitsMs: hours(24), deadlinesMs: minutes(1) };
const CHECK_INTERVAL_MS = seconds(1);
const REPORT_AFTER_MS = seconds(10);
const STALL_AFTER_MS = minutes(10);
const REPORT_INTERVAL_MS = minutes(1);
/** A workflow beyond this limit asks again within a minute. */
const MAX_WAITING_WORKFLOWS = 10_000;

type Dependencies = TriggerLagDependencies & { readonly trouble: TroubleMonitor };
type SendBarrier = (id: string, readUpTo: TimerTimes) => void;

export class DelayedTimeouts {
  readonly lag: TriggerLagTracker;
  readonly #workflow: string;
  readonly #deps: Dependencies;
  readonly #send: SendBarrier;
  readonly #dueById: Map<string, TimerTimes> = new Map();
  readonly #nextCheck: Alarm;
  #nextReportMs = -Infinity;

  constructor(workflow: string, deps: Dependencies, send: SendBarrier) {
    this.lag = new TriggerLagTracker(workflow, deps);
    this.#workflow = workflow;
    this.#deps = deps;
    this.#send = send;
    this.#nextCheck = new Alarm(deps.clock, () => void this.#check());
  }

  /** Sends a barrier once one of the workflow's expired timers may fire. */
  request(id: string, due: TimerTimes): void {
    const [oldest = id] = this.#dueById.keys();
    if (this.#dueById.size >= MAX_WAITING_WORKFLOWS) this.#dueById.delete(oldest);
    if (!this.#dueById.has(id)) this.#nextCheck.set(0);
    this.#dueById.set(id, due);
  }

  /** Whether a message for the workflow that was published before `dueMs` may not be stored yet. */
  async holds(id: string, dueMs: number): Promise<boolean> {
    const nowMs = this.#deps.clock.now();
    // The scan reports an outage of the store.
    const lags = await this.lag.readLags().catch(() => undefined);
    if (lags === undefined) return true;
    const own = lagsOf(id, lags);
    const isHeld = readUpToOf(own, nowMs).waitsMs < dueMs;
    if (isHeld) this.#report(id, own, nowMs);
    return isHeld;
  }

  close(): void {
    this.lag.close();
    this.#nextCheck.close();
  }

  async #check(): Promise<void> {
    const nowMs = this.#deps.clock.now();
    // The scan reports an outage of the store.
    const lags = await this.lag.readLags().catch(() => undefined);
    if (lags !== undefined) this.#release(lags, nowMs);
    if (this.#dueById.size > 0) this.#nextCheck.ensureSet(CHECK_INTERVAL_MS);
  }

  #release(lags: readonly TriggerLag[], nowMs: number): void {
    for (const [id, due] of this.#dueById) {
      const own = lagsOf(id, lags);
      const readUpTo = readUpToOf(own, nowMs);
      if (readUpTo.waitsMs < due.waitsMs && readUpTo.deadlinesMs < due.deadlinesMs) this.#report(id, own, nowMs);
      else if (this.#dueById.delete(id)) this.#send(id, readUpTo);
    }
  }

  #report(id: string, lags: readonly TriggerLag[], nowMs: number): void {
    const lag = lags.find(({ sinceMs }) => nowMs - sinceMs >= REPORT_AFTER_MS);
    if (lag === undefined || nowMs < this.#nextReportMs) return;
    this.#nextReportMs = nowMs + REPORT_INTERVAL_MS;
    if (nowMs - lag.sinceMs >= STALL_AFTER_MS) this.#deps.trouble.onTimeoutsHeld(this.#workflow, lag.reason);
    this.#deps.logger.warn('workflow timeouts are held, because a trigger may still have their signals', {
      workflow: this.#workflow,
      id,
      count: Math.max(1, this.#dueById.size),
      reason: lag.reason,
      untilMs: lag.sinceMs + MAX_DELAY_MS.waitsMs,
    });
  }
}

function lagsOf(id: string, lags: readonly TriggerLag[]): readonly TriggerLag[] {
  return lags.filter(({ ids }) => ids?.includes(id) ?? true);
}

function readUpToOf(lags: readonly TriggerLag[], nowMs: number): TimerTimes {
  const readUpToMs = (maxDelayMs: number): number =>
    lags.reduce(
      (ms, { sinceMs, publishedMs }) => (nowMs - sinceMs < maxDelayMs ? Math.min(ms, publishedMs) : ms),
      nowMs,
    );
  return { waitsMs: readUpToMs(MAX_DELAY_MS.waitsMs), deadlinesMs: readUpToMs(MAX_DELAY_MS.deadlinesMs) };
}
