// Tracks the conditions that stop progress. A condition is listed once it has outlasted a grace period. One outage
// stalls many topics at once, so the log has one line when a cause starts, one when it ends, and a periodic summary.
import type { Clock, Timer } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { StallHealth } from '../ports/runtime-view.js';
import type { RuntimeStall, StallReporter } from '../ports/stall-slot.js';
import { SUMMARY_INTERVAL_MS, outageCause, maskVariableText } from './outage-logger.js';

/** Longer than a topic unload, and short enough to report a stall within 10 s, detection included. */
export const STALL_GRACE_MS = 5_000;
const MAX_SUMMARY_TOPICS = 10;

interface StallEntry {
  readonly stall: RuntimeStall;
  readonly startedMs: number;
  graceTimer: Timer;
  incident?: Incident;
}

/** The reported stalls that share a cause. */
interface Incident {
  readonly stallId: number;
  readonly cause: string;
  readonly firstStall: StallEntry;
  readonly entries: Set<StallEntry>;
}

export class StallRegistry implements StallReporter<RuntimeStall> {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #stallsInGracePeriod = new Set<StallEntry>();
  readonly #reportedStalls = new Set<StallEntry>();
  readonly #incidents: Map<string, Incident> = new Map();
  #lastStallId = 0;
  #summaryTimer: Timer | undefined;
  #closed = false;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** @returns the function that ends the stall. Calling it twice is allowed. */
  stalled(stall: RuntimeStall): () => void {
    if (this.#closed) return () => undefined;
    const grace = this.#clock.setTimer(stall.graceMs ?? STALL_GRACE_MS, () => this.#report(entry));
    const entry: StallEntry = { stall, startedMs: this.#clock.elapsedMs(), graceTimer: grace };
    this.#stallsInGracePeriod.add(entry);
    return () => this.#end(entry);
  }

  /** The stalls that have outlasted the grace period, oldest first. */
  list(): readonly StallHealth[] {
    return [...this.#reportedStalls].map((entry) => {
      return { ...scopeOf(entry.stall), reason: entry.stall.error.message, durationMs: this.#durationMs(entry) };
    });
  }

  /** Drops every stall without logging a recovery, and ignores new ones. */
  close(): void {
    this.#closed = true;
    for (const { graceTimer } of this.#stallsInGracePeriod) graceTimer.cancel();
    this.#stallsInGracePeriod.clear();
    this.#reportedStalls.clear();
    this.#incidents.clear();
    this.#summaryTimer?.cancel();
  }

  #isReportedElsewhere({ kind, topic, subscription }: RuntimeStall): boolean {
    return [...this.#reportedStalls, ...this.#stallsInGracePeriod].some(
      ({ stall }) =>
        stall.fallback !== true && stall.kind === kind && stall.topic === topic && stall.subscription === subscription,
    );
  }

  #report(entry: StallEntry): void {
    const { stall } = entry;
    if (stall.fallback === true && this.#isReportedElsewhere(stall)) {
      entry.graceTimer = this.#clock.setTimer(STALL_GRACE_MS, () => this.#report(entry));
      return;
    }
    this.#stallsInGracePeriod.delete(entry);
    this.#reportedStalls.add(entry);
    const cause = causeOf(stall);
    const known = this.#incidents.get(cause);
    const incident = known ?? {
      stallId: ++this.#lastStallId,
      cause,
      firstStall: entry,
      entries: new Set<StallEntry>(),
    };
    if (this.#incidents.size === 0) this.#scheduleSummary();
    this.#incidents.set(cause, incident);
    incident.entries.add(entry);
    entry.incident = incident;
    const fields = { stallId: incident.stallId, ...scopeOf(stall), dependency: stall.dependency, error: stall.error };
    this.#logger[known === undefined ? 'warn' : 'debug']('progress stalled', fields);
  }

  #end(entry: StallEntry): void {
    const { graceTimer, incident } = entry;
    graceTimer.cancel();
    this.#stallsInGracePeriod.delete(entry);
    if (!this.#reportedStalls.delete(entry) || incident === undefined) return;
    const { stallId, cause, firstStall, entries } = incident;
    entries.delete(entry);
    if (entries.size > 0) return;
    this.#incidents.delete(cause);
    if (this.#incidents.size === 0) this.#summaryTimer?.cancel();
    this.#logger.info('stall ended', {
      stallId,
      ...scopeOf(firstStall.stall),
      durationMs: this.#durationMs(firstStall),
    });
  }

  #scheduleSummary(): void {
    this.#summaryTimer = this.#clock.setTimer(SUMMARY_INTERVAL_MS, () => {
      this.#scheduleSummary();
      const stalls = [...this.#incidents.values()].map(({ stallId, firstStall, entries }) => {
        const current = [...entries].map(({ stall }) => stall);
        const topics = [...new Set(current.flatMap(({ topic }) => topic ?? []))].slice(0, MAX_SUMMARY_TOPICS);
        const reason = current[0]?.error.message;
        return {
          stallId,
          kind: firstStall.stall.kind,
          reason,
          durationMs: this.#durationMs(firstStall),
          count: entries.size,
          topics,
        };
      });
      this.#logger.warn('progress is still stalled', { stalls });
    });
  }

  #durationMs({ startedMs }: StallEntry): number {
    return Math.round(this.#clock.elapsedMs() - startedMs);
  }
}

/** A broker outage shows as several errors in turn, which all count as one cause. */
function causeOf({ kind, dependency, error }: RuntimeStall): string {
  const isBrokerOutage = (kind === 'connection' || kind === 'publish') && outageCause(error) !== undefined;
  return `${kind} ${dependency ?? (isBrokerOutage ? '' : maskVariableText(error.message))}`;
}

function scopeOf({ kind, handler, topic, subscription }: RuntimeStall): Omit<StallHealth, 'reason' | 'durationMs'> {
  return { kind, handler, topic, subscription };
}
