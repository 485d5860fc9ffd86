// A rollback can wait at a step of a child that has ended. A retry of the child alone would change the answer to that
// question while an operator looks for it.
import { ignoreOutOfReach } from '../../core/records/damaged-data.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { describeKey, wrongStateError } from '../define/workflow-errors.js';
import { stuckStepsOf } from '../records/stuck-commands.js';
import type { ClientHost } from './client-host.js';
import type { ReadMemo } from './read-memo.js';

/** @throws WorkflowError ILLEGAL_STATE if the rollback of an ancestor asks whether this run has had an effect */
export async function requireNoWaitingAncestor(
  host: ClientHost,
  record: WorkflowRecord,
  memo: ReadMemo,
): Promise<void> {
  const ancestor = await findWaitingAncestor(host, record, memo);
  if (ancestor === undefined) return;
  throw wrongStateError(
    { name: record.name, id: record.id },
    `has a step that may have had its effect, and the rollback of ${describeKey(ancestor)} waits for it; retry that workflow instead, or answer its question first`,
  );
}

async function findWaitingAncestor(
  host: ClientHost,
  child: WorkflowRecord,
  memo: ReadMemo,
): Promise<WorkflowKey | undefined> {
  if (child.parent === undefined || !hasEnded(child.status)) return undefined;
  const { name, id } = child.parent;
  // The parent may belong to another service.
  const parent = await host.records.quiet.runs.read({ name, id }).catch(ignoreOutOfReach);
  if (parent === undefined || parent.record.seed !== child.parentSeed) return undefined;
  const isWaiting = stuckStepsOf(parent).some(
    (step) => step.kind === 'unknown-effect' && step.child?.name === child.name && step.child.id === child.id,
  );
  if (isWaiting) return { name, id };
  const { record } = parent;
  return memo.once('waiting ancestor', record, () => findWaitingAncestor(host, record, memo));
}
