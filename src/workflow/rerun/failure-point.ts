// Finds where a run went wrong: at `from`, or else at its cancellation or the operation whose error it threw.
import { decodeEntry } from '../../core/formats/decoded-entry.js';
import {
  isCommandEntry,
  type CommandEntry,
  type JournalEntry,
  type JournalError,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { stepFailedError } from '../define/recorded-error.js';
import { WorkflowError, describeKey } from '../define/workflow-errors.js';
import { findEffectQuestions } from './stuck-retry.js';

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

export interface FailurePoint {
  /** A journal index, or Infinity if nothing failed. */
  readonly index: number;
  /** The numbers of the commands whose failure or timeout ended the run. */
  readonly causes: readonly number[];
  /** Whether the error leads to no operation, so that the history does not show where the code threw it. */
  readonly isOwnError?: boolean | undefined;
  /** Set by `from`. This command and all later ones run again. */
  readonly firstRerunCommand?: number | undefined;
}

/** @throws WorkflowError WORKFLOW_NOT_FOUND if the journal does not have `from` */
export function findFailurePoint(run: Run, from: string | number | undefined): FailurePoint {
  const point = from === undefined ? pointOfError(run) : pointOfCommand(run, from);
  const cancelled = run.journal.findIndex(({ kind }) => kind === 'cancelled');
  return cancelled < 0 ? point : { ...point, index: Math.min(point.index, cancelled) };
}

/** The `from` that selects a command: its name, or its number if the name would select another command. */
export function selectorOf({ journal }: Run, command: CommandEntry): string | number {
  const { at, name } = command;
  const isFirst = journal.find((entry) => entry.kind === 'command' && entry.name === name) === command;
  return isFirst && /\D/.test(name) ? name : at;
}

function pointOfCommand({ record, journal }: Run, from: string | number): FailurePoint {
  const named = journal
    .filter((entry) => entry.kind === 'command')
    .filter((entry) => ['patch', 'command'].includes(decodeEntry(entry).kind))
    .filter(({ command }) => command !== 'compensate');
  const first = named.find(({ name, at }) => from === name || (from === at && at >= 0));
  if (first === undefined) {
    const known = [...new Set(named.map(({ name }) => name))].slice(0, 50).join(', ') || 'none';
    const message = `workflow ${describeKey(record)} has no step ${JSON.stringify(from)}; recorded steps: ${known}`;
    throw new WorkflowError('WORKFLOW_NOT_FOUND', message, { workflow: { name: record.name, id: record.id } });
  }
  const index = journal.indexOf(first);
  const firstRerunCommand = journal.slice(0, index).filter(isCommandEntry).length;
  return { index, causes: [], firstRerunCommand };
}

/** If the error leads to no operation, the code threw it in reaction to the last result that it received. */
function pointOfError({ record, journal }: Run): FailurePoint {
  const commands = journal.filter(isCommandEntry);
  const results = journal
    .filter((entry) => entry.kind === 'completed' || entry.kind === 'failed')
    .filter((entry) => commands[entry.at]?.command !== 'compensate' && !wasCancelledByScope(entry));
  const question = findEffectQuestions(journal).find(({ isAnswered }) => !isAnswered);
  const recordedCauses = journal.find((entry) => entry.kind === 'ended')?.causes ?? question?.causes;
  // The error of a waiting rollback is its question, which the code has not thrown.
  const thrown = question === undefined ? record.error : undefined;
  const causes = recordedCauses ?? findQuotedFailures(thrown, journal);
  const cause = results.findLast(({ at }) => causes.includes(at));
  // A step that was stopped may finish long after the error.
  const last = cause ?? results.findLast(({ isStopped }) => isStopped !== true) ?? results.at(-1);
  const wasStopped = journal.some(({ kind }) => kind === 'cancelled');
  // A run that was stuck in its compensations had already failed.
  const wasCompensating =
    !wasStopped &&
    (question !== undefined || commands.some(({ command, isScoped }) => command === 'compensate' && isScoped !== true));
  const hasThrown = wasCompensating || hasFailedByItself(record, wasStopped && cause === undefined);
  if (!hasThrown || last === undefined) return { index: Infinity, causes: [] };
  const isOwnError = cause === undefined;
  const cleanups = isOwnError ? findFinalCleanups(journal, commands) : [];
  return { index: journal.indexOf(last), causes: [...causes, ...cleanups, last.at], isOwnError };
}

/** Past its point of no return, a stopped run has the status `failed` too. */
function hasFailedByItself({ status, error }: Run['record'], mayBeStopped: boolean): boolean {
  return status === 'failed' && !(mayBeStopped && error?.code === 'WORKFLOW_IRREVERSIBLE');
}

/** The cleanups after which the code started nothing. Their branch may have kept its error until the others ended. */
function findFinalCleanups(journal: Run['journal'], commands: readonly CommandEntry[]): readonly number[] {
  const lastStart = journal.findLastIndex((entry) => isCommandEntry(entry) && entry.command !== 'compensate');
  return journal
    .slice(lastStart + 1)
    .flatMap((entry) => (entry.kind === 'completed' && commands[entry.at]?.isCleanup === true ? entry.at : []));
}

function wasCancelledByScope(entry: JournalEntry): boolean {
  return entry.kind === 'failed' && entry.error.code === 'WORKFLOW_SCOPE_CANCELLED';
}

/** For code that copied a step's message into a new error. A step's name outranks its text. */
function findQuotedFailures(thrown: JournalError | undefined, journal: Run['journal']): readonly number[] {
  const commands = journal.filter(isCommandEntry);
  const quoted = journal
    .filter((entry) => entry.kind === 'failed')
    .filter(({ error }) => containsErrorMessage(thrown, error.message));
  const named = quoted.filter(({ at, error }) =>
    containsErrorMessage(thrown, stepFailedError(commands[at]?.name ?? '', error).message),
  );
  return (named.length > 0 ? named : quoted).map(({ at }) => at);
}

function containsErrorMessage(error: JournalError | undefined, message: string): boolean {
  return error !== undefined && (error.message.includes(message) || containsErrorMessage(error.cause, message));
}
