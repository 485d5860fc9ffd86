// What an operator should check before a replay replaces a run.
import { isCommandEntry } from '../../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../ports/workflow-store.js';

/** Each text follows a number of runs. */
export function describeRisks({ record, journal }: WorkflowSnapshot, inputChanges: readonly string[] = []): string[] {
  const { name, id, status } = record;
  const hasNamedChild = journal.some(
    (entry) => isCommandEntry(entry) && entry.child?.startsWith(`${name}/${id}/`) === false,
  );
  return [
    (status === 'cancelled' || status === 'terminated') && `that had been ${status}`,
    hasNamedChild &&
      'with a child that has its own id. A new run cannot start that child unless you delete it first, or it has "idReuse"',
    ...inputChanges.map((change) => `with a different ${change}`),
  ].filter((risk) => risk !== false);
}
