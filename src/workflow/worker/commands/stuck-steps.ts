// Describes the commands of a running execution that wait for an operator.
import type { JournalEntry, JournalError, LateResult } from '../../../core/formats/workflow-journal.js';
import { toStuckStep, type StuckStep } from '../../storage/runs/stuck-commands.js';
import { stuckRunError } from '../../storage/runs/stuck-questions.js';
import { isStep, type StepCommand } from '../../execution/commands/step.js';
import type { Execution } from '../../execution/execution.js';

/** Returns undefined for a command that is not recorded yet. */
export function describeStuckStep(
  { at, recorded, late: earlierLate, isUnanswered }: StepCommand,
  { error, late = earlierLate }: { readonly error: JournalError; readonly late?: LateResult | undefined },
  execution: Execution,
): StuckStep | undefined {
  const commands = execution.commands.flatMap((command) => command.recorded ?? []);
  const facts = { error, late, idempotencyKey: execution.idempotencyKeyOf(at), hasUnansweredRequest: isUnanswered };
  const isCancelled = execution.lastCancelSeq !== undefined;
  return recorded && toStuckStep(recorded, { commands, isCancelled }, facts);
}

/** A rollback asks its questions together. After an answer, it repeats the first open one for the log and the history. */
export function nextQuestionEntry({ open }: Execution, atMs: number): JournalEntry | undefined {
  const next = open.filter(isStep).find(({ attempt }) => attempt.kind === 'stuck' && attempt.isNextQuestion);
  return next?.attempt.kind === 'stuck' ? { kind: 'stuck', at: next.at, atMs, error: next.attempt.error } : undefined;
}

/** Returns the error of the run, if it is stuck. */
export function findStuckRunError(execution: Execution): JournalError | undefined {
  const stuck = execution.open.filter(isStep).filter(({ attempt }) => attempt.kind === 'stuck');
  const [first] = stuck;
  if (first?.attempt.kind !== 'stuck') return undefined;
  const step = describeStuckStep(first, first.attempt, execution);
  return step === undefined
    ? first.attempt.error
    : stuckRunError(execution.record, step, stuck.length, execution.redact);
}
