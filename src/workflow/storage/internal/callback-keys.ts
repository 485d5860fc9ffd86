// Brings the events of a topic together with the callbacks that have their key, in whichever order they come.
//
// Each key has a log, which is the inbox of a controller. A trigger and a workflow both append to it and then read it,
// so at least one sees the other, and wakes the workflow. The workflow then takes an event from the log. Until the first
// callback has the key, there is no controller, and the store buffers the events as it does early signals.
import { days, minutes } from '../../../core/base/options.js';
import type { LRUCache } from 'lru-cache';
import { sizedCache } from '../../../core/base/bounded.js';
import type { InboxEvent, WorkflowKey, WorkflowRecord, WorkflowStore } from '../../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../../events/workflow-ids.js';
import { shortHash } from '../../values/run-values.js';
import { createCallbackWakeUp } from '../events/barrier-event.js';
import { sendCommand } from './controllers.js';
import { recordKeyOf } from './record-kinds.js';
import type { StoreCalls, StoreConnection } from '../store-calls.js';

/** For each key. */
export const MAX_BUFFERED_EVENTS = 100;
/** A workflow may be paused or blocked over a weekend before it opens its callback. */
export const KEY_LOG_RETENTION_MS: number = days(7);
const MIN_ENTRIES_TO_COPY = 16;
/** A copy does not notice that the controller has removed expired entries. */
const MAX_COPY_AGE_MS = minutes(1);
const MAX_BYTES_OF_COPIES = 16 * 2 ** 20;
const COPIES_BY_STORE = new WeakMap<WorkflowStore, LRUCache<string, LogCopy>>();

export const LATE_ANSWER_WARNING =
  'workflow callback had closed when its answer arrived; the event is kept for 7 days, for a retry or the next callback with its key';
export const EXPIRED_ANSWER_WARNING =
  'workflow callback event expired unread: no callback took it within 7 days; return skip() from "key" for events that no workflow needs';

export interface KeyEventValue {
  readonly value?: unknown;
  /** The topic's schema has transformed the value, and must not run on it again. */
  readonly isTransformed?: true | undefined;
}

/** The workflow versions for which a worker has read a message, if it was forwarded. The others have their own event. */
export type KeyEventAudience = { readonly except: readonly number[] } | { readonly only: number };

export interface KeyEvent extends KeyEventValue {
  readonly kind: 'event';
  /** Identifies the message. */
  readonly eventId: string;
  /** The topic and the id of the message, for logs. Release 1.2 stores none of the following fields. */
  readonly source?: string | undefined;
  readonly publishedMs?: number | undefined;
  /** For the versions whose topic schemas have another output. */
  readonly olderValues?: readonly (KeyEventValue & { readonly version: number })[] | undefined;
  readonly audience?: KeyEventAudience | undefined;
}

interface AddedEvent {
  /** The workflows that have something to read. */
  readonly notifiedIds: readonly string[];
  /** The last workflow that waited for the key, if all have ended without the event. */
  readonly missedId: string | undefined;
}

/** Returns undefined if the event is meant for other versions. */
export function valueForVersion(event: KeyEvent, version: number): KeyEventValue | undefined {
  const { audience = { except: [] }, olderValues } = event;
  if ('only' in audience ? audience.only !== version : audience.except.includes(version)) return undefined;
  return olderValues?.find((each) => each.version === version) ?? event;
}

/** A callback of one run. A retry keeps its `answerName`. */
export interface KeyWaiter extends Pick<WorkflowRecord, 'id' | 'seed'> {
  readonly answerName: string;
}

type KeyFact =
  | KeyEvent
  | ({ readonly kind: 'waiting' } & KeyWaiter)
  | ({ readonly kind: 'taken'; readonly eventId: string } & KeyWaiter);
export type KeyLogEntry = KeyFact & { readonly atMs: number };

export function keyIdOf(callback: string, key: string): string {
  return shortHash([callback, key]);
}

export class CallbackKeys {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** @returns `full` if the event is not stored */
  addEvent(workflow: string, keyId: string, event: KeyEvent): Promise<AddedEvent | 'full'> {
    return this.#calls.write('storing the answer to a callback', ({ store, now }) =>
      new KeyLog(store, workflow, keyId, now()).addEvent(event),
    );
  }

  /** The workflow's side of one key. */
  of(workflow: string, keyId: string): CallbackKey {
    const label = 'matching a callback with its events';
    const logOf = ({ store, now }: StoreConnection): KeyLog => new KeyLog(store, workflow, keyId, now());
    return {
      addWaiter: (waiter) => this.#calls.write(label, (connection) => logOf(connection).addWaiter(waiter)),
      eventsFor: (waiter) => this.#calls.read(label, (connection) => logOf(connection).eventsFor(waiter)),
      missedEvent: (eventId) => this.#calls.read(label, (connection) => logOf(connection).missedEvent(eventId)),
      take: (event, waiter) => this.#calls.write(label, (connection) => logOf(connection).take(event, waiter)),
    };
  }
}

export type CallbackKey = Pick<KeyLog, 'addWaiter' | 'eventsFor' | 'missedEvent' | 'take'>;

/** Every method may be repeated after a store error. */
class KeyLog {
  readonly #store: WorkflowStore;
  readonly #workflow: string;
  readonly #record: WorkflowKey;
  readonly #nowMs: number;

  constructor(store: WorkflowStore, workflow: string, keyId: string, nowMs: number) {
    this.#store = store;
    this.#workflow = workflow;
    this.#record = recordKeyOf('callbackKey', workflow, keyId);
    this.#nowMs = nowMs;
  }

  /** @returns `full` if the event is not stored */
  async addEvent(event: KeyEvent): Promise<AddedEvent | 'full'> {
    if (!(await this.#buffer(event))) return 'full';
    const ids = new Set((await this.#read()).entries.flatMap((entry) => (entry.kind === 'waiting' ? entry.id : [])));
    const notifiedIds: string[] = [];
    for (const id of ids) if (await this.#notify(id, storedIdOf(event))) notifiedIds.push(id);
    const isMissed = ids.size > 0 && notifiedIds.length === 0 && (await this.missedEvent(event.eventId)) !== undefined;
    return { notifiedIds, missedId: isMissed ? [...ids].at(-1) : undefined };
  }

  /** @returns whether the workflow has something to read */
  async addWaiter(waiter: KeyWaiter): Promise<boolean> {
    await this.#append({ kind: 'waiting', ...waiter });
    const hasEvents = (await this.eventsFor(waiter)).length > 0;
    if (hasEvents) await this.#notify(waiter.id, waiter);
    return hasEvents;
  }

  /** An event answers one callback in each workflow that waits for it, and none that begins after it was taken. */
  async eventsFor({ id, answerName }: KeyWaiter): Promise<readonly KeyEvent[]> {
    const log = (await this.#read()).entriesFor(id);
    const isOwn = (entry: KeyLogEntry): boolean =>
      entry.kind !== 'event' && entry.id === id && entry.answerName === answerName;
    const began = log.findIndex(isOwn);
    const used = log.filter((entry, i) => entry.kind === 'taken' && !isOwn(entry) && (i < began || entry.id === id));
    // Other workflows receive the same values.
    return structuredClone(untakenEvents([...log.filter(({ kind }) => kind === 'event'), ...used]));
  }

  /**
   * Returns an unread event, unless it repeats the answer of the last callback: providers send some events twice.
   * @param eventId @default the latest
   */
  async missedEvent(eventId?: string): Promise<KeyEvent | undefined> {
    const log = (await this.#read()).entriesFor();
    const event = untakenEvents(log).findLast((each) => eventId === undefined || each.eventId === eventId);
    const last = log.findLast(({ kind }) => kind !== 'event');
    if (event === undefined || last?.kind !== 'taken') return event;
    const answers = log.flatMap((each) => (each.kind === 'event' && each.eventId === last.eventId ? each : []));
    return answers.some(({ value }) => JSON.stringify(value) === JSON.stringify(event.value)) ? undefined : event;
  }

  take({ eventId }: KeyEvent, waiter: KeyWaiter): Promise<void> {
    return this.#append({ kind: 'taken', eventId, ...waiter });
  }

  /** A store does not show the events that it buffers, so those take numbered places. */
  async #buffer(event: KeyEvent): Promise<boolean> {
    const log = (await this.#read()).entriesFor();
    if (log.some((entry) => entry.kind === 'event' && storedIdOf(entry) === storedIdOf(event))) return true;
    if (new Set([...untakenEvents(log), event].map(({ eventId }) => eventId)).size > MAX_BUFFERED_EVENTS) return false;
    // The name is all that a store reports of a signal that has expired.
    const signal = { kind: 'signal', name: event.source ?? 'event', payload: { ...event, atMs: this.#nowMs } } as const;
    const times = { nowMs: this.#nowMs, keepMs: KEY_LOG_RETENTION_MS };
    for (let place = 0; place < MAX_BUFFERED_EVENTS; place++) {
      const eventId = log.length > 0 ? storedIdOf(event) : `early/${place}`;
      const answer = await this.#store.append(this.#record, { ...signal, eventId }, times);
      if (answer === 'ended') await this.#store.delete(this.#record);
      else if (answer === 'added' || log.length > 0) return true;
    }
    return false;
  }

  #append(fact: KeyFact): Promise<void> {
    const command = { eventId: shortHash(fact), command: { ...fact, atMs: this.#nowMs }, nowMs: this.#nowMs };
    return sendCommand(this.#store, this.#record, command, { state: null });
  }

  /** Fetches only the new part of a long log, together with the copy's last event, which proves that it is the same log. */
  async #read(): Promise<LogCopy> {
    const copies = COPIES_BY_STORE.getOrInsertComputed(this.#store, () => sizedCache<LogCopy>(MAX_BYTES_OF_COPIES));
    const key = workflowKeyString(this.#record);
    const known = copies.get(key);
    const copy = known !== undefined && this.#nowMs < known.expiresMs ? known : new LogCopy(this.#nowMs);
    const { last } = copy;
    const events = await this.#store.inbox(this.#record, last === undefined ? 0 : last.seq - 1);
    if (last !== undefined && JSON.stringify(events[0]) !== JSON.stringify(last)) {
      copies.delete(key);
      return this.#read();
    }
    for (const event of events) copy.add(event);
    // The cache ignores the new size of a value that it already holds.
    copies.delete(key);
    if (copy.entries.length >= MIN_ENTRIES_TO_COPY) copies.set(key, copy, { size: copy.bytes });
    return copy;
  }

  /** @returns false if the workflow has ended */
  async #notify(id: string, cause: unknown): Promise<boolean> {
    const wakeUp = createCallbackWakeUp(this.#record.id, shortHash([this.#record.id, cause]));
    const answer = await this.#store.append({ name: this.#workflow, id }, wakeUp, { nowMs: this.#nowMs, keepMs: 0 });
    return answer === 'added' || answer === 'known';
  }
}

/** A log in memory, indexed so that a workflow need not look at the entries of all the others. */
class LogCopy {
  readonly entries: KeyLogEntry[] = [];
  readonly expiresMs: number;
  last: InboxEvent | undefined;
  bytes = 0;
  /** The positions of each event, and of the first entry that has taken it. */
  readonly #sharedPositions: number[] = [];
  readonly #takenEventIds: Set<string> = new Set();
  readonly #positionsByWorkflow: Map<string, number[]> = new Map();
  #latestWorkflowId = '';

  constructor(nowMs: number) {
    this.expiresMs = nowMs + MAX_COPY_AGE_MS;
  }

  add(event: InboxEvent): void {
    if (event.seq <= (this.last?.seq ?? 0)) return;
    this.last = event;
    this.bytes += JSON.stringify(event).length;
    const entry = event.payload as KeyLogEntry;
    const position = this.entries.push(entry) - 1;
    if (entry.kind === 'event') return void this.#sharedPositions.push(position);
    if (entry.kind === 'taken' && !this.#takenEventIds.has(entry.eventId)) {
      this.#takenEventIds.add(entry.eventId);
      this.#sharedPositions.push(position);
    }
    this.#latestWorkflowId = entry.id;
    this.#positionsByWorkflow.set(entry.id, [...(this.#positionsByWorkflow.get(entry.id) ?? []), position]);
  }

  /** The shared entries and those of one workflow, in their order. */
  entriesFor(id: string = this.#latestWorkflowId): readonly KeyLogEntry[] {
    const positions = new Set([...this.#sharedPositions, ...(this.#positionsByWorkflow.get(id) ?? [])]);
    return [...positions].sort((one, other) => one - other).flatMap((position) => this.entries[position] ?? []);
  }
}

function storedIdOf({ eventId, audience }: KeyEvent): string {
  return audience === undefined ? eventId : shortHash([eventId, audience]);
}

export function untakenEvents(log: readonly KeyLogEntry[]): readonly KeyEvent[] {
  const taken = new Set(log.flatMap((entry) => (entry.kind === 'taken' ? entry.eventId : [])));
  return log.flatMap((entry) => (entry.kind === 'event' && !taken.has(entry.eventId) ? entry : []));
}
