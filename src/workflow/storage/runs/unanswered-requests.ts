// Finds the remote steps and compensations whose handler may still run a request.
import { isCommandEntry, type CommandEntry, type JournalEntry } from '../../../core/formats/workflow-journal.js';

/** Returns the unfinished commands with a request that awaits its reply or has timed out. */
export function commandsWithUnansweredRequest(journal: readonly JournalEntry[]): readonly CommandEntry[] {
  const awaited = new Set<number>();
  const timedOut = new Set<number>();
  for (const entry of journal) {
    if (entry.kind === 'attempt' && entry.sent === true) {
      awaited.add(entry.at);
    } else if (entry.kind === 'completed' || entry.kind === 'failed') {
      awaited.delete(entry.at);
      timedOut.delete(entry.at);
    } else if (entry.kind === 'attempt-failed' || entry.kind === 'stuck') {
      if (awaited.has(entry.at) && entry.error.code === 'WORKFLOW_STEP_TIMED_OUT') timedOut.add(entry.at);
      awaited.delete(entry.at);
    }
  }
  return journal.filter(isCommandEntry).filter(({ at }) => awaited.has(at) || timedOut.has(at));
}
