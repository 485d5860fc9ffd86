// What an operator should check before a replay replaces a run.
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { isChosenChildId } from '../../../../workflow/events/workflow-ids.js';

/** Each text follows a number of runs. */
export function describeRisks(
  { record, journal }: WorkflowSnapshot,
  cancelledByReplay: ReadonlySet<string>,
  inputChanges: readonly string[] = [],
): string[] {
  const { name, id, status } = record;
  const hasNamedChild = journal.some((entry) => isCommandEntry(entry) && isChosenChildId(entry.child, name));
  return [
    (status === 'cancelled' || status === 'terminated') && !cancelledByReplay.has(id) && `that had been ${status}`,
    hasNamedChild &&
      'with a child that has its own id. A new run cannot start that child unless you delete it first, or it has "idReuse"',
    ...inputChanges.map((change) => `with a different ${change}`),
  ].filter((risk) => risk !== false);
}
