// A store replaces only an ended run, so a retry that goes forward from a stuck run terminates it first. Nobody may take
// that termination for the workflow's end, unless the retry has crashed between its two writes.
import { seconds } from '../../core/base/options.js';
import { hasEnded, type JournalError } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';

const MAX_TIME_BETWEEN_WRITES_MS = seconds(30);

export const ENDED_FOR_RETRY_ERROR: JournalError = {
  name: 'WorkflowError',
  code: 'WORKFLOW_TERMINATED',
  message: 'the workflow was terminated for a retry that has not begun; retry it again',
  fields: { isEndedForRetry: true },
};

/** Like `hasEnded`, but false while a retry is about to replace the run. */
export function hasFinalEnd({ status, error, endedMs = 0 }: WorkflowRecord, nowMs: number): boolean {
  const isAboutToRetry = error?.fields?.['isEndedForRetry'] === true && nowMs < endedMs + MAX_TIME_BETWEEN_WRITES_MS;
  return hasEnded(status) && !isAboutToRetry;
}
