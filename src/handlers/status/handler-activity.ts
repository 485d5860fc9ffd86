// The recent outcomes, latency and failures of one handler in this worker.
import { causeOf, truncateErrorText } from '../../core/outcome/failure-report.js';
import { redactedReason } from '../../core/outcome/redacted-error.js';
import { minutes, seconds } from '../../core/base/options.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { PreEncodedMessage } from '../../core/formats/recorded-outcome.js';
import type { Clock } from '../../ports/clock.js';
import {
  ZERO_OUTCOME_COUNTS,
  type CountedOutcome,
  type OutcomeCounts,
  type RunListener,
} from '../hooks/outcome-counter.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { listBlockedKeys, listWaitingRetries } from './handler-controls.js';
import { LatencyHistogram } from './latency-histogram.js';
import { handlerIdentityOf, idempotencyScopeOf } from './handler-identity.js';
import type { ObservedRunner } from './observed-runner.js';
import type { HandlerReport, LatencySummary } from './report-types.js';
import { RecentFailures } from './recent-failures.js';
import { formatKeyForDisplay } from './display-text.js';
import { REPORT_INTERVAL_MS } from './status-messages.js';
import { BacklogHistory } from './backlog-history.js';

export const SAMPLE_INTERVAL_MS: number = REPORT_INTERVAL_MS;
export const HISTORY_RETENTION_MS: number = minutes(30);
const RATE_WINDOW_MS = seconds(10);
const MAX_TRACKED_OUTPUT_TOPICS = 10;
/** Reading the clock twice would slow a fast handler, so only a sample is timed beyond this many runs per interval. */
const RUNS_TIMED_BEFORE_SAMPLING = 1_000;
/** A prime, so that the sample does not follow a pattern in the messages. */
const TIME_EVERY_NTH_RUN = 61;
const UNTIMED_RUN_START_MS = -1;

/** The activity of a handler during the interval that ends at `atMs`. */
export interface ActivityPoint {
  readonly atMs: number;
  readonly perSecond: OutcomeCounts;
  /** Undefined if no run ended. */
  readonly latency: LatencySummary | undefined;
}

/** The lengths of the lists in a report. */
export interface ReportRowLimits {
  readonly maxFailures: number;
  readonly maxRetries: number;
  readonly maxBlockedKeys: number;
}

interface CounterSnapshot {
  readonly elapsedMs: number;
  readonly counts: OutcomeCounts;
}

export class HandlerActivity implements RunListener {
  readonly historyPoints: ActivityPoint[] = [];
  /** The value tells whether the name is already full, as in an outcome that `idempotent` recorded. */
  readonly #outputTopics: Map<string, boolean> = new Map();
  readonly #runner: ObservedRunner;
  readonly #toFullTopicName: (name: string) => string;
  readonly #clock: Clock;
  /** Those of the last minute, oldest first. */
  readonly #counterSnapshots: [CounterSnapshot, ...CounterSnapshot[]];
  readonly #failures: RecentFailures;
  readonly #backlogs: BacklogHistory = new BacklogHistory();
  #latency: LatencyHistogram = new LatencyHistogram();
  #previousLatency: LatencyHistogram = new LatencyHistogram();
  #startedRunCount = 0;
  #timedRunCount = 0;

  /** @param sinceMs an elapsed time at which the handler had not run yet. */
  constructor(runner: ObservedRunner, clock: Clock, sinceMs: number, toFullTopicName: (name: string) => string) {
    this.#runner = runner;
    this.#failures = new RecentFailures(runner);
    this.#clock = clock;
    this.#toFullTopicName = toFullTopicName;
    this.#counterSnapshots = [{ elapsedMs: sinceMs, counts: ZERO_OUTCOME_COUNTS }];
  }

  onRunStarted(): number {
    const run = ++this.#startedRunCount;
    return run <= RUNS_TIMED_BEFORE_SAMPLING || run % TIME_EVERY_NTH_RUN === 0
      ? this.#clock.elapsedMs()
      : UNTIMED_RUN_START_MS;
  }

  onRunEnded(startedMs: number): void {
    if (startedMs === UNTIMED_RUN_START_MS) return;
    this.#timedRunCount += 1;
    const weight = this.#timedRunCount <= RUNS_TIMED_BEFORE_SAMPLING ? 1 : TIME_EVERY_NTH_RUN;
    this.#latency.add(this.#clock.elapsedMs() - startedMs, weight);
  }

  onSettled(record: DeliveryRecord, outcome: Outcome, counted: CountedOutcome): void {
    if (outcome.kind === 'success') {
      for (const message of outcome.messages) {
        if (message.replyTo === undefined && this.#outputTopics.size < MAX_TRACKED_OUTPUT_TOPICS) {
          this.#outputTopics.set(message.topic.name, message instanceof PreEncodedMessage);
        }
      }
    } else if (outcome.kind !== 'skip' && outcome.kind !== 'defer') {
      const { id, key } = record.message;
      // Only the error can tell which part of the reason is a thrown value that was cut.
      const hasCause = outcome.failure.error !== undefined && causeOf(outcome.failure.error) !== undefined;
      const reason = redactedReason(outcome.failure, hasCause ? this.#runner.plan.redact : undefined);
      this.#failures.add({ atMs: this.#clock.now(), id, key, attempt: record.attempt, outcome: counted, reason });
    }
  }

  /** Ends the current interval. Call it every `SAMPLE_INTERVAL_MS`. */
  recordSample(): void {
    const now = this.#snapshotCounters();
    const latency = this.#latency.summary();
    this.historyPoints.push({ atMs: this.#clock.now(), perSecond: this.#ratesPerSecond(now, 0), latency });
    if (this.historyPoints.length > HISTORY_RETENTION_MS / SAMPLE_INTERVAL_MS) this.historyPoints.shift();
    this.#counterSnapshots.push(now);
    if (this.#counterSnapshots.length > minutes(1) / SAMPLE_INTERVAL_MS) this.#counterSnapshots.shift();
    this.#previousLatency = this.#latency;
    this.#latency = new LatencyHistogram();
    this.#startedRunCount = this.#timedRunCount = 0;
  }

  buildReport(limits: ReportRowLimits): HandlerReport {
    const runner = this.#runner;
    const { plan } = runner;
    const now = this.#snapshotCounters();
    const shown = (text: string | undefined): string | undefined => text && truncateErrorText(text);
    const health = runner.health();
    const { state, reason, warning, pausedBy, dependenciesDown, running, blocked, fullKey, oldestRunMs } = health;
    return {
      ...handlerIdentityOf(plan),
      consumerName: plan.spec.consumerName,
      subscriptionType: plan.spec.type,
      ...(plan.isBroadcast && { isBroadcast: true }),
      idempotencyScope: idempotencyScopeOf(plan) ?? '',
      signals: plan.definition.triggerTraits?.signals,
      ...(plan.routing && {
        routing: {
          types: plan.routing.routes.flatMap(({ types }) => types),
          skipsUnmatched: plan.unmatched === 'skip',
        },
      }),
      health: {
        state,
        pausedBy,
        dependenciesDown,
        running,
        blocked,
        oldestRunMs,
        oldestWaitMs: health.oldestWaitMs ?? 0,
        reason: shown(reason),
        warning: shown(warning),
        fullKey: fullKey && formatKeyForDisplay(fullKey, plan),
      },
      backlogs: plan.isBroadcast ? undefined : this.#backlogs.add(runner.sourceBacklog(), now.elapsedMs),
      runningEntries: Math.min(running, runner.runningEntries()),
      fullBuffer: runner.fullBuffer(),
      totals: now.counts,
      lastMinute: scaledCountDifference(now.counts, this.#counterSnapshots[0].counts, 1),
      perSecond: this.#ratesPerSecond(now, RATE_WINDOW_MS),
      latency: LatencyHistogram.combine([this.#latency.buckets(), this.#previousLatency.buckets()]).buckets(),
      outputs: [...this.#outputTopics].map(([name, isFull]) => (isFull ? name : this.#toFullTopicName(name))),
      ...this.#failures.report(this.#clock.now(), limits.maxFailures),
      waitingRetries: listWaitingRetries(runner, this.#clock.now(), limits.maxRetries),
      blockedKeys: listBlockedKeys(runner, limits.maxBlockedKeys),
    };
  }

  #snapshotCounters(): CounterSnapshot {
    return { elapsedMs: this.#clock.elapsedMs(), counts: this.#runner.outcomeCounter.counts() };
  }

  #ratesPerSecond(now: CounterSnapshot, windowMs: number): OutcomeCounts {
    const from =
      this.#counterSnapshots.findLast(({ elapsedMs }) => now.elapsedMs - elapsedMs >= windowMs) ??
      this.#counterSnapshots[0];
    return scaledCountDifference(now.counts, from.counts, Math.max(1, (now.elapsedMs - from.elapsedMs) / 1_000));
  }
}

function scaledCountDifference(later: OutcomeCounts, earlier: OutcomeCounts, divisor: number): OutcomeCounts {
  const result = { ...later };
  for (const name of Object.keys(later) as CountedOutcome[]) result[name] = (later[name] - earlier[name]) / divisor;
  return result;
}
