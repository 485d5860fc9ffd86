// Dependencies shared by all activations.
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { WorkflowStatusReport } from '../../ports/plugin.js';
import type { WorkflowChanges, WorkflowKey, WorkflowVersion, WorkflowRecord } from '../../ports/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import type { PausedTypes } from '../pauses/pauses.js';
import type { TimerTimes } from '../records/barrier-event.js';
import type { HistoryLimits } from '../records/history-limits.js';
import type { WorkflowRecords } from '../records/workflow-records.js';
import type { SkippedRecords } from '../releases/handover.js';
import type { ReleasePresence } from '../releases/release-presence.js';
import type { StepCommand } from '../replay/commands/step.js';
import type { ExecutionDependencies } from '../replay/execution.js';
import type { ProgressFeed } from '../reporting/progress-feed.js';
import type { TroubleMonitor } from '../reporting/trouble-monitor.js';
import type { WorkflowTelemetry } from '../reporting/workflow-telemetry.js';
import type { StepEffectStores } from '../steps/step-effect-stores.js';
import type { AroundStep, StepStub } from '../steps/step-plugins.js';
import type { StepSlots } from '../steps/step-slots.js';
import type { ExecutionCache } from './execution-cache.js';
import type { OutboxRowBuilderOptions } from './outbox-row-builder.js';

export interface PublishOutage {
  readonly fromMs: number;
  readonly untilMs: number;
}

export interface ActivationDependencies extends ExecutionDependencies {
  readonly records: WorkflowRecords;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly random: () => number;
  /** Identifies this worker as the lease owner. */
  readonly owner: string;
  readonly names: readonly string[];
  /** The definitions that this worker can run. */
  readonly registered: readonly WorkflowVersion[];
  readonly changes: WorkflowChanges | undefined;
  readonly leaseMs: number;
  readonly heartbeatMs: number;
  readonly executions: ExecutionCache;
  readonly skippedRecords: SkippedRecords;
  readonly historyLimits: HistoryLimits;
  readonly stepSlots: StepSlots;
  readonly effectStores: StepEffectStores;
  readonly pausedTypes: PausedTypes;
  readonly trouble: TroubleMonitor;
  readonly feed: ProgressFeed;
  readonly telemetry: WorkflowTelemetry;
  readonly outgoing: OutboxRowBuilderOptions;
  /** The types in `names` that this process runs. */
  readonly ownNames: readonly string[];
  workflowFor(record: Pick<WorkflowRecord, 'name' | 'version'>): RunnableWorkflow | undefined;
  /** Returns the registered versions, newest first. */
  versions(name: string): readonly RunnableWorkflow[];
  /** Returns the highest registered version, which new runs use. */
  newest(name: string): RunnableWorkflow | undefined;
  /** Undefined unless this worker registers the workflow type. */
  presenceOf(name: string): ReleasePresence | undefined;
  newSeed(): string;
  /** Returns the test stub for a step, if any. */
  stubFor(workflow: WorkflowKey, command: StepCommand): StepStub | undefined;
  /** Undefined if no plugin wraps steps. */
  readonly aroundStep?: AroundStep | undefined;
  /** Undefined if no plugin has `onWorkflowStatus`. */
  readonly reportStatus?: ((report: WorkflowStatusReport) => void) | undefined;
  /** Called when a child workflow is started. */
  onChild(name: string): void;
  /** Sends a barrier once no trigger lag delays one of the timers that expired at these times. */
  requestBarrier(key: WorkflowKey, due: TimerTimes): void;
  /** The latest period in which this worker could not publish workflow messages to a topic. */
  lastPublishOutage(topic: string): PublishOutage | undefined;
  /** Queues a workflow or controller on this worker. */
  wake(key: WorkflowKey, terminates: boolean): void;
  onOutgoing(): void;
  onEnded(key: WorkflowKey): void;
}
