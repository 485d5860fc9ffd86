// Marks the end of a run whose branches repeated a name after the failure, but share no queue of items.
// Earlier releases ignore the field, so it needs no journal format.
import type { JournalEntry } from '../../core/records/workflow-journal.js';

const MARK = 'hasIndependentBranches';

export function markAsIndependent(entries: readonly JournalEntry[]): readonly JournalEntry[] {
  return entries.map((entry) => (entry.kind === 'ended' ? { ...entry, [MARK]: true } : entry));
}

export function isMarkedAsIndependent(journal: readonly JournalEntry[]): boolean {
  return journal.some((entry) => entry.kind === 'ended' && MARK in entry);
}
