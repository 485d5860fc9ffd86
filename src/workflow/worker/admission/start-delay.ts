// What an activation does with a delayed run whose code has not begun.
import { seconds } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import type { WorkflowChange, WorkflowKey, WorkflowRecord } from '../../../ports/workflow-store.js';
import type { RunnableWorkflow } from '../../define/runnable-workflow.js';
import { anyVersionPermitsIdReuse } from '../../intake/id-reuse.js';
import { limiterKey, sendToLimiter } from '../../limits/limit-protocol.js';
import { itemsOfKind } from '../../records/inbox-item.js';
import { createPermitGrantEvent, heldPermits, permitRunIdOf, roundOf } from '../../records/permits.js';
import { createStartDelayWait } from '../../records/start-options.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';

/** Outlasts the pause of the event handler after a store outage. No barrier arrives while the broker is down. */
const MAX_BARRIER_WAIT_MS = seconds(90);

export interface StartDelayDependencies {
  readonly clock: Clock;
  versions(name: string): readonly RunnableWorkflow[];
  wake(key: WorkflowKey, terminates: boolean): void;
}

/**
 * When the run may begin. After a store outage its replacement may still be on the event topic, so a due run waits for a
 * barrier. The `untilMs` of its wait is then the time at which it begins without one.
 */
export function delayEndMs({ record, inbox }: LeasedWorkflow, deps: StartDelayDependencies): number {
  const { name, runStartedMs, waits } = record;
  const { isStartDelay, untilMs = runStartedMs } = waits[0] ?? {};
  const nowMs = deps.clock.now();
  if (nowMs < runStartedMs || !isStartDelay || !anyVersionPermitsIdReuse(deps.versions(name))) return runStartedMs;
  if (itemsOfKind(inbox.items, 'barrier').some(({ sentMs, deadlinesMs = sentMs }) => deadlinesMs >= runStartedMs))
    return runStartedMs;
  return untilMs > runStartedMs ? untilMs : nowMs + MAX_BARRIER_WAIT_MS;
}

/** Also undoes the status with which a worker of release 1.1.0 has left the run. */
export function delayedStatus({ runStartedMs }: WorkflowRecord, untilMs: number): WorkflowChange {
  return { status: 'running', waits: [{ ...createStartDelayWait(runStartedMs), untilMs }] };
}

/** A worker of release 1.1.0 asks for permits before it finds that it cannot run the workflow. */
export async function returnEarlyPermits(
  { inbox, lease, writer }: LeasedWorkflow,
  deps: StartDelayDependencies,
): Promise<void> {
  const { name, id } = lease.record;
  const ticket = permitRunIdOf(lease.record);
  const grants = itemsOfKind(inbox.items, 'permit');
  const round = roundOf(grants);
  for (const { limiter } of heldPermits(grants)) {
    const key = limiterKey(name, limiter);
    await writer.appendToOwnInbox(createPermitGrantEvent({ limiter, isTimed: false, isRevoked: true }, ticket, round));
    const command = { kind: 'ending', id, ticket, atMs: deps.clock.now() } as const;
    await sendToLimiter(lease.records, key, command, `-early${round ?? ''}`);
    deps.wake(key, false);
  }
}
