// The ways in which an activation stops. Admission and the run loop choose one, and `leave` writes it.
import type { WorkflowWait } from '../../../core/formats/workflow-journal.js';
import type { WorkflowChange } from '../../../ports/workflow/workflow-store.js';
import type { Execution } from '../../execution/execution.js';
import type { WorkflowEndWrite } from './workflow-end.js';

/** Nothing is left to write. `wakeMs` is undefined if only an event can wake the workflow on this worker. */
export interface Released {
  readonly kind: 'released';
  readonly wakeMs: number | undefined;
}

export interface EndExit {
  readonly kind: 'end';
  readonly end: WorkflowEndWrite;
  /** Absent if the journal was not replayed. */
  readonly execution?: Execution | undefined;
  /** How often new events have rejected the write. @default 0 */
  readonly rejectedWriteCount?: number | undefined;
}

export type Exit =
  | Released
  | EndExit
  /** Releases a workflow that cannot run on this worker for now. */
  | { readonly kind: 'park'; readonly change: WorkflowChange; readonly wakeMs: number | undefined }
  /** Releases a workflow until it is resumed. No step is running. */
  | { readonly kind: 'pause'; readonly waits: readonly WorkflowWait[] }
  | { readonly kind: 'continue-as-new'; readonly change: WorkflowChange; readonly execution: Execution }
  /** A terminate event is in the inbox. It preempts all other work, including any exit that is not written yet. */
  | { readonly kind: 'terminate' };
