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

/** An event that the workflow's code never sees. The run records `startIds` as starts that it has taken. */
export interface StartItem {
  readonly kind: 'start';
  readonly startIds: readonly string[];
  /** Lets a start that follows a cancellation or termination begin the next run. */
  readonly start?: SignalWithStartRequest | undefined;
  readonly eventId: string;
}

/** The stored id of a start without a signal. */
export function startRequestId(eventId: string): string {
  return `${START_REQUEST_SIGNAL_NAME}/${eventId}`;
}

export function isStartRequestId(storedId: string): boolean {
  return storedId.startsWith(startRequestId(''));
}

/** An event whose only effect is that the store remembers its id. */
export function createSeenIdEvent(storedId: string): WorkflowEvent {
  return { kind: 'signal', name: START_REQUEST_SIGNAL_NAME, eventId: storedId };
}

export function createTakenStartsEvent(
  eventId: string,
  startIds: readonly string[],
  start?: SignalWithStartRequest,
): WorkflowEvent {
  return { ...createSeenIdEvent(startRequestId(eventId)), payload: { startIds, ...(start && { start }) } };
}

/** The start stays with the signal, so that the signal can begin the next run if this one ends without reading it. */
export function createSignalWithStartEvent({ eventId, name, payload, start, accepted }: UnreadSignal): WorkflowEvent {
  return {
    kind: 'signal',
    name: SIGNAL_WITH_START_PREFIX + name,
    eventId,
    payload: { payload, start },
    ...(accepted && { accepted }),
  };
}

/** Returns undefined for any other event. */
export function decodeStartRequest({
  eventId,
  name = '',
  payload,
  seq,
  accepted,
}: WorkflowEvent & { readonly seq?: number }): UnreadSignal | StartItem | undefined {
  if (name === START_REQUEST_SIGNAL_NAME) {
    const { startIds, start } = (payload ?? {}) as Partial<StartItem>;
    return { kind: 'start', startIds: Array.isArray(startIds) ? startIds : [], start, eventId };
  }
  if (!name.startsWith(SIGNAL_WITH_START_PREFIX)) return undefined;
  const given = (payload ?? {}) as { readonly payload?: unknown; readonly start?: SignalWithStartRequest };
  const signal = name.slice(SIGNAL_WITH_START_PREFIX.length);
  return {
    kind: 'signal',
    eventId,
    name: signal,
    payload: given.payload,
    start: given.start,
    seq,
    ...(accepted && { accepted }),
  };
}
