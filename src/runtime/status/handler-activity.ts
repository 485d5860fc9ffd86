// The recent outcomes, latency and failures of one handler in this worker.
import { causeOf } from '../../core/outcome/failure-report.js';
import { redactedReason } from '../../core/outcome/redacted-error.js';
import { minutes, seconds } from '../../core/base/options.js';
import { formatMessageId, type MessageId } from '../../core/message/message-id.js';
import type { MessageKey } from '../../core/message/message.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Clock } from '../../ports/clock.js';
import { NO_OUTCOMES, type CountedOutcome, type OutcomeCounts, type RunListener } from '../hooks/run-meter.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { blockedKeys, waitingRetries } from './handler-controls.js';
import { LatencyHistogram } from './latency-histogram.js';
import { identityOf, type ObservedRunner } from './observed-runner.js';
import type { HandlerReport, Latency, RecentFailure } from './report-types.js';
import { displayKey, redactedText } from './shown-text.js';
import { REPORT_INTERVAL_MS } from './status-messages.js';

export const SAMPLE_INTERVAL_MS: number = REPORT_INTERVAL_MS;
export const HISTORY_MS: number = minutes(30);
const RATE_WINDOW_MS = seconds(10);
const MAX_FAILURES = 10;
const MAX_OUTPUTS = 10;
/** Reading the clock twice would slow a fast handler, so only a sample is timed beyond this many runs per interval. */
const FULLY_TIMED_RUNS = 1_000;
/** A prime, so that the sample does not follow a pattern in the messages. */
const SAMPLING_STRIDE = 61;
const NOT_TIMED = -1;

/** The activity of a handler during the interval that ends at `atMs`. */
export interface ActivityPoint {
  readonly atMs: number;
  readonly perSecond: OutcomeCounts;
  /** Undefined if no run ended. */
  readonly latency: Latency | undefined;
}

/** The lengths of the lists in a report. */
export interface RowLimits {
  readonly failures: number;
  readonly retries: number;
  readonly blockedKeys: number;
}

interface CounterSnapshot {
  readonly elapsedMs: number;
  readonly counts: OutcomeCounts;
}

/** Formatting and redaction wait until the failure is displayed. */
interface RawFailure extends Pick<RecentFailure, 'atMs' | 'attempt' | 'outcome' | 'reason'> {
  readonly id: MessageId;
  readonly key: MessageKey | undefined;
}

export class HandlerActivity implements RunListener {
  readonly points: ActivityPoint[] = [];
  readonly #outputs: Set<string> = new Set();
  readonly #runner: ObservedRunner;
  readonly #fullName: (name: string) => string;
  readonly #clock: Clock;
  /** Those of the last minute, oldest first. */
  readonly #counterSnapshots: [CounterSnapshot, ...CounterSnapshot[]];
  readonly #failures: RawFailure[] = [];
  #finalReason: string | undefined;
  #latency: LatencyHistogram = new LatencyHistogram();
  #previousLatency: LatencyHistogram = new LatencyHistogram();
  #startedRuns = 0;
  #timedRuns = 0;

  /** @param sinceMs an elapsed time at which the handler had not run yet. */
  constructor(runner: ObservedRunner, clock: Clock, sinceMs: number, fullName: (name: string) => string) {
    this.#runner = runner;
    this.#clock = clock;
    this.#fullName = fullName;
    this.#counterSnapshots = [{ elapsedMs: sinceMs, counts: NO_OUTCOMES }];
  }

  started(): number {
    const run = ++this.#startedRuns;
    return run <= FULLY_TIMED_RUNS || run % SAMPLING_STRIDE === 0 ? this.#clock.elapsedMs() : NOT_TIMED;
  }

  ended(startedMs: number): void {
    if (startedMs === NOT_TIMED) return;
    const weight = ++this.#timedRuns <= FULLY_TIMED_RUNS ? 1 : SAMPLING_STRIDE;
    this.#latency.add(this.#clock.elapsedMs() - startedMs, weight);
  }

  settled(record: DeliveryRecord, outcome: Outcome, counted: CountedOutcome): void {
    if (outcome.kind === 'success') {
      for (const { topic, replyTo } of outcome.messages)
        if (replyTo === undefined && this.#outputs.size < MAX_OUTPUTS) this.#outputs.add(topic.name);
    } else if (outcome.kind !== 'skip' && outcome.kind !== 'defer') {
      const { id, key } = record.message;
      // Only the error can tell which part of the reason is a thrown value that was cut.
      const hasCause = outcome.failure.error !== undefined && causeOf(outcome.failure.error) !== undefined;
      const reason = redactedReason(outcome.failure, hasCause ? this.#runner.plan.redact : undefined);
      this.#failures.push({ atMs: this.#clock.now(), id, key, attempt: record.attempt, outcome: counted, reason });
      if (this.#failures.length > MAX_FAILURES) this.#failures.shift();
      if (counted === 'failed') this.#finalReason = reason;
    }
  }

  /** Ends the current interval. Call it every `SAMPLE_INTERVAL_MS`. */
  sample(): void {
    const now = this.#snapshotCounters();
    const latency = this.#latency.summary();
    this.points.push({ atMs: this.#clock.now(), perSecond: this.#rates(now, 0), latency });
    if (this.points.length > HISTORY_MS / SAMPLE_INTERVAL_MS) this.points.shift();
    this.#counterSnapshots.push(now);
    if (this.#counterSnapshots.length > minutes(1) / SAMPLE_INTERVAL_MS) this.#counterSnapshots.shift();
    this.#previousLatency = this.#latency;
    this.#latency = new LatencyHistogram();
    this.#startedRuns = this.#timedRuns = 0;
  }

  report(limits: RowLimits): HandlerReport {
    const runner = this.#runner;
    const { plan } = runner;
    const now = this.#snapshotCounters();
    const shown = (text: string | undefined): string | undefined => text && redactedText(text, [plan]);
    const { state, reason, pausedBy, dependenciesDown, running, blocked, fullKey, oldestRunMs } = runner.health();
    return {
      ...identityOf(plan),
      health: {
        ...{ state, pausedBy, dependenciesDown, running, blocked, oldestRunMs },
        reason: shown(reason),
        fullKey: fullKey && displayKey(fullKey, plan),
      },
      totals: now.counts,
      lastMinute: countsBetween(now.counts, this.#counterSnapshots[0].counts, 1),
      perSecond: this.#rates(now, RATE_WINDOW_MS),
      latency: LatencyHistogram.combine([this.#latency.buckets(), this.#previousLatency.buckets()]).buckets(),
      outputs: [...this.#outputs].map((name) => this.#fullName(name)),
      finalFailure: shown(this.#finalReason),
      recentFailures: this.#recentFailures(limits.failures),
      waitingRetries: waitingRetries(runner, this.#clock.now(), limits.retries),
      blockedKeys: blockedKeys(runner, limits.blockedKeys),
    };
  }

  #recentFailures(limit: number): RecentFailure[] {
    const { plan } = this.#runner;
    const newest = this.#failures.toReversed().slice(0, limit);
    return newest.map(({ id, key, reason, ...rest }) => ({
      ...rest,
      topic: id.topic,
      messageId: formatMessageId(id),
      key: key === undefined ? undefined : displayKey(key, plan),
      reason: redactedText(reason, [plan]),
    }));
  }

  #snapshotCounters(): CounterSnapshot {
    return { elapsedMs: this.#clock.elapsedMs(), counts: this.#runner.meter.counts() };
  }

  #rates(now: CounterSnapshot, windowMs: number): OutcomeCounts {
    const from =
      this.#counterSnapshots.findLast(({ elapsedMs }) => now.elapsedMs - elapsedMs >= windowMs) ??
      this.#counterSnapshots[0];
    return countsBetween(now.counts, from.counts, Math.max(1, (now.elapsedMs - from.elapsedMs) / 1_000));
  }
}

function countsBetween(later: OutcomeCounts, earlier: OutcomeCounts, divisor: number): OutcomeCounts {
  const result = { ...later };
  for (const name of Object.keys(later) as CountedOutcome[]) result[name] = (later[name] - earlier[name]) / divisor;
  return result;
}
