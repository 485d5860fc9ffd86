// For a workflow whose id can be reused, each start is also an event in the inbox. The store then recognizes a repeated
// start by its event id, like a repeated signal, even after later runs.
import type { SignalWithStartRequest, UnreadSignal } from '../../core/records/workflow-journal.js';
import type { WorkflowEvent } from '../../ports/workflow-store.js';
import type { IdReusePolicy } from '../define/definition.js';
import { hasStartOptions } from './start-options.js';

const START_REQUEST_SIGNAL_NAME = 'pulsework/start';
const SIGNAL_WITH_START_PREFIX = `${START_REQUEST_SIGNAL_NAME}/`;
/**
 * Release 1.1.0 consumes a start that follows a cancellation. It keeps a signal, so a start with options is stored as a
 * signal of this name.
 */
export const NEXT_START_SIGNAL_NAME = 'pulsework/next';

/** Release 1.1.0 would begin a run from `start` at once, and without its timeout. */
interface StoredStart {
  readonly start?: SignalWithStartRequest | undefined;
  readonly startWithOptions?: SignalWithStartRequest | undefined;
}

export function toStoredStart(start: SignalWithStartRequest | undefined): StoredStart {
  return hasStartOptions(start) ? { startWithOptions: start } : { start };
}

export function fromStoredStart({ start, startWithOptions }: StoredStart): SignalWithStartRequest | undefined {
  return start ?? startWithOptions;
}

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
  const request = { ...createSeenIdEvent(startRequestId(eventId)), payload: { startIds, ...(start && { start }) } };
  if (start?.replaces !== true && !hasStartOptions(start)) return request;
  return createSignalWithStartEvent({ ...request, kind: 'signal', name: NEXT_START_SIGNAL_NAME });
}

/** The start stays with the signal, so that the signal can begin the next run if this one ends without reading it. */
export function createSignalWithStartEvent({ eventId, name, payload, start, accepted }: UnreadSignal): WorkflowEvent {
  return {
    kind: 'signal',
    name: SIGNAL_WITH_START_PREFIX + name,
    eventId,
    payload: { payload, ...toStoredStart(start) },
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
  if (name === START_REQUEST_SIGNAL_NAME) return toStartItem(eventId, payload);
  if (!name.startsWith(SIGNAL_WITH_START_PREFIX)) return undefined;
  const given = (payload ?? {}) as { readonly payload?: unknown } & StoredStart;
  const signal = name.slice(SIGNAL_WITH_START_PREFIX.length);
  if (signal === NEXT_START_SIGNAL_NAME) return toStartItem(eventId, given.payload);
  return {
    kind: 'signal',
    eventId,
    name: signal,
    payload: given.payload,
    start: fromStoredStart(given),
    seq,
    ...(accepted && { accepted }),
  };
}

function toStartItem(eventId: string, payload: unknown): StartItem {
  const { startIds, start } = (payload ?? {}) as Partial<StartItem>;
  return { kind: 'start', startIds: Array.isArray(startIds) ? startIds : [], start, eventId };
}
