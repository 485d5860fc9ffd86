// Decides whether a bulk action has anything to do for a workflow.
import { hasEnded, isCommandEntry } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { hasHandledFailureOf } from '../../workflow/replay/repeated-work.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** Describes the first step that waits for its next attempt, if any. */
export async function describeWaitingRetry(
  operations: WorkflowOperations,
  { name, id, waits }: WorkflowRecord,
): Promise<string | undefined> {
  const dueTimes = waits.flatMap(({ command, untilMs }) =>
    command === 'step' || command === 'compensate' ? (untilMs ?? []) : [],
  );
  if (dueTimes.length === 0) return undefined;
  const { journal } = await operations.clientFor(name).history(name, id);
  const failure = journal
    .filter((entry) => entry.kind === 'attempt-failed')
    .findLast(({ nextMs }) => dueTimes.includes(nextMs));
  return (
    failure &&
    `attempt ${failure.attempt + 1} of "${journal.filter(isCommandEntry)[failure.at]?.name}" is due at ${new Date(failure.nextMs).toISOString()}: ${failure.error.message}`
  );
}

/** The parent has gone on without the child, so running the child now would contradict it. */
export async function isHandledByParent(
  operations: WorkflowOperations,
  child: Pick<WorkflowRecord, 'name' | 'id' | 'status' | 'parent'>,
): Promise<boolean> {
  const { parent } = child;
  if (parent === undefined || !hasEnded(child.status) || !operations.workflowNames.includes(parent.name)) return false;
  const handle = operations.clientFor(parent.name).handle(parent.name, parent.id);
  return (await handle.describe()) !== undefined && hasHandledFailureOf(await handle.history(), child);
}
