// The ids under which events are stored, and how long they count. The store drops an event whose id it remembers.
//
// An id is remembered for as long as its event counts. `continueAsNew`, id reuse and retries keep the latest ids, but a
// retry forgets the signals and updates that it does not keep. A fork remembers those that it copies. A deletion
// forgets everything.
import { MIN_INITIAL_FORMAT_BY_RULE } from '../../../core/formats/journal-features.js';
import { formatOfEntry, noteOf, type JournalEntry, type JournalNote } from '../../../core/formats/workflow-journal.js';
import type { RestoredWorkflow, WorkflowEvent, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { MAX_CONSUMED_EVENT_IDS } from '../../../ports/workflow/workflow-state.js';
import { isIdFromWorkflow } from '../../events/workflow-ids.js';
import { decodeEvent } from './inbox-item.js';
import { createSeenIdEvent, createTakenStartsEvent } from '../internal/waiting-starts.js';
import { signalNameForUpdate, updateNameOf } from './update-events.js';

/** How many starts a run passes on to its continuation or retry, for handles that do not know their run yet. */
const MAX_CARRIED_START_IDS = 100;

type History = Pick<RestoredWorkflow, 'journal' | 'inbox'>;

interface Message {
  readonly eventId: string;
  /** The name of the signal, which for an update has a prefix. */
  readonly name: string;
}

/**
 * Callers choose event ids, so the stored id also holds the name of a signal, or the kind of another event. Ids that
 * cannot collide keep the form of earlier releases. All others begin with a slash, which those never do.
 */
export function storedEventId(event: WorkflowEvent): string {
  const { kind, name = '', eventId } = event;
  if (kind === 'signal') {
    return (updateNameOf(event) ?? name).includes('/') ? `/${JSON.stringify([name, eventId])}` : releasedEventId(event);
  }
  const isUnique = kind === 'child-ended' || isIdFromWorkflow(eventId) || eventId.startsWith(`/${kind}/`);
  return isUnique || (kind === 'cancel' && !eventId.includes('/')) ? eventId : `/${kind}/${eventId}`;
}

/**
 * Gives each published copy of a step's or child's result its own stored id. After a database restore, an old copy can
 * arrive before its request and is dropped, so it must not suppress the next one. A true repeat finds its command closed.
 */
export function storedIdOfCopy(storedId: string, event: WorkflowEvent): string {
  if (event.publishedMs === undefined) return storedId;
  const item = decodeEvent(event);
  const copyId = `${storedId}/${event.publishedMs}`;
  if (item.kind === 'child-ended') return copyId;
  if (item.kind !== 'step-done' || item.reply.hasBegun === true || item.reply.isExpired === true) return storedId;
  // The id must match `SINGLE_RUN_EVENT_ID_PATTERNS`, or replies would displace the remembered ids of signals.
  return copyId.startsWith('/step-done/') ? copyId : `/step-done/${copyId}`;
}

/** Reverses `storedEventId` and `releasedEventId` for a signal. */
export function givenIdOfSignal({ name = '', eventId: storedId }: WorkflowEvent): string {
  if (storedId.startsWith(`${name}/`)) return storedId.slice(name.length + 1);
  return storedId.startsWith('/["') ? (JSON.parse(storedId.slice(1)) as [string, string])[1] : storedId;
}

/** The id under which earlier releases store an event. */
export function releasedEventId({ kind, name = '', eventId }: WorkflowEvent): string {
  return kind === 'signal' ? `${name}/${eventId}` : eventId;
}

/** Whether the workflow may remember this event under the id of earlier releases. */
export function mayHoldReleasedId(snapshot: WorkflowSnapshot, event: WorkflowEvent): boolean {
  const ids = messagesIn(snapshot).flatMap(({ eventId, name }) => (name === event.name ? eventId : []));
  if (ids.includes(storedEventId(event))) return false;
  const isReleasedRun = snapshot.record.startId === undefined || !recordsEventIds(snapshot.journal);
  return isReleasedRun || ids.includes(releasedEventId(event));
}

export function recordsEventIds([first]: readonly JournalEntry[]): boolean {
  return first === undefined || formatOfEntry(first) >= MIN_INITIAL_FORMAT_BY_RULE.recordsEventIds;
}

/** The starts that joined the run, oldest first. Any signal may have come with a start. */
export function takenStartIds(history: History): readonly string[] {
  const noted = history.journal.flatMap((entry) => (entry.kind === 'command' ? (entry.startIds ?? []) : []));
  const pending = (history.inbox ?? [])
    .map(decodeEvent)
    .flatMap((item) => (item.kind === 'start' ? item.startIds : []));
  return [...new Set([...noted, ...pending, ...messageIdsIn(history)])];
}

/** The event that tells a continuation or retry about the starts that joined the run, if any did. */
export function createStartCarryOverEvent(source: WorkflowSnapshot, unique: string): WorkflowEvent | undefined {
  const startIds = takenStartIds(source).filter((id) => id !== source.record.startId);
  return startIds.length === 0 ? undefined : createTakenStartsEvent(unique, startIds.slice(-MAX_CARRIED_START_IDS));
}

export interface RerunFacts {
  readonly permitsIdReuse: boolean;
  /** Whether the new run keeps every signal of `source`. Older journals do not name the others. */
  readonly keepsAllSignals: boolean;
}

/** Adds to a retry or fork the event ids that it must remember. */
export function withEventIdsOf(source: WorkflowSnapshot, next: RestoredWorkflow, facts: RerunFacts): RestoredWorkflow {
  const isRetry = next.replacesSeed !== undefined;
  const kept = new Set(messageIdsIn(next));
  const forgetsEventIds = messageIdsIn(source).filter((id) => !kept.has(id));
  const isExact = facts.keepsAllSignals || recordsEventIds(source.journal);
  // A signal that is sent again must not be lost, unless forgetting could let a repeated start begin another run.
  const keepsEventIds = isRetry && (isExact || facts.permitsIdReuse);
  const starts = isRetry && facts.permitsIdReuse ? createStartCarryOverEvent(source, next.record.seed) : undefined;
  const inbox = [...(next.inbox ?? []), ...(starts === undefined ? [] : [starts])];
  if (keepsEventIds) return { ...next, inbox, keepsEventIds, forgetsEventIds };
  for (const { eventId } of inbox) kept.delete(eventId);
  const seen = [...kept].slice(-MAX_CONSUMED_EVENT_IDS).map(createSeenIdEvent);
  return { ...next, inbox: [...seen, ...inbox], keepsEventIds };
}

function messageIdsIn(history: History): readonly string[] {
  return messagesIn(history).map(({ eventId }) => eventId);
}

/** The signals and updates that a run has received, inherited or not yet read. */
export function messagesIn({ journal, inbox = [] }: History): readonly Message[] {
  const names = new Map(
    journal.flatMap((entry) => (entry.kind === 'command' ? [[entry.at, entry.name] as const] : [])),
  );
  const recorded = journal.flatMap((entry) =>
    entry.kind === 'completed' ? messagesInResult(entry, names.get(entry.at)) : messagesInNote(noteOf(entry)),
  );
  const unread = inbox
    .map(decodeEvent)
    .flatMap((item) => (item.kind === 'signal' || item.kind === 'update' ? messagesInNote(item) : []));
  return [...recorded, ...unread];
}

function messagesInNote(note: JournalNote | undefined): readonly Message[] {
  if (note?.kind === 'signal') return toMessage(note.eventId, note.name);
  if (note?.kind === 'update') return toMessage(note.id, signalNameForUpdate(note.name));
  if (note?.kind === 'answers') return note.answers.flatMap(({ id, name }) => toMessage(id, signalNameForUpdate(name)));
  if (note?.kind === 'unread') return note.signals;
  if (note?.kind !== 'origin') return [];
  if (note.turns !== undefined) {
    return note.turns.flatMap(({ message, result, name }) => [
      ...messagesInNote(message),
      ...messagesInResult(result, name),
    ]);
  }
  return note.results.flatMap((result) => {
    if (!('place' in result)) return messagesInNote(result);
    return messagesInResult(result.entry, result.name);
  });
}

function messagesInResult(entry: JournalEntry | undefined, name: string | undefined): readonly Message[] {
  return entry?.kind === 'completed' ? (entry.eventIds ?? [entry.eventId]).flatMap((id) => toMessage(id, name)) : [];
}

function toMessage(eventId: string | undefined, name = ''): readonly Message[] {
  return eventId === undefined ? [] : [{ eventId, name }];
}
