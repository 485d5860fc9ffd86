// Tracks the conditions that stop progress. A condition is listed once it has outlasted a grace period. One outage
// stalls many topics at once, so the log has one line when a cause starts, one when it ends, and a periodic summary.
import { PollingLoop } from '../core/base/async/timers.js';
import { redactorFor } from '../core/outcome/failure-report.js';
import { attachAffectedWorkflows } from '../ports/affected-workflows.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { StallHealth } from '../ports/runtime-view.js';
import type { ExactStallKind, RuntimeStall, StallReporter } from '../ports/operation-stall-tracker.js';
import { SUMMARY_INTERVAL_MS, outageCodeOf, maskVariableText } from './outage-logger.js';
import { RedactRules } from './redact-rules.js';

/** Longer than a topic unload, and short enough to report a stall within 10 s, detection included. */
export const STALL_GRACE_MS = 5_000;
const MAX_TOPICS_IN_SUMMARY_LOG = 10;

interface StallEntry {
  readonly stall: RuntimeStall;
  readonly startedMs: number;
  graceTimer: Timer;
  group?: StallGroup;
}

/** The reported stalls that share a cause. */
interface StallGroup {
  readonly stallId: number;
  readonly cause: string;
  readonly firstStall: StallEntry;
  readonly activeStalls: Set<StallEntry>;
}

export class StallRegistry implements StallReporter<RuntimeStall> {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #redactRules: RedactRules;
  readonly #stallsInGracePeriod = new Set<StallEntry>();
  readonly #reportedStalls = new Set<StallEntry>();
  readonly #stallGroupsByCause: Map<string, StallGroup> = new Map();
  #lastStallId = 0;
  readonly #summaryLog: PollingLoop;
  #closed = false;

  constructor(clock: Clock, logger: Logger, redactRules: RedactRules = new RedactRules()) {
    this.#clock = clock;
    this.#logger = logger;
    this.#redactRules = redactRules;
    this.#summaryLog = new PollingLoop(clock, SUMMARY_INTERVAL_MS, () => this.#logSummary());
  }

  /** @returns the function that ends the stall. Calling it twice is allowed. */
  stalled(stall: RuntimeStall): () => void {
    if (this.#closed) return () => undefined;
    const grace = this.#clock.setTimer(stall.graceMs ?? STALL_GRACE_MS, () => this.#reportStall(entry));
    const entry: StallEntry = { stall, startedMs: this.#clock.elapsedMs(), graceTimer: grace };
    this.#stallsInGracePeriod.add(entry);
    return () => this.#endStall(entry);
  }

  /** The stalls that have outlasted the grace period, oldest first. */
  list(): readonly StallHealth[] {
    return [...this.#reportedStalls].map((entry) => {
      const health = {
        ...identifyingFieldsOf(entry.stall),
        ...publicKindOf(entry.stall.kind),
        reason: this.#reasonOf(entry.stall),
        durationMs: this.#durationMs(entry),
      };
      if (entry.stall.listAffected !== undefined) attachAffectedWorkflows(health, entry.stall.listAffected);
      return health;
    });
  }

  /** Drops every stall without logging a recovery, and ignores new ones. */
  close(): void {
    this.#closed = true;
    for (const { graceTimer } of this.#stallsInGracePeriod) graceTimer.cancel();
    this.#stallsInGracePeriod.clear();
    this.#reportedStalls.clear();
    this.#stallGroupsByCause.clear();
    this.#summaryLog.stop();
  }

  #hasMatchingNonFallbackStall({ kind, topic, subscription }: RuntimeStall): boolean {
    return [...this.#reportedStalls, ...this.#stallsInGracePeriod].some(
      ({ stall }) =>
        stall.fallback !== true && stall.kind === kind && stall.topic === topic && stall.subscription === subscription,
    );
  }

  #reportStall(entry: StallEntry): void {
    const { stall } = entry;
    if (stall.fallback === true && this.#hasMatchingNonFallbackStall(stall)) {
      entry.graceTimer = this.#clock.setTimer(STALL_GRACE_MS, () => this.#reportStall(entry));
      return;
    }
    this.#stallsInGracePeriod.delete(entry);
    this.#reportedStalls.add(entry);
    const cause = causeKeyOf(stall);
    const known = this.#stallGroupsByCause.get(cause);
    const incident = known ?? {
      stallId: ++this.#lastStallId,
      cause,
      firstStall: entry,
      activeStalls: new Set<StallEntry>(),
    };
    this.#summaryLog.start();
    this.#stallGroupsByCause.set(cause, incident);
    incident.activeStalls.add(entry);
    entry.group = incident;
    const fields = {
      stallId: incident.stallId,
      ...identifyingFieldsOf(stall),
      dependency: stall.dependency,
      error: stall.error,
    };
    this.#logger[known === undefined ? 'warn' : 'debug']('progress stalled', fields);
  }

  #endStall(entry: StallEntry): void {
    const { graceTimer, group } = entry;
    graceTimer.cancel();
    this.#stallsInGracePeriod.delete(entry);
    const wasReported = this.#reportedStalls.delete(entry);
    if (!wasReported || group === undefined) return;
    const { stallId, cause, firstStall, activeStalls } = group;
    activeStalls.delete(entry);
    if (activeStalls.size > 0) return;
    this.#stallGroupsByCause.delete(cause);
    if (this.#stallGroupsByCause.size === 0) this.#summaryLog.stop();
    this.#logger.info('stall ended', {
      stallId,
      ...identifyingFieldsOf(firstStall.stall),
      durationMs: this.#durationMs(firstStall),
    });
  }

  #logSummary(): void {
    const stalls = [...this.#stallGroupsByCause.values()].map(({ stallId, firstStall, activeStalls }) => {
      const current = [...activeStalls].map(({ stall }) => stall);
      const topics = [...new Set(current.flatMap(({ topic }) => topic ?? []))].slice(0, MAX_TOPICS_IN_SUMMARY_LOG);
      const reason = current[0] && this.#reasonOf(current[0]);
      return {
        stallId,
        kind: firstStall.stall.kind,
        reason,
        durationMs: this.#durationMs(firstStall),
        count: activeStalls.size,
        topics,
      };
    });
    this.#logger.warn('progress is still stalled', { stalls });
  }

  #reasonOf(stall: RuntimeStall): string {
    return redactorFor(stall.error, this.#redactRules.ruleFor(stall).redact)(stall.error.message);
  }

  #durationMs({ startedMs }: StallEntry): number {
    return Math.round(this.#clock.elapsedMs() - startedMs);
  }
}

/** An outage of the broker or a database shows as several errors in turn, which all count as one cause. */
function causeKeyOf({ kind, dependency, error }: RuntimeStall): string {
  const isOutage = ['connection', 'publish', 'storage'].includes(kind) && outageCodeOf(error) !== undefined;
  return `${kind} ${dependency ?? (isOutage ? '' : maskVariableText(error.message))}`;
}

/** Programs switch over `StallHealth.kind`, so its values are fixed. */
function publicKindOf(kind: ExactStallKind): Pick<StallHealth, 'kind' | 'subkind'> {
  return kind === 'missing-release' || kind === 'workflow' || kind === 'table' || kind === 'stranded-retries'
    ? { kind: 'paused', subkind: kind }
    : { kind };
}

function identifyingFieldsOf({
  kind,
  handler,
  topic,
  subscription,
}: RuntimeStall): Pick<RuntimeStall, 'kind' | 'handler' | 'topic' | 'subscription'> {
  return { kind, handler, topic, subscription };
}
