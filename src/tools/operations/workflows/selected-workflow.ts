// What the selection for a bulk action says about one workflow.
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { AcceptedRisks } from './bulk-actions.js';
import type { ResumeObstacle } from './bulk-eligibility.js';
import type { StepAtRisk } from './steps-at-risk.js';
import type { UnaskedWork } from './unasked-work.js';

export interface SelectedWorkflow extends Pick<WorkflowRecord, 'name' | 'id' | 'status' | 'createdMs'>, AcceptedRisks {
  /** Set for a retry, which must not apply to a later run. */
  readonly run?: number | undefined;
  /** The redacted start of its error. */
  readonly detail: string | undefined;
  /** The finished or cancelled work that a retry may do again. */
  readonly repeats?: string | undefined;
  /** The unfinished work that may have had its effect, and gets a new idempotency key. */
  readonly newKeys?: string | undefined;
  /** The compensated steps and children that a retry runs again. Absent if there are none. */
  readonly compensated?: readonly string[] | undefined;
  /** The steps whose effect a cancellation may leave behind. Absent if there are none. */
  readonly stepsAtRisk?: readonly StepAtRisk[] | undefined;
}

export interface LeftOutWorkflow extends WorkflowKey {
  /** A retry leaves out a `child`. A workflow is `requested` if it has yet to read the same request. */
  readonly reason: ResumeObstacle | UnaskedWork | 'child' | 'requested';
}
