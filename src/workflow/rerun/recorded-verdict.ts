// Stores at the end of a run what its code has shown about its branches. Earlier releases ignore the field, so it needs
// no journal format.
import type { JournalEntry } from '../../core/records/workflow-journal.js';

export interface BranchVerdict {
  /** The branches share no queue of items. */
  readonly areIndependent?: true;
  /** The keys of kept turns in which a branch cannot go on, because it also waits for the failed operation. */
  readonly stalledTurns?: readonly number[];
}

export function recordVerdict(entries: readonly JournalEntry[], branches: BranchVerdict): readonly JournalEntry[] {
  return entries.map((entry) => (entry.kind === 'ended' ? { ...entry, branches } : entry));
}

export function readVerdict(journal: readonly JournalEntry[]): BranchVerdict {
  const end = journal.findLast(({ kind }) => kind === 'ended');
  return end !== undefined && 'branches' in end ? (end.branches as BranchVerdict) : {};
}
