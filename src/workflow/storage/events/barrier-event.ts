// A barrier is an event that a worker publishes to a workflow's own topic. Events of one id are stored in order, so its
// arrival proves that all events published before it are in the inbox. It has the form of a child's result for run 0,
// which older releases store and then ignore.
import type { EventMessage } from '../../events/event-message.js';
import { BARRIER_EVENT_ID_PREFIX } from '../../../ports/workflow/workflow-state.js';
import type { WorkflowEvent } from '../../../ports/workflow/workflow-store.js';

/** The time of a barrier that only wakes the workflow on the worker that receives it. It is not stored. */
export const WAKE_UP_TIME = -1;

export function createBarrierEvent(id: string, sentMs: number, unique: string): EventMessage {
  return {
    v: 1,
    id,
    kind: 'child-ended',
    eventId: BARRIER_EVENT_ID_PREFIX + unique,
    payload: { run: 0, at: 0, sentMs },
  };
}

/** A barrier whose arrival leaves a receipt, on workers of release 1.2 too. It lets no timer fire. */
export function createReceiptBarrier(id: string, callId: string): EventMessage {
  return { ...createBarrierEvent(id, 0, callId), pulseworkCallId: callId };
}

/** Tells a workflow to read the events for the key of one of its callbacks. It is stored directly, and proves nothing. */
export function createCallbackWakeUp(callbackKey: string, unique: string): WorkflowEvent {
  const payload = { run: 0, at: 0, sentMs: WAKE_UP_TIME, callbackKey };
  return { kind: 'child-ended', eventId: BARRIER_EVENT_ID_PREFIX + unique, payload };
}

/** Returns when a barrier was sent, or undefined for any other event. */
export function barrierSentMs({
  kind,
  payload,
}: {
  readonly kind: string;
  readonly payload?: unknown;
}): number | undefined {
  if (kind !== 'child-ended') return undefined;
  const { sentMs } = payload as { readonly sentMs?: unknown };
  return typeof sentMs === 'number' ? sentMs : undefined;
}
