// A rollback can wait at a step of a child that has ended. A retry of the child alone would change the answer to that
// question while an operator looks for it.
import { ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { hasEnded, isCommandEntry } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { describeKey, wrongStateError } from '../../define/workflow-errors.js';
import { stuckStepsOf } from '../../storage/runs/stuck-commands.js';
import type { ClientHost } from '../client-host.js';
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
    `has a step that may have had its effect, and the compensation of ${describeKey(ancestor)} waits for it; retry that workflow instead, or answer its question first`,
  );
}

/** @throws WorkflowError ILLEGAL_STATE if a parent could undo this cancelled run after it has gone forward */
export async function requireNoAwaitingParent(host: ClientHost, child: WorkflowRecord): Promise<void> {
  if (child.parent === undefined) return;
  const { name, id, at, isSaga = false } = child.parent;
  const parent = await host.records.quiet.runs.read({ name, id }).catch(ignoreOutOfReach);
  // A parent that cannot be read may belong to another service.
  const isAwaited = parent === undefined ? isSaga : awaitsChild(parent, child, at);
  if (!isAwaited) return;
  throw wrongStateError(
    { name: child.name, id: child.id },
    `was cancelled, and the compensation of its parent ${describeKey({ name, id })} could still undo it; to keep the order, terminate the parent with its children, and retry the parent`,
  );
}

function awaitsChild({ record, journal }: WorkflowSnapshot, child: WorkflowRecord, at: number): boolean {
  const isCurrent = record.seed === child.parentSeed && !hasEnded(record.status);
  return isCurrent && journal.filter(isCommandEntry)[at]?.awaits === undefined;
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
