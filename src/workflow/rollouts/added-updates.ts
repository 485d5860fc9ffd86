// A release may add an update without a new workflow version. An older worker then leaves the update, and a run that
// has received it, to the newer workers. Nothing says that such a worker exists, so both waits are limited.
import { seconds } from '../../core/base/options.js';
import { noteOf } from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { InboxItem } from '../storage/events/inbox-item.js';
import { mayAwaitRollout } from './rollout-wait.js';

/** If no worker has taken the run by then, the update was removed instead of added, and the run blocks. */
const MAX_HANDOVER_MS = seconds(30);

export function isUpdateForNewerRelease(
  item: InboxItem,
  { options: { version, updates = {} } }: DeclaredWorkflow,
  confirmedMs: number,
  nowMs: number,
): boolean {
  return (
    item.kind === 'update' &&
    item.declaredIn === version &&
    !Object.hasOwn(updates, item.name) &&
    mayAwaitRollout(confirmedMs, nowMs)
  );
}

/** @returns what the worker lacks to replay the history, such as `update "clear"` */
export function findMissingUpdate(
  { options: { updates = {} } }: DeclaredWorkflow,
  { record, journal }: Pick<WorkflowSnapshot, 'record' | 'journal'>,
  nowMs: number,
): string | undefined {
  const { sinceMs = nowMs } = record.waits.at(-1)?.handover ?? {};
  if (record.status === 'blocked' || nowMs >= sinceMs + MAX_HANDOVER_MS) return undefined;
  for (const entry of journal) {
    const note = noteOf(entry);
    if (note?.kind === 'update' && !Object.hasOwn(updates, note.name)) return `update ${JSON.stringify(note.name)}`;
  }
  return undefined;
}
