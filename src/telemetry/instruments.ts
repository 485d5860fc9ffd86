// Metric names, units and descriptions. A test compares them with docs/reference/telemetry.md.
import type { Histogram, Meter, MetricOptions, Observable } from '@opentelemetry/api';
import { MESSAGING_DURATION_BUCKETS } from './semconv.js';

interface MetricDescriptor {
  readonly name: string;
  readonly unit: string;
  readonly description: string;
}

/** Counted in plain numbers and read when metrics are collected. */
export const COUNTERS = {
  sent: metricDescriptor('messaging.client.sent.messages', '{message}', 'Publish attempts.'),
  consumed: metricDescriptor('messaging.client.consumed.messages', '{message}', 'Messages delivered to a handler.'),
  attempts: metricDescriptor(
    'pulsework.attempts',
    '{attempt}',
    'Handler runs, by attempt number (5+ means 5 or more).',
  ),
  outcomes: metricDescriptor('pulsework.outcomes', '{outcome}', 'Outcomes returned by handlers.'),
  settlements: metricDescriptor(
    'pulsework.settlements',
    '{settlement}',
    'Deliveries by action taken, such as acknowledge or redeliver.',
  ),
  settlementFailures: metricDescriptor(
    'pulsework.settlement.failures',
    '{failure}',
    'Broker calls that failed after a handler returned and will be retried.',
  ),
  transactionCalls: metricDescriptor(
    'pulsework.transaction.calls',
    '{call}',
    'Begin, commit and abort requests for transactional handlers.',
  ),
  deadLetters: metricDescriptor('pulsework.dead_letters', '{message}', 'Dead letters, by cause.'),
  dropped: metricDescriptor(
    'pulsework.dropped_runs',
    '{run}',
    'Handler runs that ended without an outcome, for example at the shutdown deadline.',
  ),
} as const;

/** Current values from runtime health. Counts can be summed across processes; ages and states cannot. */
export const GAUGES = {
  running: metricDescriptor('pulsework.deliveries.running', '{delivery}', 'Handler runs in progress.'),
  held: metricDescriptor(
    'pulsework.deliveries.held',
    '{delivery}',
    'Unacknowledged messages waiting for a delayed redelivery.',
  ),
  kept: metricDescriptor('pulsework.deliveries.kept', '{delivery}', 'Messages waiting in memory for a retry.'),
  blocked: metricDescriptor(
    'pulsework.deliveries.blocked',
    '{delivery}',
    'Failed messages that need manual intervention.',
  ),
  waitingKeys: metricDescriptor(
    'pulsework.keys.waiting',
    '{key}',
    'Keys with messages queued behind an unfinished message.',
  ),
  dependenciesDown: metricDescriptor(
    'pulsework.dependencies.down',
    '{dependency}',
    'Dependencies of the handler that are down.',
  ),
  backlog: metricDescriptor(
    'pulsework.subscription.backlog',
    '{message}',
    'Unacknowledged entries of the whole subscription. Every worker reports the same value.',
  ),
  paused: metricDescriptor(
    'pulsework.subscription.paused',
    '{subscription}',
    '1 while the subscription is paused, labelled with the reason for the pause.',
  ),
  degraded: metricDescriptor(
    'pulsework.subscription.degraded',
    '{subscription}',
    '1 while the subscription is stalled or needs manual intervention.',
  ),
  oldestRun: metricDescriptor(
    'pulsework.run.oldest_age',
    's',
    'Age of the oldest handler run in progress; 0 if there is none.',
  ),
  oldestWait: metricDescriptor(
    'pulsework.wait.oldest_age',
    's',
    'Longest wait of a message that is queued or running, without delays and backoffs; 0 if there is none.',
  ),
  oldestFailure: metricDescriptor(
    'pulsework.failure.oldest_age',
    's',
    'Time since the longest-failing message first failed; 0 if there is none.',
  ),
  stalls: metricDescriptor('pulsework.stalls', '{stall}', 'Conditions that currently stop progress, by kind.'),
  tableKeys: metricDescriptor('pulsework.table.keys', '{key}', 'Keys of a table that have a valid value.'),
  tableInvalidKeys: metricDescriptor('pulsework.table.invalid_keys', '{key}', 'Keys whose latest value is invalid.'),
  tableUtilization: metricDescriptor(
    'pulsework.table.utilization',
    '{limit}',
    'The share of its memory limit that a table uses.',
  ),
  tableLag: metricDescriptor(
    'pulsework.table.lag',
    's',
    'How long a table has been behind its topic; 0 if it keeps up.',
  ),
  outboxLeading: metricDescriptor('pulsework.outbox.leading', '{relay}', '1 if this process relays the outbox.'),
  outboxWaiting: metricDescriptor(
    'pulsework.outbox.waiting',
    '{message}',
    'Outbox messages waiting to be published, capped at 100,000. Reported by the relaying process.',
  ),
  outboxRefused: metricDescriptor(
    'pulsework.outbox.refused',
    '{message}',
    'Rejected outbox messages that need manual intervention. Reported by the relaying process.',
  ),
  outboxOldest: metricDescriptor(
    'pulsework.outbox.oldest_age',
    's',
    'Age of the oldest waiting outbox message; 0 if there is none or another process is the relay.',
  ),
} as const;

export const HISTOGRAMS = {
  process: metricDescriptor(
    'messaging.process.duration',
    's',
    'Time to process a message, including its acknowledgement.',
  ),
  operation: metricDescriptor(
    'messaging.client.operation.duration',
    's',
    'Duration of publishes and, if enabled, acknowledgements.',
  ),
  drain: metricDescriptor('pulsework.drain.duration', 's', 'Duration of a graceful shutdown.'),
} as const;

export type CounterName = keyof typeof COUNTERS;
export type GaugeName = keyof typeof GAUGES;

/** The gauges that do not add up. */
const NON_ADDITIVE_GAUGES: ReadonlySet<GaugeName> = new Set([
  'paused',
  'degraded',
  'oldestRun',
  'oldestWait',
  'oldestFailure',
  'outboxOldest',
  'tableKeys',
  'tableInvalidKeys',
  'tableUtilization',
  'tableLag',
]);

/** A drain is seconds to minutes, not milliseconds. */
const DRAIN_DURATION_BUCKETS: readonly number[] = [0.1, 0.5, 1, 2.5, 5, 10, 20, 30, 60, 120, 300, 600];

export interface Instruments {
  readonly counters: ReadonlyMap<CounterName, Observable>;
  readonly gauges: ReadonlyMap<GaugeName, Observable>;
  readonly process: Histogram;
  readonly operation: Histogram;
  readonly drainDuration: Histogram;
}

export function createInstruments(meter: Meter): Instruments {
  const entries = <T extends object>(table: T) => Object.entries(table) as [keyof T, MetricDescriptor][];
  return {
    counters: new Map(
      entries(COUNTERS).map(([key, { name, ...options }]) => [key, meter.createObservableCounter(name, options)]),
    ),
    gauges: new Map(
      entries(GAUGES).map(([key, { name, ...options }]) => [
        key,
        NON_ADDITIVE_GAUGES.has(key)
          ? meter.createObservableGauge(name, options)
          : meter.createObservableUpDownCounter(name, options),
      ]),
    ),
    process: createHistogram(meter, HISTOGRAMS.process, MESSAGING_DURATION_BUCKETS),
    operation: createHistogram(meter, HISTOGRAMS.operation, MESSAGING_DURATION_BUCKETS),
    drainDuration: createHistogram(meter, HISTOGRAMS.drain, DRAIN_DURATION_BUCKETS),
  };
}

function createHistogram(meter: Meter, { name, ...rest }: MetricDescriptor, boundaries: readonly number[]): Histogram {
  const options: MetricOptions = { ...rest, advice: { explicitBucketBoundaries: [...boundaries] } };
  return meter.createHistogram(name, options);
}

function metricDescriptor(name: string, unit: string, description: string): MetricDescriptor {
  return { name, unit, description };
}
