// For a workflow whose id can be reused, each start is also an event in the inbox. The store then recognizes a repeated
// start by its event id, like a repeated signal, even after later runs.
import type { SignalWithStartRequest, UnreadSignal } from '../../core/records/workflow-journal.js';
import type { WorkflowEvent } from '../../ports/workflow-store.js';
import type { IdReusePolicy } from '../define/definition.js';

const START_REQUEST_SIGNAL_NAME = 'pulsework/start';
const SIGNAL_WITH_START_PREFIX = `${START_REQUEST_SIGNAL_NAME}/`;

export function permitsIdReuse(policy: IdReusePolicy | undefined): boolean {
  return policy !== undefined && policy !== 'never';
}

/** A start without a signal. The workflow consumes it without any effect. */
export function createStartRequestEvent(eventId: string): WorkflowEvent {
  return { kind: 'signal', name: START_REQUEST_SIGNAL_NAME, eventId: `${START_REQUEST_SIGNAL_NAME}/${eventId}` };
}

/** The start stays with the signal, so that the signal can begin the next run if this one ends without reading it. */
export function createSignalWithStartEvent({ eventId, name, payload, start }: UnreadSignal): WorkflowEvent {
  return { kind: 'signal', name: SIGNAL_WITH_START_PREFIX + name, eventId, payload: { payload, start } };
}

/** Returns undefined for any other event. */
export function decodeStartRequest({
  eventId,
  name = '',
  payload,
}: WorkflowEvent): UnreadSignal | { readonly kind: 'start' } | undefined {
  if (name === START_REQUEST_SIGNAL_NAME) return { kind: 'start' };
  if (!name.startsWith(SIGNAL_WITH_START_PREFIX)) return undefined;
  const given = (payload ?? {}) as { readonly payload?: unknown; readonly start?: SignalWithStartRequest };
  const signal = name.slice(SIGNAL_WITH_START_PREFIX.length);
  return { kind: 'signal', eventId, name: signal, payload: given.payload, start: given.start };
}
