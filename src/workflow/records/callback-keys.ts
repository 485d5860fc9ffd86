// Brings the events of a topic together with the callbacks that have their key, in whichever order they come.
//
// Each key has a log, which is the inbox of a controller. A trigger and a workflow both append to it and then read it,
// so at least one sees the other, and wakes the workflow. The workflow then takes an event from the log. Until the first
// callback has the key, there is no controller, and the store buffers the events as it does early signals.
import { days } from '../../core/base/options.js';
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import { shortHash } from '../values/run-values.js';
import { createCallbackWakeUp } from './barrier-event.js';
import { commandsOf } from './controller-record.js';
import { sendCommand } from './controllers.js';
import { recordKeyOf } from './record-kinds.js';
import type { StoreCalls, StoreConnection } from './store-calls.js';

/** For each key. */
export const MAX_BUFFERED_EVENTS = 100;
/** A workflow may be paused or blocked over a weekend before it opens its callback. */
export const KEY_LOG_RETENTION_MS: number = days(7);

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
export type KeyLogEntry = KeyFact & { readonly atMs: number };

export function keyIdOf(callback: string, key: string): string {
  return shortHash([callback, key]);
}

export class CallbackKeys {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** @returns the ids of the workflows that have something to read, or `full` if the event is not stored */
  addEvent(workflow: string, keyId: string, event: KeyEvent): Promise<readonly string[] | 'full'> {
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
      take: (event, waiter) => this.#calls.write(label, (connection) => logOf(connection).take(event, waiter)),
    };
  }
}

export type CallbackKey = Pick<KeyLog, 'addWaiter' | 'eventsFor' | 'take'>;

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

  /** @returns the ids of the workflows that have something to read, or `full` if the event is not stored */
  async addEvent(event: KeyEvent): Promise<readonly string[] | 'full'> {
    if (!(await this.#buffer(event))) return 'full';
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
    const isOwn = (entry: KeyLogEntry): boolean =>
      entry.kind !== 'event' && entry.id === id && entry.answerName === answerName;
    const began = log.findIndex(isOwn);
    const used = log.filter((entry, i) => entry.kind === 'taken' && !isOwn(entry) && (i < began || entry.id === id));
    return untakenEvents([...log.filter(({ kind }) => kind === 'event'), ...used]);
  }

  take({ eventId }: KeyEvent, waiter: KeyWaiter): Promise<void> {
    return this.#append({ kind: 'taken', eventId, ...waiter });
  }

  /** A store does not show the events that it buffers, so those take numbered places. */
  async #buffer(event: KeyEvent): Promise<boolean> {
    const log = await this.#read();
    if (log.some((entry) => entry.kind === 'event' && entry.eventId === event.eventId)) return true;
    if (untakenEvents(log).length >= MAX_BUFFERED_EVENTS) return false;
    const signal = { kind: 'signal', name: 'event', payload: { ...event, atMs: this.#nowMs } } as const;
    const times = { nowMs: this.#nowMs, keepMs: KEY_LOG_RETENTION_MS };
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

  async #read(): Promise<readonly KeyLogEntry[]> {
    return commandsOf(await this.#store.inbox(this.#record, 0));
  }

  async #notify(id: string, cause: unknown): Promise<void> {
    const wakeUp = createCallbackWakeUp(this.#record.id, shortHash([this.#record.id, cause]));
    await this.#store.append({ name: this.#workflow, id }, wakeUp, { nowMs: this.#nowMs, keepMs: 0 });
  }
}

function untakenEvents(log: readonly KeyLogEntry[]): readonly KeyEvent[] {
  const taken = new Set(log.flatMap((entry) => (entry.kind === 'taken' ? entry.eventId : [])));
  return log.flatMap((entry) => (entry.kind === 'event' && !taken.has(entry.eventId) ? entry : []));
}
