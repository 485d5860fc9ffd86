// Finds the sleep in which a run was stopped. A journal does not show which earlier waits had lost a race, so the new run
// checks that none of them is open (`replay/kept-turns.ts`).
import { readRunOrigin, type CommandEntry, type OpenSleep } from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import { readCommandHistories } from './earlier-effects.js';

export function findOpenSleep(
  { journal }: Pick<WorkflowSnapshot, 'journal'>,
  placeOf: (command: CommandEntry) => number,
): OpenSleep | undefined {
  const cancelled = journal.findIndex(({ kind }) => kind === 'cancelled');
  const histories = readCommandHistories(cancelled < 0 ? journal : journal.slice(0, cancelled));
  const inherited = readRunOrigin(journal)?.sleep;
  // A retry that was stopped again before it had reached the sleep.
  if (inherited && histories.every(({ command: { place } }) => place !== undefined && place !== inherited.place)) {
    return inherited;
  }
  const last = histories.findLast(({ lastEntry: { kind } }) => kind !== 'completed' && kind !== 'failed')?.command;
  if (last?.command !== 'sleep' || last.dueMs === undefined) return undefined;
  const startMs = last.dueMs === inherited?.dueMs ? inherited.startMs : last.atMs;
  return { place: placeOf(last), startMs, dueMs: last.dueMs };
}
