// Telemetry hooks for workflows. Progress events are points in time; activations and steps are intervals, suitable for
// spans. The engine catches errors from observers.
import type { MessageProperties } from '../../core/message/properties.js';
import type { JournalError, WorkflowStatus } from '../../core/formats/workflow-journal.js';
import type { TraceScope } from '../trace-scope.js';
import type { WorkflowCount, WorkflowProgress } from './workflow-progress.js';

/** An event that a caller or another workflow writes directly to the store. @advanced */
export interface DirectEvent {
  readonly workflow: string;
  readonly id: string;
  /** For example `start` or `signal`. */
  readonly kind: string;
}

/** Ticks of a schedule that started no workflow. */
export interface SkippedTicks {
  readonly workflow: string;
  /** The schedule's id. */
  readonly schedule: string;
  /** `overlap`: the previous workflow had not ended. `missed`: no worker handled the ticks in time. */
  readonly reason: 'overlap' | 'missed';
  /** At most 100. */
  readonly count: number;
}

/** Each method is optional; as in `Telemetry`. @advanced */
export interface WorkflowHooks {
  /**
   * Extracts context, usually a trace context, from a message that starts a workflow or sends it an event. It is stored
   * and passed to later activations in any process, as `context` or in `causes`.
   * @param direct set if the event is stored without a message. `properties` are then empty, unless a workflow sent it.
   */
  contextOf?(properties: MessageProperties, direct?: DirectEvent): MessageProperties;
  /** Called when this process starts executing a workflow. Return undefined to ignore the activation. */
  startActivation?(start: ActivationStart): ActivationObserver | undefined;
  /** Called after this process has stored a progress event. */
  onWorkflow?(progress: WorkflowProgress): void;
  /** Called periodically with counts of unfinished workflows, and with an empty array when the runtime closes. */
  onWorkflowCounts?(counts: readonly WorkflowCount[]): void;
  /** Called when a schedule skips ticks because of its `overlap` or `catchUp` option. @internal */
  onTicksSkipped?(ticks: SkippedTicks): void;
}

/** An activation lasts from acquiring a workflow's lease to releasing it. @advanced */
export interface ActivationStart {
  /** The workflow name. */
  readonly workflow: string;
  readonly id: string;
  readonly run: number;
  readonly version: number;
  /** The result of `contextOf` at the start of the workflow, or empty. */
  readonly context: MessageProperties;
  /** The results of `contextOf` for the pending events that woke the workflow. */
  readonly causes: readonly MessageProperties[];
}

/** Observes one activation. `ended` is called exactly once, after all steps have ended. @advanced */
export interface ActivationObserver {
  /** @internal */
  readonly traceScope?: TraceScope | undefined;
  /** Returns the properties for an outgoing message, usually its own plus a trace context. */
  propertiesOf(properties: MessageProperties): MessageProperties;
  startStep(start: StepStart): StepObserver | undefined;
  /** Reports an event that has no step, such as a cancelled scope. `name` names the scope, signal or child. */
  event?(what: string, name: string | undefined): void;
  ended(end: ActivationEnd): void;
}

/** @advanced */
export interface ActivationEnd {
  /** The resulting status. `lost` means that another process took over or progress could not be stored. */
  readonly status: WorkflowStatus | 'continued' | 'lost';
  readonly error?: JournalError | undefined;
}

/** An attempt of a step or compensation. @advanced */
export interface StepStart {
  readonly command: 'step' | 'compensate';
  readonly name: string;
  readonly attempt: number;
}

/** @advanced */
export interface StepObserver {
  /** Calls `run` in the context of this attempt and returns its result. */
  within<T>(run: () => T): T;
  /** Called at most once a second while the attempt sends heartbeats. */
  heartbeat?(): void;
  ended(end: StepEnd): void;
}

/** @advanced */
export interface StepEnd {
  /**
   * - `retry`: the attempt failed or was deferred, and will be retried. A deferral has no `error`.
   * - `failed`: the step failed permanently, or a cancellation ended it.
   * - `stuck`: a compensation failed permanently, or the step holds the run.
   * - `cut`: the attempt was interrupted and has no result. It runs again after a shutdown, a lost lease, or a
   *   cancellation with `onCancel: 'rerun'`, but not after a termination.
   */
  readonly outcome: 'completed' | 'retry' | 'failed' | 'stuck' | 'cut';
  readonly error?: JournalError | undefined;
}
