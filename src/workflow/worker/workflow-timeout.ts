// The timeout of a whole workflow. It is not a command, so a definition may add or change it while workflows are running.
import type { JournalEntry } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';

interface Run {
  readonly workflow: DeclaredWorkflow;
  readonly record: WorkflowRecord;
}

export function workflowDeadlineMs({ workflow, record }: Run): number | undefined {
  const { timeoutMs } = workflow.options;
  return timeoutMs === undefined ? undefined : (record.retriedMs ?? record.createdMs) + timeoutMs;
}

/** Returns the entry that cancels the workflow, if its deadline has passed. */
export function timeoutEntry(run: Run, atMs: number): Extract<JournalEntry, { kind: 'cancelled' }> | undefined {
  if ((workflowDeadlineMs(run) ?? Infinity) > atMs) return undefined;
  return { kind: 'cancelled', atMs, timeoutMs: run.workflow.options.timeoutMs };
}
