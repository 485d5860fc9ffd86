// Searches the unfinished children of a run, and their descendants. A child does not report that it has halted.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import type { HistoryLimits } from '../../storage/runs/history-limits.js';
import { childrenLeftBy, isChildOf } from '../../storage/events/left-children.js';
import type { ChildCommand } from '../../execution/commands/child.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';

/** Bounds the delay of a large fan-out's timeout. */
const MAX_READS = 100;

export async function findDescendant(
  leased: LeasedWorkflow,
  children: readonly ChildCommand[],
  limits: HistoryLimits,
  matches: (descendant: WorkflowSnapshot) => boolean,
): Promise<WorkflowSnapshot | undefined> {
  const queue: { readonly key: WorkflowKey; readonly parent: WorkflowKey }[] = children.map(
    ({ child: { name, id }, recorded }) => ({ key: { name, id: recorded?.child ?? id }, parent: leased.record }),
  );
  for (const [index, { key, parent }] of queue.entries()) {
    if (index === MAX_READS) break;
    const child = await leased.lease.records.runs.readOutline(key, { maxJournalBytes: limits.maxLoadedBytes });
    if (child === undefined || hasEnded(child.record.status) || !isChildOf(child.record, parent)) continue;
    if (matches(child)) return child;
    for (const each of childrenLeftBy(child).children) queue.push({ key: each.key, parent: key });
  }
  return undefined;
}
