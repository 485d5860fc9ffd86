// Builds the entries that end a command without an event: kept results, met conditions and expired timers.
import { toError } from '../../../core/base/errors.js';
import type { EntryOfKind } from '../../../core/formats/decoded-entry.js';
import { toRedactedJournalError, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { Command } from '../../execution/command.js';
import type { QuestionSpec } from '../../execution/command-specs.js';
import { isChild } from '../../execution/commands/child.js';
import { isStep } from '../../execution/commands/step.js';
import { SignalCommand, SleepCommand } from '../../execution/commands/waits.js';
import type { Execution } from '../../execution/execution.js';
import { permanentFailureEntry, type TimeAndRandom } from '../../execution/step-end.js';
import { extendedTimeoutEntry, replyTimeoutEntry, type PublishOutages } from './remote-steps.js';
import { stepGraceEndMs } from './workflow-timeout.js';

function isMetCondition(command: Command, drainsInbox?: true): boolean | undefined {
  return command instanceof SignalCommand && command.work.drainsInbox === drainsInbox && command.work.condition?.();
}

/** Returns an entry that needs no event or timer: a reused result, or the end of a `flow.condition`. */
export function immediateResultEntry(execution: Execution, atMs: number): JournalEntry | undefined {
  const { resultsFromEarlierRun } = execution;
  const entry =
    resultsFromEarlierRun && (resultsFromEarlierRun.nextEntry(atMs) ?? buildSkippedCommandEntry(execution, atMs));
  if (entry !== undefined || resultsFromEarlierRun?.isActive === true) return entry;
  return metConditionEntry(execution, atMs);
}

/** Returns the end of the oldest `flow.condition` that is met. */
export function metConditionEntry(execution: Execution, atMs: number): EntryOfKind<'completed'> | undefined {
  try {
    const met = execution.open.find((command) => isMetCondition(command));
    return met && { kind: 'completed', at: met.at, atMs, value: true };
  } catch (error) {
    execution.block(`the function given to flow.condition() threw: ${toError(error).message}`);
    return undefined;
  }
}

/** A retry or fork does not start a step or child whose scope has already stopped it. */
function buildSkippedCommandEntry({ runnable, nowMs }: Execution, atMs: number): JournalEntry | undefined {
  const skipped = runnable.find(
    (command) =>
      command.stopReason !== undefined &&
      command.kind !== 'publish' &&
      !command.isCleanup &&
      command.attempts === 0 &&
      !(isStep(command) && (command.isRerunning || command.hasBegun) && command.keptKey !== undefined) &&
      !(isChild(command) && command.hasStartedChild),
  );
  return (
    skipped && {
      kind: 'failed',
      at: skipped.at,
      atMs,
      keptMs: nowMs,
      error: toRedactedJournalError(skipped.stopReason),
    }
  );
}

/** Returns the end of a `flow.handlersFinished` call. Call it once no event in the inbox can be applied. */
export function handlersFinishedEntry(execution: Execution, atMs: number): JournalEntry | undefined {
  const met = execution.runnable.find((command) => isMetCondition(command, true));
  return met && { kind: 'completed', at: met.at, atMs };
}

export function expiredWaitEntry(
  expired: Command,
  execution: Execution,
  environment: TimeAndRandom,
  deps: PublishOutages,
): JournalEntry {
  const { nowMs } = environment;
  if (isStep(expired)) {
    return (
      extendedTimeoutEntry(expired, nowMs, deps) ??
      replyTimeoutEntry(expired, environment, stepGraceEndMs(execution, expired))
    );
  }
  if (expired instanceof SleepCommand) return expired.firedEntry(nowMs);
  return { kind: 'completed', at: expired.at, atMs: nowMs, timedOut: true };
}

/** A question waits for an operator, unless corrected code has answered it. */
export function questionEntry(at: number, { error, isAnsweredByCode }: QuestionSpec, atMs: number): JournalEntry {
  return isAnsweredByCode ? { kind: 'completed', at, atMs } : { kind: 'stuck', at, atMs, error };
}

/** Ends an interrupted step that its scope has abandoned, so that it does not run again after the grace period. */
export function outlivedStepEntry({ open }: Execution, atMs: number): JournalEntry | undefined {
  const step = open.filter(isStep).find((each) => each.hasOutlivedBoundedScope && each.attempt.kind === 'running');
  return step && permanentFailureEntry(step, step.stopReason, atMs);
}
