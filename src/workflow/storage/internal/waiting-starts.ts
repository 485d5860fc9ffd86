// A *waiting start* is a confirmed start that cannot begin its run yet, because an earlier run still has the id. This
// file reads and writes the three places in which one is stored, and `intake/next-run.ts` decides what it does.
//
// 1. The inbox. If a workflow's id can be reused, each start is also an event there. The store then recognizes a repeated
//    start by its event id, like a repeated signal, even after later runs.
// 2. A journal note. The last write of a run moves its unread signals there, each with the start that it came with.
// 3. The `nextRun` controller. It contains both halves of a replacement before either reaches the inbox.
import type { MessageProperties } from '../../../core/message/properties.js';
import { ENGINE_SIGNAL_NAMES, ENGINE_SIGNAL_PREFIXES } from '../../../core/formats/engine-signals.js';
import {
  hasEnded,
  noteOf,
  type SignalWithStartRequest,
  type UnreadSignal,
} from '../../../core/formats/workflow-journal.js';
import type {
  WorkflowEvent,
  InboxEvent,
  WorkflowKey,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';
import type { StartEvent } from '../../events/event-message.js';
import { Controllers } from './controllers.js';
import { recordKeyOf } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';

/** Release 1.1.0 notes no position for an ordinary signal. */
const SEQ_STEP = 1e-6;

// 1. In the inbox

/** Releases 1.2.0 to 1.9.0 store a start with options as `startWithOptions`. */
interface StoredStart {
  readonly start?: SignalWithStartRequest | undefined;
  readonly startWithOptions?: SignalWithStartRequest | undefined;
}

function fromStoredStart({ start, startWithOptions }: StoredStart): SignalWithStartRequest | undefined {
  return start ?? startWithOptions;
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
  return `${ENGINE_SIGNAL_NAMES.start}/${eventId}`;
}

export function isStartRequestId(storedId: string): boolean {
  return storedId.startsWith(startRequestId(''));
}

/** An event whose only effect is that the store remembers its id. */
export function createSeenIdEvent(storedId: string): WorkflowEvent {
  return { kind: 'signal', name: ENGINE_SIGNAL_NAMES.start, eventId: storedId };
}

/** Tells a new run about a start that waited for it. The start keeps its id, and can begin no further run. */
export function createJoinedStartEvent({ eventId, startIds }: StartItem): WorkflowEvent {
  return { ...createSeenIdEvent(eventId), payload: { startIds } };
}

/** @param start without it, the event only lists the starts that have joined the run */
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
    name: ENGINE_SIGNAL_PREFIXES.signalWithStart + name,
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
  if (name === ENGINE_SIGNAL_NAMES.start) return toStartItem(eventId, payload);
  if (!name.startsWith(ENGINE_SIGNAL_PREFIXES.signalWithStart)) return undefined;
  const given = (payload ?? {}) as { readonly payload?: unknown } & StoredStart;
  const signal = name.slice(ENGINE_SIGNAL_PREFIXES.signalWithStart.length);
  if (signal === ENGINE_SIGNAL_NAMES.nextStart) return toStartItem(eventId, given.payload);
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

/**
 * Returns the position of the cancellation or termination after which a start belongs to the next run. A later stop
 * withdraws the starts before it, unless it was sent through a handle of the stopped run.
 * @param recordedSeq the position of the latest cancellation in the journal
 */
export function seqOfDecidingStop(
  unreadStops: readonly Pick<InboxEvent, 'seq' | 'sparesNextRun'>[],
  recordedSeq: number | undefined,
): number | undefined {
  const withdrawing = unreadStops.findLast(({ sparesNextRun }) => sparesNextRun !== true);
  return withdrawing?.seq ?? recordedSeq ?? unreadStops[0]?.seq;
}

// 2. In a journal note

/** Returns a start that release 1.1.0 took for a signal to the inbox, with the signals after it. */
export function withNotedStarts<T extends WorkflowSnapshot>(snapshot: T): T {
  const { record, journal } = snapshot;
  const entry = hasEnded(record.status) ? journal.findLast((each) => noteOf(each)?.kind === 'unread') : undefined;
  const note = noteOf(entry);
  if (entry === undefined || note?.kind !== 'unread') return snapshot;
  const signals: UnreadSignal[] = [];
  const events: InboxEvent[] = [];
  for (const signal of note.signals) {
    const { atMs } = entry;
    const { seq = (events.at(-1)?.seq ?? 0) + SEQ_STEP } = signal;
    const start = fromStoredStart(signal);
    if (signal.name === ENGINE_SIGNAL_NAMES.nextStart) {
      events.push({ ...createSignalWithStartEvent(signal), seq, atMs });
    } else if (start === undefined && events.length > 0) events.push({ ...signal, seq, atMs });
    else signals.push(start === undefined ? signal : { ...signal, start });
  }
  return {
    ...snapshot,
    journal: journal.map((each) => (each === entry ? { ...entry, note: { ...note, signals } } : each)),
    inbox: [...events, ...snapshot.inbox].toSorted((one, other) => one.seq - other.seq),
  };
}

// 3. In the `nextRun` controller

export interface Replacement {
  readonly requestId: string;
  readonly event: StartEvent;
  readonly context: MessageProperties | undefined;
}

export type NextRunCommand =
  | ({ readonly kind: 'replace' } & Replacement)
  /** The start is in the workflow's inbox. */
  | { readonly kind: 'watch'; readonly requestId: string };

export type NextRunState = Record<string, never>;

export class WaitingStarts {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Call before the cancellation. If `watch` does not follow, the controller completes the replacement. */
  beginReplacement(key: WorkflowKey, replacement: Replacement): Promise<void> {
    return this.#send(key, { kind: 'replace', ...replacement });
  }

  /** Call once the start is in the inbox. */
  watch(key: WorkflowKey, requestId: string): Promise<void> {
    return this.#send(key, { kind: 'watch', requestId });
  }

  #send({ name, id }: WorkflowKey, command: NextRunCommand): Promise<void> {
    const event = { eventId: `${command.kind}/${command.requestId}`, command, nowMs: this.#calls.now() };
    const controllers = new Controllers<NextRunState, NextRunCommand>(this.#calls, 'nextRun');
    return controllers.send(recordKeyOf('nextRun', name, id), event, {});
  }
}

/** The replacement whose start may not have reached the inbox. Only the latest matters, because it replaces the others. */
export function findUnfinishedReplacement(commands: readonly NextRunCommand[]): Replacement | undefined {
  const latest = commands.findLast((command) => command.kind === 'replace');
  const isFinished = commands.some(({ kind, requestId }) => kind === 'watch' && requestId === latest?.requestId);
  return isFinished ? undefined : latest;
}
