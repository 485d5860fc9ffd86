// A run blocks if its code does not catch the rejection of a message, a request or a child's input. That rejection is in
// the journal, which only grows. When the worker sends a corrected value, it therefore appends a marker that takes the
// rejection back.
import type { CommandEntry, JournalEntry } from './workflow-journal.js';

type FailedEntry = Extract<JournalEntry, { kind: 'failed' }>;

/** Returns the journal as if the corrected values had never been rejected. Its turns keep their numbers. */
export function withCorrections(journal: readonly JournalEntry[]): readonly JournalEntry[] {
  if (!journal.some((entry) => 'corrects' in entry)) return journal;
  const corrected = [...journal];
  const commandIndexByAt = new Map<number, number>();
  const rejectionIndexByAt = new Map<number, number>();
  for (const [index, entry] of journal.entries()) {
    if (entry.kind === 'failed' && entry.isValueRejected === true) rejectionIndexByAt.set(entry.at, index);
    if (entry.kind !== 'command') continue;
    if (entry.format === undefined) commandIndexByAt.set(entry.at, index);
    const commandIndex = commandIndexByAt.get(entry.corrects ?? -1);
    const rejectionIndex = rejectionIndexByAt.get(entry.corrects ?? -1);
    if (commandIndex === undefined || rejectionIndex === undefined) continue;
    const command = journal[commandIndex] as CommandEntry;
    if (entry.inputHash !== undefined) corrected[commandIndex] = { ...command, inputHash: entry.inputHash };
    corrected[rejectionIndex] = inPlaceOf(journal[rejectionIndex] as FailedEntry, command);
  }
  return corrected;
}

/** A message has been stored with the marker. A child or a remote step stays open for its result. */
function inPlaceOf({ at, atMs, error }: FailedEntry, { command }: CommandEntry): JournalEntry {
  if (command === 'publish') return { kind: 'completed', at, atMs };
  return { kind: 'attempt-failed', at, attempt: 0, atMs, spent: false, nextMs: atMs, error };
}
