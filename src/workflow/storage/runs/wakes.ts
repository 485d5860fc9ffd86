// The stored form of a woken sleep, and the sleeps that a journal shows.
import { entriesOfKind } from '../../../core/formats/decoded-entry.js';
import { createMarker, isCommandEntry, type JournalEntry, type Wake } from '../../../core/formats/workflow-journal.js';

export interface RecordedSleep {
  readonly at: number;
  /** After its latest move. */
  readonly dueMs: number;
  /** False also for a sleep that has lost a race or was cancelled, because the journal does not record that. */
  readonly hasFinished: boolean;
  readonly wakes: readonly Wake[];
}

export function sleepsNamed(journal: readonly JournalEntry[], name: string): readonly RecordedSleep[] {
  const movesByCommand = Map.groupBy(entriesOfKind(journal, 'moved-deadline'), ({ at }) => at);
  const finished = new Set(entriesOfKind(journal, 'completed').map(({ at }) => at));
  const commands = journal.filter(isCommandEntry).filter((entry) => entry.command === 'sleep' && entry.name === name);
  return commands.map(({ at, atMs, dueMs = atMs }) => {
    const moves = movesByCommand.get(at) ?? [];
    return {
      at,
      dueMs: moves.at(-1)?.dueMs ?? dueMs,
      hasFinished: finished.has(at),
      wakes: moves.flatMap(({ wake }) => wake ?? []),
    };
  });
}

/**
 * The marker has the time of the entry before it. Workers take the time of the last entry for the run's latest progress,
 * so a later one would shorten the extension that a pause gives to the workflow's timeout.
 */
export function createWakeEntry(journal: readonly JournalEntry[], at: number, dueMs: number, wake: Wake): JournalEntry {
  const movedDeadline = { at, dueMs, hasBlockedChild: false, wake };
  return createMarker('wokenSleep', journal.at(-1)?.atMs ?? wake.atMs, { movedDeadline });
}

export function describeWake({ atMs, untilMs = atMs }: Wake): string {
  return untilMs <= atMs ? 'woken' : `moved to ${new Date(untilMs).toISOString()}`;
}
