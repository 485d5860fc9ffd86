// A remote step may succeed when no run can compensate it any more. The intake reports that for an ended workflow, and
// the worker for a running one.
import type { StepDonePayload } from '../../core/formats/step-address.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { isAnswerFor } from './run-identity.js';

export const LATE_REPLY_WARNING =
  'workflow ignores a late result: a remote step succeeded after it had failed or was cancelled, and is not compensated';

/** The history of that run is gone, so nothing tells a late result from the duplicate of a recorded one. */
export const REPLACED_RUN_REPLY_WARNING =
  'workflow ignores a late result: a remote step succeeded after its run was replaced, and may need to be undone';

/** False after `continueAsNew` or a retry, which go on with the work of the earlier run. */
export function isSuccessOfReplacedRun(reply: StepDonePayload, record: WorkflowRecord): boolean {
  const isFirstRun = record.run === (record.runOffset ?? 0) + 1;
  return reply.error === undefined && isFirstRun && !isAnswerFor(record, reply);
}
