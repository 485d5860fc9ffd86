// Reads which steps and children of a run a compensation or an operator has undone.
import type { JournalEntry, RollbackQuestion } from '../../core/formats/workflow-journal.js';
import { readCommandHistories, undoneBy, type CommandHistory } from './earlier-effects.js';
import { inferUndoneSteps } from '../old-formats/released-turns.js';
import type { RunTurns } from './run-turns.js';

/** Each member holds command numbers. */
export interface UndoneWork {
  /** The work whose compensation has begun, with the journal index at which that finished, or Infinity. */
  readonly undone: ReadonlyMap<number, number>;
  /** The work whose compensation has begun and not finished. */
  readonly halfUndone: ReadonlySet<number>;
  /** The failed work of which an operator has said that it had no effect, or that the effect is undone. */
  readonly settledByHand: ReadonlySet<number>;
  /** The completed children in which an operator may have undone a step that had finished. */
  readonly partlyUndone: ReadonlySet<number>;
}

export function readUndoneWork(journal: readonly JournalEntry[], { inherited, placeOf }: RunTurns): UndoneWork {
  const histories = readCommandHistories(journal);
  const undonePlaces = new Set(inherited.filter(({ isUndone }) => isUndone).map(({ key }) => key));
  const undoneEarlier = histories.flatMap(({ command }) => (undonePlaces.has(placeOf(command)) ? command.at : []));
  const undone = new Map([...inferUndoneSteps(journal), ...undoneEarlier].map((at) => [at, Infinity]));
  const halfUndone = new Set<number>();
  const settledByHand = new Set<number>();
  const partlyUndone = new Set<number>();
  const indexes = new Map(journal.map((entry, index) => [entry, index]));
  const indexOf = (entry: JournalEntry): number => indexes.get(entry) ?? Infinity;
  for (const { about, effect, answer } of findAnswersAboutEffects(histories)) {
    const subject = histories[about];
    if (subject?.lastEntry.kind !== 'completed') settledByHand.add(about);
    else if (subject.command.child === undefined) undone.set(about, indexOf(answer));
    else if (mayCoverFinishedStep(effect)) partlyUndone.add(about);
  }
  for (const { command, lastEntry, lastAttempt } of histories) {
    const isFinished = lastEntry.kind === 'completed';
    const at = undoneBy(command, lastEntry);
    if (at === undefined || (!isFinished && lastAttempt === undefined)) continue;
    undone.set(at, isFinished ? indexOf(lastEntry) : Infinity);
    // The new run looks for the commit of a transactional compensation.
    if (!isFinished && lastAttempt?.recordedUntilMs === undefined) halfUndone.add(at);
  }
  return { undone, halfUndone, settledByHand, partlyUndone };
}

/** Returns the questions about unknown effects that an operator has answered. */
function findAnswersAboutEffects(
  histories: readonly CommandHistory[],
): readonly (RollbackQuestion & { readonly answer: JournalEntry })[] {
  return histories.flatMap(({ command: { question }, lastEntry: answer }) => {
    const isByHand = answer.kind === 'completed' && (answer.isDoneByHand ?? answer.isFailedByHand) === true;
    return isByHand && question?.kind === 'unknown-effect' ? { ...question, answer } : [];
  });
}

function mayCoverFinishedStep(effect: RollbackQuestion['effect']): boolean {
  return effect?.hasFinished === true || effect?.otherCount !== undefined;
}
