// Tells since when a workflow has had work to do. The wake time cannot, because acquiring the lease overwrites it.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { InboxItem } from '../../storage/events/inbox-item.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';

const INPUT_KINDS: readonly InboxItem['kind'][] = ['signal', 'update', 'child-ended', 'step-done', 'step-offer'];

/** Needs no replay, so it also counts a signal that the code does not await yet. */
export function dueSinceMs(
  { record, inbox }: Pick<LeasedWorkflow, 'record' | 'inbox'>,
  journal: readonly JournalEntry[],
  leaseMs: number,
): number {
  const last = journal.at(-1);
  if (last === undefined) return record.runStartedMs;
  // A step is not overdue while its worker may still hold the lease.
  if (last.kind === 'attempt' && last.sent !== true) return last.atMs + leaseMs;
  if (record.waits.length === 0) return last.atMs;
  let dueMs = Infinity;
  for (const { untilMs = Infinity } of record.waits) dueMs = Math.min(dueMs, untilMs);
  for (const item of inbox.items) if (INPUT_KINDS.includes(item.kind)) dueMs = Math.min(dueMs, inbox.confirmedMs(item));
  return Math.max(last.atMs, dueMs);
}
