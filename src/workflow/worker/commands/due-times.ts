// Computes when the open commands of a run need attention, and describes them as the waits of its record.
import { exponentialDelayMs } from '../../../core/base/exponential-delay.js';
import { hours, minutes } from '../../../core/base/options.js';
import type { AwaitedPermit, WorkflowWait } from '../../../core/formats/workflow-journal.js';
import { waitFlagsOf, type Command } from '../../execution/command.js';
import { isChild, type ChildCommand } from '../../execution/commands/child.js';
import { isStep, type StepCommand } from '../../execution/commands/step.js';
import type { Execution } from '../../execution/execution.js';
import { nextAttemptAtMs } from './remote-steps.js';
import { nextDeadlineMs } from './workflow-timeout.js';

/** The broker may drop the start or the result of a remote child. The start is repeated at doubling intervals. */
const MIN_CHILD_START_RESEND_MS = minutes(1);
const MAX_CHILD_START_RESEND_MS = hours(24);

/** Returns when the start of a child, or the request for a result, must be sent, apart from the first time. */
export function childStartResendAtMs(command: ChildCommand, execution: Execution): number {
  const { isStartDeferred, attempts, sentMs } = command;
  if (!execution.has('repeatsRequests')) return Infinity;
  if (isStartDeferred && attempts === 0) return 0;
  // A workflow reports its end only to its parent, so a result is polled.
  return execution.isRemoteChild(command.child.name) || command.isWait
    ? sentMs + exponentialDelayMs(attempts - 1, MIN_CHILD_START_RESEND_MS, MAX_CHILD_START_RESEND_MS)
    : Infinity;
}

/**
 * Returns when the next wait or step is due.
 * @param delayedUntilMs the earliest time to return for a wait
 * @param which selects the steps to consider; all by default
 */
export function nextWakeMs(
  execution: Execution,
  delayedUntilMs: number,
  which: (command: StepCommand) => boolean = () => true,
): number | undefined {
  let wakeMs = nextDeadlineMs(execution);
  for (const command of execution.runnable) {
    const { dueMs } = command;
    if (dueMs !== undefined) wakeMs = Math.min(wakeMs, Math.max(dueMs, delayedUntilMs));
    else if (isChild(command)) wakeMs = Math.min(wakeMs, childStartResendAtMs(command, execution));
    else if (isStep(command) && which(command)) wakeMs = Math.min(wakeMs, nextAttemptAtMs(command));
  }
  return wakeMs === Infinity ? undefined : Math.max(0, wakeMs);
}

/** Returns the repeatedly interrupted step with the longest remaining backoff. */
export function stepInCrashBackoff(execution: Execution, nowMs: number): StepCommand | undefined {
  const waiting = execution.open
    .filter(isStep)
    .filter(({ attempt, nextMs }) => attempt.kind === 'running' && nextMs > nowMs);
  return waiting.toSorted((one, other) => other.nextMs - one.nextMs)[0];
}

/** @param runs whether a step is running locally, so that its timeout applies */
export function describeWaits(
  open: readonly Command[],
  runs: (command: StepCommand) => boolean,
  permitOf: (command: Command) => AwaitedPermit | undefined = () => undefined,
): readonly WorkflowWait[] {
  return open.map((command) => {
    const permit = permitOf(command);
    const { kind, name, awaits } = command;
    const untilMs = isStep(command) && !command.isSent ? attemptDeadlineMs(command, runs(command)) : command.dueMs;
    return {
      command: kind,
      name,
      ...waitFlagsOf(awaits),
      ...(command.isDeadline && { isScopeTimer: true }),
      ...(isStep(command) && isAwaitedForCompensation(command) && { isAwaitedForCompensation: true }),
      ...(isChild(command) && command.isStopped && { isStoppedChild: true }),
      ...(untilMs !== undefined && Number.isFinite(untilMs) && { untilMs }),
      ...(permit !== undefined && { permit }),
    };
  });
}

function isAwaitedForCompensation(command: StepCommand): boolean {
  const { hasBegun, isCancelled, isAwaitedBySaga, isAskingAgain, attempt } = command;
  return hasBegun && (isCancelled || isAwaitedBySaga || isAskingAgain || attempt.kind === 'overdue');
}

function attemptDeadlineMs({ nextMs, startedMs = 0, step }: StepCommand, runs: boolean): number | undefined {
  if (!runs) return nextMs;
  // A step that ignores its abort signal is abandoned after a second timeout.
  return step.timeoutMs === undefined ? undefined : startedMs + 2 * step.timeoutMs;
}
