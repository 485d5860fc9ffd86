// Checks the units of the delays and dates that workflow code has passed. A recorded command keeps its time.
import { describeMistakenTimes, type Times } from '../../../core/handler/mistaken-time.js';
import { describeCommand, type Command } from '../../execution/command.js';
import { PublishCommand } from '../../execution/commands/publish.js';
import { isStep } from '../../execution/commands/step.js';
import { SignalCommand, SleepCommand } from '../../execution/commands/waits.js';
import type { Execution } from '../../execution/execution.js';

/** Compares with the time that the code sees, so that the run stays blocked however long it waits for a correction. */
export function blockOnMistakenTimes(execution: Execution, unrecorded: readonly Command[]): void {
  for (const command of unrecorded) {
    const times = timesOfCommand(command);
    const problem = times && describeMistakenTimes(times, execution.nowMs);
    if (problem !== undefined) execution.block(`${describeCommand(command)}: ${problem}`, 'WORKFLOW_MISTAKE');
  }
}

function timesOfCommand(command: Command): Times | undefined {
  if (isStep(command)) {
    const { timeoutMs, heartbeatTimeoutMs } = command.step;
    return (timeoutMs ?? heartbeatTimeoutMs) === undefined ? undefined : { timeoutMs, heartbeatTimeoutMs };
  }
  if (command instanceof PublishCommand && 'topic' in command.publish) {
    const { eventTime, deliverAt, deliverAfterMs } = command.publish.options ?? {};
    return { eventTime, deliverAt, deliverAfterMs };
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
