// The checks and choices behind an operator's workflow commands.
import { hasEnded, type WorkflowStatus } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { revivedValue } from '../../workflow/define/plain-value.js';
import { notFound, wrongState } from '../../workflow/define/workflow-errors.js';
import type { HandleOf } from '../../workflow/workflow-handle.js';

export type Handle = HandleOf<string>;

/** @throws WorkflowError WORKFLOW_NOT_FOUND */
export async function recordOf(handle: Handle): Promise<WorkflowRecord> {
  const record = await handle.describe();
  if (record === undefined) throw notFound({ name: handle.name, id: handle.id });
  return record;
}

/** The client buffers or ignores an event for any other workflow, which would hide a mistyped id. */
export async function unfinished(handle: Handle): Promise<Handle> {
  const { name, id, status } = await recordOf(handle);
  if (hasEnded(status)) throw wrongState({ name, id }, `has already ended (${status})`);
  return handle;
}

/** Whether `retryOrResume` accepts the status. */
export function canRetry(status: WorkflowStatus): boolean {
  return status === 'stuck' || (hasEnded(status) && status !== 'completed');
}

export async function retryOrResume(handle: Handle, from?: string | number): Promise<'resumed' | 'retried'> {
  const resumes = (await recordOf(handle)).status === 'stuck' && from === undefined;
  await (resumes ? handle.resume() : handle.retry({ from }));
  return resumes ? 'resumed' : 'retried';
}

/** Accepts the stored form, so that a Date or bigint can be given too. @throws SyntaxError */
export function parseValue(json: string): unknown {
  return revivedValue(JSON.parse(json));
}
