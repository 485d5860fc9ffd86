// What an activation does with a delayed run whose code has not begun.
import type { WorkflowChange, WorkflowRecord } from '../../../ports/workflow-store.js';
import { itemsOfKind, type InboxItem } from '../../events/inbox-item.js';
import { createStartDelayWait } from '../../events/start-options.js';
import {
  createPermitGrantEvent,
  heldPermits,
  limiterKey,
  permitRunIdOf,
  roundOf,
  sendToLimiter,
} from '../../limits/limit-protocol.js';
import type { ActivationWriter } from './activation-writer.js';

/** Also undoes the status with which a worker of release 1.1.0 has left the run. */
export function delayedStatus({ runStartedMs }: WorkflowRecord): WorkflowChange {
  return { status: 'running', waits: [createStartDelayWait(runStartedMs)] };
}

/** A worker of release 1.1.0 asks for permits before it finds that it cannot run the workflow. */
export async function returnEarlyPermits(writer: ActivationWriter, inbox: readonly InboxItem[]): Promise<void> {
  const { deps, lease } = writer.context;
  const { name, id } = lease.record;
  const ticket = permitRunIdOf(lease.record);
  const grants = itemsOfKind(inbox, 'permit');
  const round = roundOf(grants);
  for (const { limiter } of heldPermits(grants)) {
    const key = limiterKey(name, limiter);
    await writer.appendToOwnInbox(createPermitGrantEvent({ limiter, isTimed: false, isRevoked: true }, ticket, round));
    const command = { kind: 'ending', id, ticket, atMs: deps.clock.now() } as const;
    await lease.withRetries('updating a workflow limiter', (store) =>
      sendToLimiter(store, key, command, `-early${round ?? ''}`),
    );
    deps.wake(key, false);
  }
}
