// What an activation does with a delayed run whose code has not begun.
import type { Clock } from '../../../ports/clock.js';
import type { WorkflowChange, WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { limiterKey, sendToLimiter } from '../../limits/limit-protocol.js';
import { itemsOfKind } from '../../storage/events/inbox-item.js';
import { createPermitGrantEvent, heldPermits, permitRunIdOf, roundOf } from '../../storage/internal/permits.js';
import { createStartDelayWait } from '../../storage/runs/start-options.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';

export interface StartDelayDependencies {
  readonly clock: Clock;
  wake(key: WorkflowKey, terminates: boolean): void;
}

/** Also undoes the status with which a worker of release 1.1.0 has left the run. */
export function delayedStatus({ runStartedMs }: WorkflowRecord): WorkflowChange {
  return { status: 'running', waits: [createStartDelayWait(runStartedMs)] };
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
