// Brings the events of a topic together with the callbacks that have their key, in whichever order they come.
//
// Each key has a log, which is the inbox of a controller. A trigger and a workflow both append to it and then read it,
// so at least one sees the other, and wakes the workflow. The workflow then takes an event from the log. Until the first
// callback has the key, there is no controller, and the store buffers the events as it does early signals.
import { days, hours } from '../../core/base/options.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { sendCommand } from '../records/controller-commands.js';
import type { Controller } from '../records/controller-record.js';
import { decodeEvent } from '../records/inbox-item.js';
import { createCallbackWakeUp } from '../records/barrier-event.js';
import { withoutCodec } from '../records/stored-records.js';
import { shortHash } from '../values/run-values.js';

/** Followed by the workflow name. The id is a hash of the callback's name and key. */
export const CALLBACK_KEY_RECORD_PREFIX = 'pulsework/callbacks/';
/** For each key. */
export const MAX_BUFFERED_EVENTS = 100;
/** A workflow may be paused or blocked over a weekend before it opens its callback. */
const LOG_RETENTION_MS = days(7);
const MIN_CLEANUP_INTERVAL_MS = hours(1);

export interface KeyEvent {
  readonly kind: 'event';
  /** Identifies the message. */
  readonly eventId: string;
  readonly value?: unknown;
  /** The topic's schema has transformed the value, and must not run on it again. */
  readonly isTransformed?: true | undefined;
}

/** A callback of one run. A retry keeps its `answerName`. */
export interface KeyWaiter extends Pick<WorkflowRecord, 'id' | 'seed'> {
  readonly answerName: string;
}

type KeyFact =
  | KeyEvent
  | ({ readonly kind: 'waiting' } & KeyWaiter)
  | ({ readonly kind: 'taken'; readonly eventId: string } & KeyWaiter);
type LogEntry = KeyFact & { readonly atMs: number };

export function keyIdOf(callback: string, key: string): string {
  return shortHash([callback, key]);
}

/** Every method may be repeated after a store error. */
export class KeyLog {
  readonly #store: WorkflowStore;
  readonly #workflow: string;
  readonly #record: WorkflowKey;
  readonly #nowMs: number;

  constructor(store: WorkflowStore, workflow: string, keyId: string, nowMs: number) {
    this.#store = store;
    this.#workflow = workflow;
    this.#record = { name: CALLBACK_KEY_RECORD_PREFIX + workflow, id: keyId };
    this.#nowMs = nowMs;
  }

  /** @returns the ids of the workflows that have something to read, or `full` if the event is not stored */
  async addEvent(event: KeyEvent): Promise<readonly string[] | 'full'> {
    if (!(await this.#hold(event))) return 'full';
    const ids = new Set((await this.#read()).flatMap((entry) => (entry.kind === 'waiting' ? entry.id : [])));
    for (const id of ids) await this.#notify(id, event.eventId);
    return [...ids];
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
    const log = await this.#read();
    const isOwn = (entry: LogEntry): boolean =>
      entry.kind !== 'event' && entry.id === id && entry.answerName === answerName;
    const began = log.findIndex(isOwn);
    const used = log.filter((entry, i) => entry.kind === 'taken' && !isOwn(entry) && (i < began || entry.id === id));
    return untakenEvents([...log.filter(({ kind }) => kind === 'event'), ...used]);
  }

  take({ eventId }: KeyEvent, waiter: KeyWaiter): Promise<void> {
    return this.#append({ kind: 'taken', eventId, ...waiter });
  }

  /** A store does not show the events that it buffers, so those take numbered places. */
  async #hold(event: KeyEvent): Promise<boolean> {
    const log = await this.#read();
    if (log.some((entry) => entry.kind === 'event' && entry.eventId === event.eventId)) return true;
    if (untakenEvents(log).length >= MAX_BUFFERED_EVENTS) return false;
    const signal = { kind: 'signal', name: 'event', payload: { ...event, atMs: this.#nowMs } } as const;
    const times = { nowMs: this.#nowMs, keepMs: LOG_RETENTION_MS };
    for (let place = 0; place < MAX_BUFFERED_EVENTS; place++) {
      const eventId = log.length > 0 ? event.eventId : `early/${place}`;
      const answer = await this.#store.append(this.#record, { ...signal, eventId }, times);
      if (answer === 'ended') await this.#store.delete?.(this.#record);
      else if (answer === 'added' || log.length > 0) return true;
    }
    return false;
  }

  #append(fact: KeyFact): Promise<void> {
    const command = { eventId: shortHash(fact), command: { ...fact, atMs: this.#nowMs }, nowMs: this.#nowMs };
    return sendCommand(this.#store, this.#record, command, { state: null });
  }

  async #read(): Promise<readonly LogEntry[]> {
    return (await this.#store.inbox(this.#record, 0)).map(({ payload }) => payload as LogEntry);
  }

  async #notify(id: string, cause: unknown): Promise<void> {
    const marker = createCallbackWakeUp(this.#record.id, shortHash([this.#record.id, cause]));
    await this.#store.append({ name: this.#workflow, id }, marker, { nowMs: this.#nowMs, keepMs: 0 });
  }
}

function untakenEvents(log: readonly LogEntry[]): readonly KeyEvent[] {
  const taken = new Set(log.flatMap((entry) => (entry.kind === 'taken' ? entry.eventId : [])));
  return log.flatMap((entry) => (entry.kind === 'event' && !taken.has(entry.eventId) ? entry : []));
}

/** Removes old entries from a log. A paused or blocked workflow keeps the events that it has not read. */
export function createKeyLogController(
  { name: recordName, id: keyId }: WorkflowKey,
  deps: Pick<ActivationDependencies, 'store' | 'clock'>,
): Controller<null, LogEntry> {
  const name = recordName.slice(CALLBACK_KEY_RECORD_PREFIX.length);
  const isRunning = async ({ id, seed }: KeyWaiter): Promise<boolean> => {
    const record = await deps.store('reading a workflow', (store) => withoutCodec(store).get({ name, id }));
    return record?.seed === seed && !hasEnded(record.status);
  };
  const hasUnreadEvent = async ({ id }: KeyWaiter): Promise<boolean> => {
    const inbox = await deps.store('reading workflow events', (store) => store.inbox({ name, id }, 0));
    return inbox.map(decodeEvent).some((item) => item.kind === 'barrier' && item.callbackKey === keyId);
  };
  return async (state, log) => {
    const nowMs = deps.clock.now();
    const kept = new Set(log.filter(({ atMs }) => atMs + LOG_RETENTION_MS > nowMs));
    const [{ atMs: oldestMs } = { atMs: nowMs }] = kept;
    const nextRunAt = Math.max(oldestMs + LOG_RETENTION_MS, nowMs + MIN_CLEANUP_INTERVAL_MS);
    const latestWaiters = new Map(
      log.flatMap((entry) => (entry.kind === 'waiting' ? [[entry.id, entry] as const] : [])),
    );
    for (const waiter of kept.size < log.length ? latestWaiters.values() : []) {
      if (!(await isRunning(waiter))) continue;
      if (await hasUnreadEvent(waiter)) return { state, keptCommands: log, nextRunAt };
      kept.add(waiter);
    }
    return { state, keptCommands: [...kept], nextRunAt: kept.size > 0 ? nextRunAt : undefined };
  };
}
