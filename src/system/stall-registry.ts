// Tracks the conditions that stop progress. A condition is listed once it has outlasted a grace period. One outage
// stalls many topics at once, so the log has one line when a cause starts, one when it ends, and a periodic summary.
import type { Clock, Timer } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { StallHealth } from '../ports/runtime-view.js';
import type { RuntimeStall, StallReporter } from '../ports/stall-slot.js';
import { SUMMARY_INTERVAL_MS, outageCause, withoutDetails } from './outage-logger.js';

/** Longer than a topic unload, and short enough to report a stall within 10 s, detection included. */
export const STALL_GRACE_MS = 5_000;
const MAX_SUMMARY_TOPICS = 10;

interface Entry {
  readonly stall: RuntimeStall;
  readonly startedMs: number;
  grace: Timer;
  incident?: Incident;
}

/** The reported stalls that share a cause. */
interface Incident {
  readonly stallId: number;
  readonly cause: string;
  readonly first: Entry;
  readonly entries: Set<Entry>;
}

export class StallRegistry implements StallReporter<RuntimeStall> {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #inGrace = new Set<Entry>();
  readonly #reported = new Set<Entry>();
  readonly #incidents: Map<string, Incident> = new Map();
  #lastStallId = 0;
  #summary: Timer | undefined;
  #closed = false;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** @returns the function that ends the stall. Calling it twice is allowed. */
  stalled(stall: RuntimeStall): () => void {
    if (this.#closed) return () => undefined;
    const grace = this.#clock.setTimer(stall.graceMs ?? STALL_GRACE_MS, () => this.#report(entry));
    const entry: Entry = { stall, startedMs: this.#clock.elapsedMs(), grace };
    this.#inGrace.add(entry);
    return () => this.#end(entry);
  }

  /** The stalls that have outlasted the grace period, oldest first. */
  list(): readonly StallHealth[] {
    return [...this.#reported].map((entry) => {
      return { ...scopeOf(entry.stall), reason: entry.stall.error.message, durationMs: this.#durationMs(entry) };
    });
  }

  /** Drops every stall without logging a recovery, and ignores new ones. */
  close(): void {
    this.#closed = true;
    for (const { grace } of this.#inGrace) grace.cancel();
    this.#inGrace.clear();
    this.#reported.clear();
    this.#incidents.clear();
    this.#summary?.cancel();
  }

  #isReportedElsewhere({ kind, topic, subscription }: RuntimeStall): boolean {
    return [...this.#reported, ...this.#inGrace].some(
      ({ stall }) =>
        stall.fallback !== true && stall.kind === kind && stall.topic === topic && stall.subscription === subscription,
    );
  }

  #report(entry: Entry): void {
    const { stall } = entry;
    if (stall.fallback === true && this.#isReportedElsewhere(stall)) {
      entry.grace = this.#clock.setTimer(STALL_GRACE_MS, () => this.#report(entry));
      return;
    }
    this.#inGrace.delete(entry);
    this.#reported.add(entry);
    const cause = causeOf(stall);
    const known = this.#incidents.get(cause);
    const incident = known ?? { stallId: ++this.#lastStallId, cause, first: entry, entries: new Set<Entry>() };
    if (this.#incidents.size === 0) this.#scheduleSummary();
    this.#incidents.set(cause, incident);
    incident.entries.add(entry);
    entry.incident = incident;
    const fields = { stallId: incident.stallId, ...scopeOf(stall), dependency: stall.dependency, error: stall.error };
    this.#logger[known === undefined ? 'warn' : 'debug']('progress stalled', fields);
  }

  #end(entry: Entry): void {
    const { grace, incident } = entry;
    grace.cancel();
    this.#inGrace.delete(entry);
    if (!this.#reported.delete(entry) || incident === undefined) return;
    const { stallId, cause, first, entries } = incident;
    entries.delete(entry);
    if (entries.size > 0) return;
    this.#incidents.delete(cause);
    if (this.#incidents.size === 0) this.#summary?.cancel();
    this.#logger.info('stall ended', { stallId, ...scopeOf(first.stall), durationMs: this.#durationMs(first) });
  }

  #scheduleSummary(): void {
    this.#summary = this.#clock.setTimer(SUMMARY_INTERVAL_MS, () => {
      this.#scheduleSummary();
      const stalls = [...this.#incidents.values()].map(({ stallId, first, entries }) => {
        const current = [...entries].map(({ stall }) => stall);
        const topics = [...new Set(current.flatMap(({ topic }) => topic ?? []))].slice(0, MAX_SUMMARY_TOPICS);
        const reason = current[0]?.error.message;
        return {
          stallId,
          kind: first.stall.kind,
          reason,
          durationMs: this.#durationMs(first),
          count: entries.size,
          topics,
        };
      });
      this.#logger.warn('progress is still stalled', { stalls });
    });
  }

  #durationMs({ startedMs }: Entry): number {
    return Math.round(this.#clock.elapsedMs() - startedMs);
  }
}

/** A broker outage shows as several errors in turn, which all count as one cause. */
function causeOf({ kind, dependency, error }: RuntimeStall): string {
  const isBrokerOutage = (kind === 'connection' || kind === 'publish') && outageCause(error) !== undefined;
  return `${kind} ${dependency ?? (isBrokerOutage ? '' : withoutDetails(error.message))}`;
}

function scopeOf({ kind, handler, topic, subscription }: RuntimeStall): Omit<StallHealth, 'reason' | 'durationMs'> {
  return { kind, handler, topic, subscription };
}
