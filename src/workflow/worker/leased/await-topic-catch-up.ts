// Keeps a leased workflow from advancing while calls from an outage may still be on its topic.
import type { Clock } from '../../../ports/clock.js';
import { MAX_CHECK_DELAY_MS, type TopicCatchUp } from '../../intake/topic-catch-up.js';
import { graceEndMs, workflowDeadlineMs } from '../commands/workflow-timeout.js';
import type { LeasedWorkflow } from './leased-workflow.js';

export interface CatchUpDependencies {
  readonly clock: Clock;
  readonly topicCatchUp: TopicCatchUp;
}

/**
 * Resolves once those calls are in the inbox.
 * @param hasRunningSteps a shutdown ends the wait only after the steps have finished
 * @returns false if a termination, a shutdown or a long backlog has ended the wait
 */
export async function awaitTopicCatchUp(
  leased: LeasedWorkflow,
  { clock, topicCatchUp }: CatchUpDependencies,
  hasRunningSteps: () => boolean = () => false,
): Promise<boolean> {
  const { inbox, lease, waker } = leased;
  const mustPostpone = (hasChecked: boolean): boolean =>
    // A child does not know the deadlines of its ancestors.
    leased.record.parent === undefined &&
    topicCatchUp.isBehindLongBacklog(lease.key, hasChecked) &&
    !deadlinesOf(leased).some((deadlineMs) => topicCatchUp.postponements.endangers(deadlineMs));
  while (!inbox.has('terminate') && (!waker.isDraining || hasRunningSteps())) {
    if (mustPostpone(false)) return false;
    // The read of the inbox reports the failure, and ends with the lease.
    const delayMs = await topicCatchUp.check(lease.key).catch(() => MAX_CHECK_DELAY_MS);
    if (delayMs !== undefined) {
      if (mustPostpone(true)) return false;
      const timer = clock.setTimer(delayMs, () => waker.wakeWithoutEvent());
      await waker.wait();
      timer.cancel();
    }
    await leased.readInbox();
    if (delayMs === undefined) return !inbox.has('terminate');
  }
  return false;
}

/** The ends of the workflow's timeout and of its grace period, and of its waits, which include scope timeouts. */
function deadlinesOf({ definition: workflow, record, timeoutExtensionMs }: LeasedWorkflow): readonly number[] {
  if (workflow === undefined) return [];
  const run = { workflow, record, timeoutExtensionMs };
  return [
    workflowDeadlineMs(run) ?? Infinity,
    graceEndMs(run),
    ...record.waits.map(({ untilMs }) => untilMs ?? Infinity),
  ];
}
