// Decides how the journal keeps the result of an attempt that returned after its timeout, so that it is compensated.
//
// A step with `onCancel: 'rerun'` does not run again once it has a `late` result. An aborted attempt may return
// anything, so its result is stored as `doubtful` instead. It becomes the `late` result if the step fails permanently.
import type { DoubtfulResult, JournalEntry } from '../../core/records/workflow-journal.js';
import { toJournalError } from '../define/recorded-error.js';
import { workflowCancelledError } from '../define/workflow-errors.js';
import type { Command } from './command.js';
import { isStep, type StepCommand } from './commands/step.js';

/** How the attempt that timed out has run. */
export interface TimeoutFacts {
  /** The worker stalled beyond its lease during the attempt. */
  readonly wasStalled?: boolean | undefined;
  /** If not, the abort cannot have changed the attempt's result. */
  readonly hasReadSignal?: boolean | undefined;
}

/** Adds the result of an attempt to the entry of its timeout. */
export function withLateResult(
  entry: JournalEntry,
  command: StepCommand,
  result: DoubtfulResult['result'],
  facts: TimeoutFacts,
): JournalEntry {
  const cause = causeOfDoubt(command, facts);
  const hasBetterResult = command.hasResult || command.doubtful?.cause === 'abort';
  if (cause === 'stall' && hasBetterResult) return entry;
  // A rerun that was aborted too knows no more than the attempt that it verifies.
  if (cause === 'abort' && command.isVerifyingResult) return entry;
  if (cause !== undefined && entry.kind === 'attempt-failed') return { ...entry, doubtful: { result, cause } };
  const fields = { late: result };
  return { ...entry, ...fields };
}

function causeOfDoubt(command: StepCommand, facts: TimeoutFacts): DoubtfulResult['cause'] | undefined {
  if (command.step.rerunsOnCancel !== true) return undefined;
  if (facts.wasStalled === true) return 'stall';
  // Cleanup is never stopped, and an earlier late result has already ruled out the rerun.
  if (facts.hasReadSignal !== true || command.isCleanup || command.hasResult) return undefined;
  // Older workers ignore a doubtful result. They keep the refund only if they hold the step or rerun it.
  return command.holdsWhenExhausted && command.context.has('recordsDecisions') ? 'abort' : undefined;
}

/** Makes the permanent failure of a step compensate its doubtful result, unless it has a better one. */
export function withDoubtfulResult(entry: JournalEntry, commands: readonly Command[]): JournalEntry {
  if (entry.kind !== 'failed') return entry;
  const command = commands[entry.at];
  if (!isStep(command) || command.doubtful === undefined) return entry;
  const late = entry.late ?? command.late ?? command.doubtful.result;
  if (!command.isVerifyingResult) return { ...entry, late };
  // The rerun only looked for a better result, so its failure must not replace the stop.
  const reason = command.stopReason ?? workflowCancelledError();
  return { ...entry, late, error: toJournalError(reason, command.context.redact) };
}

/**
 * No release reads a late result from the entry of a hold, so a failed attempt before that entry must carry it. A step
 * that reruns on a cancellation gets its result from the rerun, because an aborted attempt may return anything.
 */
export function lateResultBeforeHold(entry: JournalEntry, commands: readonly Command[]): JournalEntry | undefined {
  if (entry.kind !== 'stuck' || entry.late === undefined) return undefined;
  const { at, atMs, error, late } = entry;
  const command = commands[at];
  if (!isStep(command) || command.step.rerunsOnCancel === true) return undefined;
  return { kind: 'attempt-failed', at, attempt: command.attempts, atMs, spent: true, nextMs: atMs, error, late };
}
