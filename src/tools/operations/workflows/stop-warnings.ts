// Finds the harm of a forced cancellation and of a termination. An unreadable history gets no warning, because it must
// not keep an operator from stopping the workflow.
import { redactText } from '../../../core/outcome/redaction.js';
import { ignoreDamagedOrUnreadable, ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { hasEnded, hasIrreversibleWork } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { cancellationTooLateError } from '../../../workflow/define/workflow-errors.js';
import { commandsWithUnansweredRequest } from '../../../workflow/storage/runs/unanswered-requests.js';
import { describeWait } from '../../../workflow/execution/command.js';
import { mapInGroups } from '../../../workflow/client/bulk-groups.js';
import { describeIfRegistered } from './related-runs.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** A forced cancellation rejects the waits of the code that has caught the first one. */
export async function findAlreadyCancelled(
  operations: WorkflowOperations,
  workflows: readonly Pick<WorkflowRecord, 'name' | 'id' | 'status'>[],
): Promise<WorkflowKey[]> {
  // The history of a blocked workflow may be too large to load.
  const active = workflows.filter(({ status }) => !hasEnded(status) && status !== 'blocked');
  const keepIfCancelled = async ({ name, id }: WorkflowKey): Promise<WorkflowKey[]> =>
    (await operations.hasCancellation({ name, id }).catch(ignoreDamagedOrUnreadable)) ? [{ name, id }] : [];
  const cancelled: WorkflowKey[] = [];
  for await (const group of mapInGroups(operations, active, keepIfCancelled)) cancelled.push(...group.flat());
  return cancelled;
}

/** Lets a dry run or a question refuse what the cancellation would. @throws WorkflowError WORKFLOW_IRREVERSIBLE */
export async function requireReversible(
  operations: WorkflowOperations,
  { name, id, status }: WorkflowRecord,
): Promise<void> {
  if (hasEnded(status) || status === 'blocked') return;
  const history = await operations.clientFor(name).history(name, id).catch(ignoreOutOfReach);
  if (hasIrreversibleWork(history?.journal ?? [])) throw cancellationTooLateError({ name, id });
}

/** Describes the remote steps and compensations whose request a termination cannot take back. */
export async function findUnansweredRemoteSteps(operations: WorkflowOperations, key: WorkflowKey): Promise<string[]> {
  const record = await describeIfRegistered(operations, key).catch(ignoreOutOfReach);
  if (record === undefined || hasEnded(record.status) || record.status === 'blocked') return [];
  const history = await operations.clientFor(key.name).history(key.name, key.id).catch(ignoreOutOfReach);
  const steps = commandsWithUnansweredRequest(history?.journal ?? []).map(({ command, name }) =>
    redactText(describeWait({ command, name }), operations.redactRuleFor(key.name)),
  );
  return [...new Set(steps)];
}
