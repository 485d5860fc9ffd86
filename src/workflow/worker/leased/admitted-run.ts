// What admission hands to the run loop.
import type { Execution } from '../../execution/execution.js';
import type { LeasedWorkflow } from './leased-workflow.js';

export interface AdmittedRun {
  readonly kind: 'admitted';
  /** Has the inbox and the pending write. */
  readonly leased: LeasedWorkflow;
  /** Has applied the whole journal, unless it has a `problem`. */
  readonly execution: Execution;
  /** False for a cached execution, whose commands are all recorded. */
  readonly wasReplayed: boolean;
}
