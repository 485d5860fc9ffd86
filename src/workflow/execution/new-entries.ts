// Completes the entries that a worker is about to record, with the decisions that a replay must not make again.
import { toError } from '../../core/base/errors.js';
import { findRefusedValue } from '../../core/base/refused-value.js';
import type { JournalEntry } from '../../core/formats/workflow-journal.js';
import type { Command } from './command.js';
import type { StepCommand } from './commands/step.js';
import type { Execution } from './execution.js';
import { withDoubtfulResult } from './late-results.js';
import { withMapFacts } from './flow/map-items.js';
import { buildAttemptEndEntry, type AttemptEnd, type TimeAndRandom } from './step-end.js';
import { rememberUnstorableResult } from './unstorable-results.js';

/** Adds what a replay or retry must know about a result. Call it before recording the entry. */
export function annotate(execution: Execution, given: JournalEntry): JournalEntry {
  const entry = withIrreversibleWork(execution, withMapFacts(execution, withDoubtfulResult(given, execution.commands)));
  if (!execution.has('recordsDecisions')) return entry;
  if (entry.kind === 'cancelled') return { ...entry, isRepeatable: true };
  if (entry.kind !== 'completed' && entry.kind !== 'failed') return entry;
  const command = execution.commands[entry.at];
  if (entry.kind === 'failed' && isForeignCancellation(command, entry)) return { ...entry, isForeign: true };
  if (entry.kind === 'completed' && looksLikeTimeout(command, entry)) return { ...entry, parsed: { value: null } };
  return wasStopped(execution, command, entry) ? { ...entry, isStopped: true } : entry;
}

function withIrreversibleWork({ commands }: Execution, entry: JournalEntry): JournalEntry {
  const isIrreversible = entry.kind === 'completed' && commands[entry.at]?.word === 'impossible';
  return isIrreversible ? { ...entry, hasIrreversibleWork: true } : entry;
}

/** Whether the command was stopped, or is a timer that has lost a race. */
function wasStopped(execution: Execution, command: Command | undefined, entry: JournalEntry): boolean {
  if (command === undefined) return false;
  const isTimer = command.kind === 'sleep' || (entry.kind === 'completed' && entry.timedOut === true);
  const hasLost = isTimer && execution.promises.hasLostRace(command.promise);
  return hasLost || command.stopReason !== undefined;
}

/** Returns the entry for a finished attempt. A result that cannot be stored blocks the workflow instead. */
export function attemptEntry(
  execution: Execution,
  command: StepCommand,
  end: AttemptEnd,
  environment: TimeAndRandom,
): JournalEntry | undefined {
  if (end.kind === 'misused-flow') {
    rememberUnstorableResult(execution.workflow, execution.record, {
      commandIndex: command.at,
      problem: toError(execution.misuse).message,
    });
  }
  try {
    const entry = buildAttemptEndEntry(command, end, environment);
    if (entry?.kind !== 'attempt-failed' || command.stopReason === undefined || !command.isCancelled) return entry;
    const { at, atMs, error, late } = entry;
    return { kind: 'failed', at, atMs, error, ...(late && { late }) };
  } catch (error) {
    const problem = `${toError(error).message}; correct the step, and it runs again with the same idempotency key`;
    const subcode = findRefusedValue(error) === undefined ? undefined : 'WORKFLOW_MISTAKE';
    rememberUnstorableResult(execution.workflow, execution.record, { commandIndex: command.at, problem, subcode });
    execution.block(problem, subcode);
    return undefined;
  }
}

/** Whether a new signal or answer would give `undefined` to a wait that has a timeout. Its code receives `null` instead. */
function looksLikeTimeout(command: Command | undefined, entry: Extract<JournalEntry, { kind: 'completed' }>): boolean {
  const { eventId, keptMs, parsed, value } = entry;
  if (command?.kind !== 'signal' || command.dueMs === undefined) return false;
  if (eventId === undefined || keptMs !== undefined || parsed?.isUnrecorded === true) return false;
  return (parsed === undefined ? value : parsed.value) === undefined;
}

/** Whether a step or child failed with the cancellation of another workflow. A kept entry has been decided. */
function isForeignCancellation(
  command: Command | undefined,
  entry: Extract<JournalEntry, { kind: 'failed' }>,
): boolean {
  if (entry.error.code !== 'WORKFLOW_CANCELLED' || entry.keptMs !== undefined) return false;
  return command?.owesCancellation === false && command.stopReason === undefined;
}
