// For a workflow whose id can be reused, each start is also an event in the inbox. The store then recognizes a repeated
// start by its event id, like a repeated signal, even after later runs.
import type { SignalStart, UnreadSignal } from '../../core/records/workflow-journal.js';
import type { WorkflowEvent } from '../../ports/workflow-store.js';
import type { IdReusePolicy } from '../define/definition.js';

const START_SIGNAL = 'pulsework/start';
const WITH_START_PREFIX = `${START_SIGNAL}/`;

export function reusesIds(policy: IdReusePolicy | undefined): boolean {
  return policy !== undefined && policy !== 'never';
}

/** A start without a signal. The workflow consumes it without any effect. */
export function startRequest(eventId: string): WorkflowEvent {
  return { kind: 'signal', name: START_SIGNAL, eventId: `${START_SIGNAL}/${eventId}` };
}

/** The start stays with the signal, so that the signal can begin the next run if this one ends without reading it. */
export function signalWithStart({ eventId, name, payload, start }: UnreadSignal): WorkflowEvent {
  return { kind: 'signal', name: WITH_START_PREFIX + name, eventId, payload: { payload, start } };
}

/** Returns undefined for any other event. */
export function decodeStartRequest({
  eventId,
  name = '',
  payload,
}: WorkflowEvent): UnreadSignal | { readonly kind: 'start' } | undefined {
  if (name === START_SIGNAL) return { kind: 'start' };
  if (!name.startsWith(WITH_START_PREFIX)) return undefined;
  const given = (payload ?? {}) as { readonly payload?: unknown; readonly start?: SignalStart };
  const signal = name.slice(WITH_START_PREFIX.length);
  return { kind: 'signal', eventId, name: signal, payload: given.payload, start: given.start };
}
