// Workflow metrics. They are recorded directly, because the cost is negligible next to the store write.
import type { Attributes, Meter } from '@opentelemetry/api';
import { WAIT_REASONS } from '../ports/workflow/workflow-counts.js';
import type { WorkflowCount, WorkflowProgress } from '../ports/workflow/workflow-progress.js';
import type { SkippedTicks } from '../ports/workflow/workflow-telemetry.js';
import { CardinalityLimiter } from './metric-series.js';
import { CARDINALITY_OVERFLOW_VALUE } from './semconv.js';
import { createWorkflowInstruments, type WorkflowInstruments } from './workflow-instruments.js';
import * as names from './workflow-semconv.js';

/** Statuses of unfinished workflows. A status with no workflows reports 0. */
const UNFINISHED_STATUSES = ['running', 'stuck', 'blocked'] as const;

export class WorkflowMetrics {
  readonly #instruments: WorkflowInstruments;
  /** Bounded, because workflows can generate step names. */
  readonly #stepNameLimiter: CardinalityLimiter;
  /** Bounded, because an application can create a schedule for each customer. */
  readonly #scheduleLimiter: CardinalityLimiter;
  /** Every workflow name counted so far. */
  readonly #reportedWorkflowNames = new Set<string>();
  /** Those for which the store has reported waits. A custom store may never do so, and 0 would then be wrong. */
  readonly #namesWithWaits = new Set<string>();

  constructor(meter: Meter, { maxHandlers }: { readonly maxHandlers: number }) {
    this.#instruments = createWorkflowInstruments(meter);
    this.#stepNameLimiter = new CardinalityLimiter(maxHandlers, CARDINALITY_OVERFLOW_VALUE);
    this.#scheduleLimiter = new CardinalityLimiter(maxHandlers, CARDINALITY_OVERFLOW_VALUE);
  }

  /** Returns the function to call when the activation ends. */
  trackActiveWorkflow(workflow: string): () => void {
    const attributes = { [names.WORKFLOW_NAME]: workflow };
    this.#instruments.active.add(1, attributes);
    return () => this.#instruments.active.add(-1, attributes);
  }

  recordProgress(progress: WorkflowProgress): void {
    const workflow = { [names.WORKFLOW_NAME]: progress.workflow };
    if (progress.kind === 'started') this.#instruments.started.add(1, workflow);
    if (progress.kind === 'ended') {
      const ended = { ...workflow, [names.WORKFLOW_STATUS]: progress.status };
      this.#instruments.ended.add(1, ended);
      this.#instruments.duration.record(progress.durationMs / 1_000, ended);
    }
    if (progress.kind === 'completed' && progress.lateMs !== undefined) {
      this.#instruments.lateness.record(progress.lateMs / 1_000, workflow);
    }
    if (progress.kind === 'attempt-failed') this.#recordStepAttempt(progress, progress.isDeferred ? 'defer' : 'retry');
    if (progress.kind === 'completed' || progress.kind === 'failed' || progress.kind === 'stuck') {
      this.#recordStepAttempt(progress, progress.kind);
    }
  }

  recordUnfinishedCounts(counts: readonly WorkflowCount[]): void {
    for (const { name } of counts) this.#reportedWorkflowNames.add(name);
    for (const name of this.#reportedWorkflowNames) {
      for (const status of UNFINISHED_STATUSES) {
        const found = counts.find((each) => each.name === name && each.status === status);
        const attributes = { [names.WORKFLOW_NAME]: name, [names.WORKFLOW_STATUS]: status };
        this.#instruments.open.record(found?.count ?? 0, attributes);
        if (status === 'running') this.#recordWaits(name, found?.waiting);
      }
    }
  }

  recordSkippedTicks({ workflow, schedule, reason, count }: SkippedTicks): void {
    this.#instruments.skippedTicks.add(count, {
      [names.WORKFLOW_NAME]: workflow,
      [names.SCHEDULE_ID]: this.#scheduleLimiter.valueOrOverflow(schedule),
      [names.SKIP_REASON]: reason,
    });
  }

  #recordWaits(name: string, waiting: WorkflowCount['waiting']): void {
    if (waiting !== undefined) this.#namesWithWaits.add(name);
    if (!this.#namesWithWaits.has(name)) return;
    for (const reason of WAIT_REASONS) {
      const attributes = { [names.WORKFLOW_NAME]: name, [names.WAIT_REASON]: reason };
      this.#instruments.waiting.record(waiting?.[reason].count ?? 0, attributes);
      this.#instruments.oldestWait.record((waiting?.[reason].oldestMs ?? 0) / 1_000, attributes);
    }
  }

  /** Ignores events that are not step attempts, such as the end of a sleep. */
  #recordStepAttempt(
    progress: Extract<WorkflowProgress, { kind: 'attempt-failed' | 'completed' | 'failed' | 'stuck' }>,
    outcome: string,
  ): void {
    if (progress.attempt === undefined) return;
    const { workflow, command, name, durationMs } = progress;
    const own = command === 'compensate' ? `compensate ${name}` : name;
    const step =
      this.#stepNameLimiter.valueOrOverflow(`${workflow} ${own}`) === CARDINALITY_OVERFLOW_VALUE
        ? CARDINALITY_OVERFLOW_VALUE
        : own;
    const attributes: Attributes = {
      [names.WORKFLOW_NAME]: workflow,
      [names.STEP_NAME]: step,
      [names.STEP_OUTCOME]: outcome,
    };
    this.#instruments.attempts.add(1, attributes);
    this.#instruments.stepDuration.record(durationMs / 1_000, attributes);
  }
}
