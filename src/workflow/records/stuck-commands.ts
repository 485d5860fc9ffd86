// Reads from a journal which steps and compensations wait for an operator.
import {
  isCommandEntry,
  type CommandEntry,
  type JournalEntry,
  type JournalError,
} from '../../core/records/workflow-journal.js';
import { commandsWithUnansweredRequest } from './unanswered-requests.js';

export interface StuckCompensation {
  /** The command number of the compensation. */
  readonly at: number;
  /** The name of the step or child that it undoes. */
  readonly stepName: string;
  readonly stepNumber: number;
  readonly error: JournalError;
  /** The request of a remote compensation never expires, so its handler may still run it. */
  readonly hasUnansweredRequest: boolean;
}

/** Returns the error of each held step and stuck compensation, by command number. */
export function stuckErrorsOf(journal: readonly JournalEntry[]): ReadonlyMap<number, JournalError> {
  const errors = new Map<number, JournalError>();
  for (const entry of journal) {
    if (entry.kind === 'resumed') errors.clear();
    else if (entry.kind === 'stuck') errors.set(entry.at, entry.error);
    else if (entry.kind !== 'command' && 'at' in entry) errors.delete(entry.at);
  }
  return errors;
}

export function stuckCompensationsOf(journal: readonly JournalEntry[]): readonly StuckCompensation[] {
  const errors = stuckErrorsOf(journal);
  const unanswered = new Set(commandsWithUnansweredRequest(journal));
  return journal.filter(isCommandEntry).flatMap((command) => {
    const { at, name: stepName } = command;
    const error = errors.get(at);
    if (command.command !== 'compensate' || error === undefined) return [];
    return { at, stepName, stepNumber: stepNumberOf(command), error, hasUnansweredRequest: unanswered.has(command) };
  });
}

/** A compensation goes by the number of its step, unless an old journal lacks that. */
export function stepNumberOf({ at, undoes }: CommandEntry): number {
  return undoes ?? at;
}
