// Workflow progress events. Each is emitted after it is stored, so a crash cannot undo it. Inputs, payloads and results
// are omitted; read them from the history.
import type {
  CommandKind,
  JournalError,
  WorkflowEndStatus,
  WorkflowStatus,
  WorkflowWait,
} from '../../core/formats/workflow-journal.js';

/** Identifies a workflow command by its number in the run, its kind and its name. */
export interface ProgressCommand {
  readonly at: number;
  readonly command: CommandKind;
  readonly name: string;
}

export type WorkflowProgress = {
  /** The workflow's name. */
  readonly workflow: string;
  readonly id: string;
  /** Starts at 1 and increases with each `continueAsNew` and each retry. */
  readonly run: number;
  /** Epoch milliseconds. */
  readonly atMs: number;
} & (
  | { readonly kind: 'started'; readonly version: number }
  /** A worker acquired the workflow, and replays and continues it. */
  | { readonly kind: 'activated' }
  /** A command or compensation was issued. `untilMs` is when its sleep ends or its signal wait times out. */
  | (ProgressCommand & { readonly kind: 'asked'; readonly untilMs?: number | undefined })
  /** A step or compensation attempt started. `sent` marks a remote step that awaits a handler's reply. */
  | (ProgressCommand & {
      readonly kind: 'attempt-started';
      readonly attempt: number;
      readonly sent?: true | undefined;
    })
  /** An attempt failed and is retried at `nextMs`. If `spent`, it counts towards `maxDeliveries`. */
  | (ProgressCommand & {
      readonly kind: 'attempt-failed';
      readonly attempt: number;
      /** Milliseconds since the attempt began. */
      readonly durationMs: number;
      readonly spent: boolean;
      /** The step returned `defer`, which is not a failure. `error` holds its reason. */
      readonly isDeferred?: true | undefined;
      readonly nextMs: number;
      readonly error: JournalError;
    })
  /** A command completed. */
  | (ProgressCommand & {
      readonly kind: 'completed';
      /** For a step, the successful attempt. */
      readonly attempt?: number | undefined;
      /** Milliseconds since the step attempt started, or since any other command was issued. */
      readonly durationMs: number;
      /** How late the sleep or timeout fired, in milliseconds. */
      readonly lateMs?: number | undefined;
      /** The signal wait timed out. */
      readonly timedOut?: true | undefined;
    })
  /** A command failed permanently. `stuck` means that a compensation or a held step needs manual intervention. */
  | (ProgressCommand & {
      readonly kind: 'failed' | 'stuck';
      readonly attempt?: number | undefined;
      readonly durationMs: number;
      readonly error: JournalError;
    })
  /** A cancellation reached the method. */
  | { readonly kind: 'cancelled' }
  /** An operator resumed the stuck workflow. */
  | { readonly kind: 'resumed' }
  /** The worker released the workflow until the next event or `wakeMs`. */
  | { readonly kind: 'waiting'; readonly waits: readonly WorkflowWait[]; readonly wakeMs?: number | undefined }
  /** The workflow code does not match the journal. */
  | { readonly kind: 'blocked'; readonly error: JournalError }
  /** Its next run begins, with an empty journal. */
  | { readonly kind: 'continued' }
  | {
      readonly kind: 'ended';
      readonly status: WorkflowEndStatus;
      /** Milliseconds since its first run began. */
      readonly durationMs: number;
      readonly error?: JournalError | undefined;
    }
);

/** The number of unfinished workflows with one name and status. */
export interface WorkflowCount {
  readonly name: string;
  readonly status: WorkflowStatus;
  readonly count: number;
  /**
   * The running workflows that wait for a `worker`, because they are past their wake time, or else for a `limit`.
   * `oldestMs` is the longest wait in milliseconds, or 0. Set for the status `running` if `count` was given `nowMs`.
   */
  readonly waiting?:
    | Readonly<Record<'worker' | 'limit', { readonly count: number; readonly oldestMs: number }>>
    | undefined;
}
