// Decides how the journal keeps the result of an attempt that returned after its timeout, so that it is compensated.
//
// A stopped step does not run again once it has a `late` result, unless that is marked as aborted. With
// `onCancel: 'rerun'`, release 1.9.0 runs the step again too, but does not know that mark. A stall may end the step's own timers,
// so the result of such an attempt is stored as `doubtful` instead. It becomes the `late` result if the step fails
// permanently. Every other result must stay `late`, because older workers ignore `doubtful` and would miss the refund.
import type { JournalEntry } from '../../core/records/workflow-journal.js';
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
 * Release 1.9.0 reads no late result from the entry of a hold, so a failed attempt before that entry must carry it. A step
 * with `onCancel: 'rerun'` gets its result from the rerun, and a step that a saga awaits is beyond that release's reach.
 */
export function lateResultBeforeHold(entry: JournalEntry, commands: readonly Command[]): JournalEntry | undefined {
  if (entry.kind !== 'stuck' || entry.late === undefined) return undefined;
  const { at, atMs, error, late } = entry;
  const command = commands[at];
  if (!isStep(command) || command.step.rerunsOnCancel === true || command.isAwaitedBySaga) return undefined;
  return { kind: 'attempt-failed', at, attempt: command.attempts, atMs, spent: true, nextMs: atMs, error, late };
}
