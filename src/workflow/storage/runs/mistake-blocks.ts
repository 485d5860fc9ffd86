// Recognises a run that a mistake in its code has blocked. Its timeout and those of its ancestors wait for the correction,
// because they would undo work that has succeeded. The mark is a field of the run's error, which other releases ignore.
import { subcodeOf } from '../../../core/base/error-subcodes.js';
import type { JournalError } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';

export function isMistake(problem: Error | undefined): boolean {
  return subcodeOf(problem) === 'WORKFLOW_MISTAKE';
}

export function markMistake(error: JournalError): JournalError {
  return { ...error, fields: { ...error.fields, isMistake: true } };
}

export function isBlockedByMistake({ status, error }: Pick<WorkflowRecord, 'status' | 'error'>): boolean {
  return status === 'blocked' && error?.fields?.['isMistake'] === true;
}
