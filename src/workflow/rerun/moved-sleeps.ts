// A sleep that a retry or fork starts again keeps the time to which a wake has moved it.
import { entriesOfKind } from '../../core/formats/decoded-entry.js';
import {
  isCommandEntry,
  type EarlierCommand,
  type JournalEntry,
  type KeptTurn,
} from '../../core/formats/workflow-journal.js';
import type { RunTurns } from './run-turns.js';

export function withMovedSleeps(
  turns: readonly KeptTurn[],
  journal: readonly JournalEntry[],
  { inherited, placeOf }: RunTurns,
): readonly KeptTurn[] {
  const earlierCommands = inherited.flatMap(({ commands }) => commands);
  const movedToMsByPlace = new Map(earlierCommands.map(({ place, movedToMs }) => [place, movedToMs]));
  const commands = journal.filter(isCommandEntry);
  for (const { at, dueMs, wake } of entriesOfKind(journal, 'moved-deadline')) {
    const sleep = commands[at];
    if (wake !== undefined && sleep !== undefined) movedToMsByPlace.set(placeOf(sleep), dueMs);
  }
  const withMove = (command: EarlierCommand): EarlierCommand => {
    const movedToMs = movedToMsByPlace.get(command.place);
    return movedToMs === undefined ? command : { ...command, movedToMs };
  };
  return turns.map((turn) => ({ ...turn, commands: turn.commands.map(withMove) }));
}
