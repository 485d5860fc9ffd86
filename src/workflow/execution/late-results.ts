// Decides how the journal keeps the result of an attempt that returned after its timeout, so that it is compensated.
//
// A stopped step does not run again once it has a `late` result, unless that is marked as aborted. A stall may end the
// step's own timers, so the result of such an attempt is stored as `doubtful` instead. It becomes the `late` result if
// the step fails permanently.
import type { JournalEntry } from '../../core/formats/workflow-journal.js';
import type { Command } from './command.js';
import { isStep, type StepCommand } from './commands/step.js';

/** Adds the result of a stalled attempt to the entry of its timeout, unless the step has a better one. */
export function withStalledResult(
  entry: JournalEntry,
  command: StepCommand,
  result: { readonly value?: unknown },
): JournalEntry {
  if (command.hasResult) return entry;
  if (entry.kind === 'attempt-failed') return { ...entry, doubtful: result };
  const fields = { late: result };
  return { ...entry, ...fields };
}

/** Makes the permanent failure of a step compensate its doubtful result, unless it has a better one. */
export function withDoubtfulResult(entry: JournalEntry, commands: readonly Command[]): JournalEntry {
  if (entry.kind !== 'failed') return entry;
  const command = commands[entry.at];
  if (!isStep(command) || command.doubtful === undefined) return entry;
  return { ...entry, late: entry.late ?? command.late ?? command.doubtful };
}

/**
 * `onStuck` takes the late result of a hold only for a step that a saga awaits, in 2.0.0 too. For any other step, a failed
 * attempt before the hold must carry it, unless the step has `onCancel: 'rerun'` and gets its result from the rerun.
 */
export function lateResultBeforeHold(entry: JournalEntry, commands: readonly Command[]): JournalEntry | undefined {
  if (entry.kind !== 'stuck' || entry.late === undefined) return undefined;
  const { at, atMs, error, late } = entry;
  const command = commands[at];
  if (!isStep(command) || command.step.rerunsOnCancel === true || command.isAwaitedBySaga) return undefined;
  return { kind: 'attempt-failed', at, attempt: command.attempts, atMs, spent: true, nextMs: atMs, error, late };
}
