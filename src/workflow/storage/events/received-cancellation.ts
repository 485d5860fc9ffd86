// Tells a cancellation that somebody has requested from a timeout, which a journal records in the same way.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';

/** A timeout does not count, because nobody chose it. */
export function hasReceivedCancellation(journal: readonly JournalEntry[]): boolean {
  return journal.some((entry) => entry.kind === 'cancelled' && entry.timeoutMs === undefined);
}
