// Decides which compensated steps a retry or fork runs again. That is each step whose compensation has begun, unless a
// scope undid it before the failure. The new run then keeps both results, and `UndoneSteps` checks that the scope fails again.
import {
  isCommandEntry,
  type EarlierCommand,
  type JournalEntry,
  type KeptTurn,
} from '../../core/records/workflow-journal.js';
import { isRerun } from '../replay/kept-turns.js';
import { readCommandHistories, undoneBy } from './earlier-effects.js';
import { inferUndoneSteps } from './released-turns.js';
import type { RunTurns } from './run-turns.js';

type Origin = Pick<RunTurns, 'inherited' | 'placeOf'>;
type Places = ReadonlySet<number | undefined>;

/** Removes the results of the compensated steps that run again, and marks the others as undone. */
export function withoutCompensatedResults(
  turns: readonly KeptTurn[],
  journal: readonly JournalEntry[],
  origin: Origin,
): readonly KeptTurn[] {
  const trustsOrigin = !hasMissedCompensation(journal, origin);
  const requested: Places = new Set(journal.filter(isCommandEntry).map(origin.placeOf));
  // A compensation after a failure that runs again may have been its consequence, so its scope may now succeed.
  const beforeFailure = findResultsBeforeFailure(turns, journal, origin);
  const keptCompensations: Places = new Set(
    turns
      .filter(isFinishedCompensation)
      .filter(({ isAfterFailure, place }) => isAfterFailure !== true || beforeFailure.has(place))
      .map(({ place }) => place)
      .filter((place) => trustsOrigin || requested.has(place)),
  );
  const staysUndone = findCompensatedSteps(journal, origin, keptCompensations, trustsOrigin);
  // A child that was undone must not resume.
  const startOver = ({ child: _child, ...command }: EarlierCommand): EarlierCommand => command;
  return turns.map(({ result, isUndone: _isUndone, ...rest }) => {
    const turn = {
      ...rest,
      commands: rest.commands.map((each) => (staysUndone.has(each.place) ? startOver(each) : each)),
    };
    const isUndone = result?.kind === 'completed' ? staysUndone.get(turn.place ?? NaN) : undefined;
    const runsAgain = isUndone === false || (turn.command === 'compensate' && !keptCompensations.has(turn.place));
    return runsAgain ? { ...turn, keptMs: result?.keptMs } : { ...turn, result, ...(isUndone && { isUndone }) };
  });
}

/**
 * Returns the places of the results before the first one that the new run drops. A stopped operation does not count,
 * because its scope had already been cancelled or had failed.
 */
function findResultsBeforeFailure(
  turns: readonly KeptTurn[],
  journal: readonly JournalEntry[],
  { placeOf }: Origin,
): Places {
  const commands = journal.filter(isCommandEntry);
  const kept = new Set(turns.filter((turn) => !isRerun(turn) && turn.isTentative !== true).map(({ place }) => place));
  const places = new Set<number | undefined>();
  for (const entry of journal) {
    if (entry.kind !== 'completed' && entry.kind !== 'failed') continue;
    const command = commands[entry.at];
    const place = command && placeOf(command);
    if (!kept.has(place) && entry.isStopped !== true) break;
    places.add(place);
  }
  return places;
}

/** Returns the place of each step that this run or an earlier one has compensated, and whether it keeps its result. */
function findCompensatedSteps(
  journal: readonly JournalEntry[],
  { inherited, placeOf }: Origin,
  keptCompensations: Places,
  trustsOrigin: boolean,
): ReadonlyMap<number, boolean> {
  const commands = journal.filter(isCommandEntry);
  const staysUndone = new Map(inherited.filter(({ isUndone }) => isUndone).map(({ key }) => [key, trustsOrigin]));
  const add = (at: number | undefined, isKept: boolean): void => {
    const step = commands[at ?? -1];
    if (step !== undefined) staysUndone.set(placeOf(step), isKept);
  };
  for (const at of inferUndoneSteps(journal)) add(at, false);
  for (const { command, lastEntry } of readCommandHistories(journal)) {
    add(undoneBy(command, lastEntry), keptCompensations.has(placeOf(command)));
  }
  return staysUndone;
}

/**
 * Whether a retry has received the result of an undone step, but not that of its compensation. Its scope may have
 * succeeded. Kept turns do not say which compensation belongs to which step, so each undone step then runs again,
 * unless this run has requested its compensation.
 */
function hasMissedCompensation(journal: readonly JournalEntry[], { inherited, placeOf }: Origin): boolean {
  const completed = readCommandHistories(journal).filter(({ lastEntry }) => lastEntry.kind === 'completed');
  const places = new Set(completed.map(({ command }) => placeOf(command)));
  const received = inherited.filter(({ key }) => places.has(key));
  return received.filter(({ isUndone }) => isUndone).length > received.filter(isFinishedCompensation).length;
}

function isFinishedCompensation({ command, result }: KeptTurn): boolean {
  return command === 'compensate' && result !== undefined;
}
