// Workflow metric names, units and descriptions. A test compares them with docs/reference/telemetry.md.
import type { Meter, MetricOptions } from '@opentelemetry/api';

interface MetricDescriptor {
  readonly name: string;
  readonly unit: string;
  readonly description: string;
}

export const WORKFLOW_METRICS = {
  started: metricDescriptor('pulsework.workflows.started', '{workflow}', 'Workflows started.'),
  ended: metricDescriptor('pulsework.workflows.ended', '{workflow}', 'Workflows ended, by status.'),
  active: metricDescriptor('pulsework.workflows.active', '{workflow}', 'Workflows executing in this process.'),
  open: metricDescriptor(
    'pulsework.workflows.open',
    '{workflow}',
    'Unfinished workflows in the store, by status. Every process reports the total.',
  ),
  waiting: metricDescriptor(
    'pulsework.workflows.waiting',
    '{workflow}',
    'Workflows that wait for a worker or a limit. Every process reports the total.',
  ),
  oldestWait: metricDescriptor(
    'pulsework.workflows.wait.oldest_age',
    's',
    'Longest wait of a workflow for a worker or a limit; 0 if there is none.',
  ),
  skippedTicks: metricDescriptor('pulsework.schedule.ticks.skipped', '{tick}', 'Schedule ticks that started nothing.'),
  attempts: metricDescriptor('pulsework.step.attempts', '{attempt}', 'Finished step attempts, by outcome.'),
  duration: metricDescriptor('pulsework.workflow.duration', 's', 'Duration of a workflow from start to end.'),
  stepDuration: metricDescriptor('pulsework.step.duration', 's', 'Duration of a step attempt.'),
  lateness: metricDescriptor('pulsework.workflow.timer.lateness', 's', 'How late a workflow sleep or timeout fired.'),
} as const;

/** Steps are calls to other services. */
const STEP_DURATION_BUCKETS: readonly number[] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];
/** A minute, an hour, a day, a month, a year, and what is between. */
const WORKFLOW_DURATION_BUCKETS: readonly number[] = [
  0.1, 1, 10, 60, 600, 3_600, 21_600, 86_400, 604_800, 2_592_000, 31_536_000,
];
/** Distinguishes on-time timers, scan delays and worker downtime. */
const TIMER_LATENESS_BUCKETS: readonly number[] = [0.005, 0.01, 0.05, 0.1, 0.5, 1, 2.5, 5, 10, 30, 60, 600, 3_600];

export type WorkflowInstruments = ReturnType<typeof createWorkflowInstruments>;

export function createWorkflowInstruments(meter: Meter) {
  const { started, ended, active, open, attempts, duration, stepDuration, lateness } = WORKFLOW_METRICS;
  const { waiting, oldestWait, skippedTicks } = WORKFLOW_METRICS;
  const histogram = ({ name, ...rest }: MetricDescriptor, boundaries: readonly number[]) => {
    const options: MetricOptions = { ...rest, advice: { explicitBucketBoundaries: [...boundaries] } };
    return meter.createHistogram(name, options);
  };
  return {
    started: meter.createCounter(started.name, started),
    ended: meter.createCounter(ended.name, ended),
    active: meter.createUpDownCounter(active.name, active),
    open: meter.createGauge(open.name, open),
    waiting: meter.createGauge(waiting.name, waiting),
    oldestWait: meter.createGauge(oldestWait.name, oldestWait),
    skippedTicks: meter.createCounter(skippedTicks.name, skippedTicks),
    attempts: meter.createCounter(attempts.name, attempts),
    duration: histogram(duration, WORKFLOW_DURATION_BUCKETS),
    stepDuration: histogram(stepDuration, STEP_DURATION_BUCKETS),
    lateness: histogram(lateness, TIMER_LATENESS_BUCKETS),
  };
}

function metricDescriptor(name: string, unit: string, description: string): MetricDescriptor {
  return { name, unit, description };
}
