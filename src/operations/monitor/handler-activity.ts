// The recent outcomes, latency and failures of one handler in this worker.
import { minutes, seconds } from '../../core/base/options.js';
import { formatMessageId, type MessageId } from '../../core/message/message-id.js';
import type { MessageKey } from '../../core/message/message.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Clock } from '../../ports/clock.js';
import {
  NO_OUTCOMES,
  type CountedOutcome,
  type OutcomeCounts,
  type RunListener,
} from '../../runtime/hooks/run-meter.js';
import type { DeliveryRecord } from '../../runtime/state/delivery-record.js';
import type { SubscriptionRunner } from '../../runtime/subscription-runner.js';
import { LatencyHistogram } from './latency-histogram.js';
import { displayKey, redactedText } from './shown-text.js';
import type { ActivityPoint, RecentFailure, WorkerFigures } from './types.js';

export const SAMPLE_MS: number = seconds(5);
export const HISTORY_MS: number = minutes(30);
const RATE_WINDOW_MS = seconds(10);
const MAX_FAILURES = 10;
const MAX_OUTPUTS = 10;

interface Reading {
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
  readonly #runner: SubscriptionRunner;
  readonly #clock: Clock;
  /** Those of the last minute, oldest first. */
  readonly #readings: [Reading, ...Reading[]];
  readonly #failures: RawFailure[] = [];
  #finalReason: string | undefined;
  #latency: LatencyHistogram = new LatencyHistogram();
  #previousLatency: LatencyHistogram = new LatencyHistogram();

  /** @param sinceMs an elapsed time at which the handler had not run yet. */
  constructor(runner: SubscriptionRunner, clock: Clock, sinceMs: number) {
    this.#runner = runner;
    this.#clock = clock;
    this.#readings = [{ elapsedMs: sinceMs, counts: NO_OUTCOMES }];
  }

  started(): number {
    return this.#clock.elapsedMs();
  }

  ended(startedMs: number): void {
    this.#latency.add(this.#clock.elapsedMs() - startedMs);
  }

  settled(record: DeliveryRecord, outcome: Outcome, counted: CountedOutcome): void {
    if (outcome.kind === 'success') {
      for (const { topic, replyTo } of outcome.messages)
        if (replyTo === undefined && this.#outputs.size < MAX_OUTPUTS) this.#outputs.add(topic.name);
    } else if (outcome.kind !== 'skip' && outcome.kind !== 'defer') {
      const { id, key } = record.message;
      const { reason } = outcome.failure;
      this.#failures.push({ atMs: this.#clock.now(), id, key, attempt: record.attempt, outcome: counted, reason });
      if (this.#failures.length > MAX_FAILURES) this.#failures.shift();
      if (counted === 'failed') this.#finalReason = reason;
    }
  }

  /** Ends the current interval. Call it every `SAMPLE_MS`. */
  sample(): void {
    const now = this.#read();
    const latency = LatencyHistogram.summarize(this.#latency);
    this.points.push({ atMs: this.#clock.now(), perSecond: this.#rates(now, 0), latency });
    if (this.points.length > HISTORY_MS / SAMPLE_MS) this.points.shift();
    this.#readings.push(now);
    if (this.#readings.length > minutes(1) / SAMPLE_MS) this.#readings.shift();
    this.#previousLatency = this.#latency;
    this.#latency = new LatencyHistogram();
  }

  figures(): WorkerFigures {
    const { plan } = this.#runner;
    const now = this.#read();
    const { reason, fullKey, ...health } = this.#runner.health();
    return {
      health: {
        ...health,
        reason: reason && redactedText(reason, [plan]),
        fullKey: fullKey && displayKey(fullKey, plan),
      },
      waitingRetries: health.held + health.kept === 0 ? 0 : [...this.#runner.waitingRetries()].length,
      totals: now.counts,
      lastMinute: difference(now.counts, this.#readings[0].counts, 1),
      perSecond: this.#rates(now, RATE_WINDOW_MS),
      latency: LatencyHistogram.summarize(this.#latency, this.#previousLatency),
    };
  }

  /** The topics to which the handler has published, without reply topics. */
  outputs(fullName: (name: string) => string): string[] {
    return [...this.#outputs].map((name) => fullName(name));
  }

  lastReason(failure: 'any' | 'final'): string | undefined {
    const reason = failure === 'final' ? this.#finalReason : this.#failures.at(-1)?.reason;
    return reason && redactedText(reason, [this.#runner.plan]);
  }

  /** Newest first. */
  recentFailures(): RecentFailure[] {
    const { plan } = this.#runner;
    return this.#failures.toReversed().map(({ id, key, reason, ...rest }) => ({
      ...rest,
      topic: id.topic,
      messageId: formatMessageId(id),
      key: key === undefined ? undefined : displayKey(key, plan),
      reason: redactedText(reason, [plan]),
    }));
  }

  #read(): Reading {
    return { elapsedMs: this.#clock.elapsedMs(), counts: this.#runner.meter.counts() };
  }

  #rates(now: Reading, windowMs: number): OutcomeCounts {
    const from = this.#readings.findLast(({ elapsedMs }) => now.elapsedMs - elapsedMs >= windowMs) ?? this.#readings[0];
    return difference(now.counts, from.counts, Math.max(1, (now.elapsedMs - from.elapsedMs) / 1_000));
  }
}

function difference(later: OutcomeCounts, earlier: OutcomeCounts, divisor: number): OutcomeCounts {
  const result = { ...later };
  for (const name of Object.keys(later) as CountedOutcome[]) result[name] = (later[name] - earlier[name]) / divisor;
  return result;
}
