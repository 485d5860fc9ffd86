// The delays and dates that workflow code or a step has passed, for the check of their units.
import type { Times } from '../../../core/handler/mistaken-time.js';
import type { JournalEntry } from '../../../core/records/workflow-journal.js';
import type { Command } from '../../replay/command.js';
import { isStep } from '../../replay/commands/step.js';
import { SignalCommand, SleepCommand } from '../../replay/commands/waits.js';

/** Undefined if the entry sets no time. The encoder checks the times of a message. */
export function timesOfEntry(entry: JournalEntry, command: Command): Times | undefined {
  if (entry.kind === 'command') return timesOfCommand(command);
  if (entry.kind !== 'attempt-failed') return undefined;
  const delayMs = entry.nextMs - entry.atMs;
  if (entry.isDeferred !== true) return { 'retry delay': delayMs };
  // Only a Date can defer a step into the past.
  return { 'defer()': delayMs < 0 ? new Date(entry.nextMs) : delayMs };
}

function timesOfCommand(command: Command): Times | undefined {
  if (isStep(command)) {
    const { timeoutMs, heartbeatTimeoutMs } = command.step;
    return (timeoutMs ?? heartbeatTimeoutMs) === undefined ? undefined : { timeoutMs, heartbeatTimeoutMs };
  }
  if (command instanceof SignalCommand) {
    const { timeoutMs, batch } = command.work;
    return { timeoutMs, quietMs: batch?.quietMs, maxWaitMs: batch?.maxWaitMs };
  }
  if (!(command instanceof SleepCommand)) return undefined;
  const { until, graceMs, endsGracePeriod } = command.work;
  // The deadline of the scope has reported its grace period.
  if (endsGracePeriod === true) return undefined;
  return command.isDeadline ? { timeoutMs: until, graceMs } : { until };
}
