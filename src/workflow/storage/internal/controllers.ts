// Reads controllers and sends them commands. A worker deletes an unused controller, so a command may have to create it
// again.
import { PulseworkError } from '../../../core/base/errors.js';
import { ignoreUnreadableData, isUnreadableData } from '../../../core/formats/workflow-codec.js';
import type {
  WorkflowFilter,
  WorkflowKey,
  WorkflowRecord,
  WorkflowStore,
} from '../../../ports/workflow/workflow-store.js';
import { commandsOf, decodeController, type ControllerSnapshot } from './controller-record.js';
import { STEP_LIMITER_NAME, recordNameOf, type ControllerKind } from './record-kinds.js';
import { Runs } from '../runs/runs.js';
import type { StoreCalls } from '../store-calls.js';
import {
  INTERNAL_RECORD_SEED,
  createRecordIfAbsent,
  createRecordWrite,
  ignoreLostLease,
  removeRecord,
} from '../stored-records.js';

/** A new controller is not deleted for a long time, so the second try succeeds unless the store is broken. */
const MAX_TRIES = 5;

const DEFAULT_LABELS = {
  sending: 'storing a workflow event',
  reading: 'reading a record',
  deleting: 'deleting a record',
};
const LABELS: Readonly<Record<ControllerKind, typeof DEFAULT_LABELS>> = {
  schedule: { sending: 'changing a schedule', reading: 'reading a schedule', deleting: 'deleting a schedule' },
  limiter: { ...DEFAULT_LABELS, sending: 'updating a workflow limiter' },
  stepLimiter: { ...DEFAULT_LABELS, sending: 'updating a workflow limiter' },
  arrivals: { ...DEFAULT_LABELS, sending: 'updating a workflow limiter' },
  triggers: { ...DEFAULT_LABELS, sending: 'storing a trigger message', reading: 'reading triggers' },
  callbackKey: DEFAULT_LABELS,
  nextRun: DEFAULT_LABELS,
};

/** These find the records of a kind across all workflow types. */
const ATTRIBUTES: Readonly<Partial<Record<ControllerKind, Readonly<Record<string, string>>>>> = {
  schedule: { 'pulsework.controller': 'schedule' },
};

export interface NewCommand<Command> {
  /** The controller drops a command whose id it has seen. */
  readonly eventId: string;
  readonly command: Command;
  readonly nowMs: number;
}

export interface StoredCommand<Command> {
  readonly command: Command;
  readonly seq: number;
  readonly atMs: number;
  readonly bytes: number;
}

export interface ControllerOutline extends WorkflowKey {
  readonly version: number;
  /** Increases with each pass. */
  readonly pass: number;
  readonly lastPassMs: number;
  /** When the next pass is due. */
  readonly wakeMs: number | undefined;
}

export class Controllers<State, Command> {
  readonly #calls: StoreCalls;
  readonly #kind: ControllerKind;

  constructor(calls: StoreCalls, kind: ControllerKind) {
    this.#calls = calls;
    this.#kind = kind;
  }

  /** @param initialState without it, a command for a missing controller is dropped */
  send(key: WorkflowKey, command: NewCommand<Command>, initialState?: State): Promise<void> {
    const create = initialState === undefined ? undefined : { state: initialState, attributes: ATTRIBUTES[this.#kind] };
    return this.#calls.write(LABELS[this.#kind].sending, ({ store }) => sendCommand(store, key, command, create));
  }

  /** @returns false if the controller does not exist, or is being deleted */
  async sendIfExists(key: WorkflowKey, command: NewCommand<Command>): Promise<boolean> {
    const answer = await this.#calls.write(LABELS[this.#kind].sending, ({ store }) =>
      appendCommand(store, key, command),
    );
    return answer === 'added' || answer === 'known';
  }

  /** Creates a controller that only workers with this workflow version lease. Has no effect if it exists. */
  async registerForVersion(key: WorkflowKey, version: number, state: State): Promise<void> {
    const record = { version, input: state, seed: INTERNAL_RECORD_SEED, attributes: {} };
    await this.#calls.write('registering triggers', async ({ store, now }) => {
      if (await store.start(key, record, now())) return;
      // An interrupted removal leaves an ended record, which takes no commands.
      await store.delete(key);
      await store.start(key, record, now());
    });
  }

  /** Returns undefined if the controller does not exist, or this process cannot decode it. */
  async getState(key: WorkflowKey): Promise<State | undefined> {
    const record = await this.#calls.read(LABELS[this.#kind].reading, ({ store }) =>
      store.get(key).catch(ignoreUnreadableData),
    );
    return record?.input as State | undefined;
  }

  /** Returns the error of a controller that this process cannot decode, and undefined if there is no controller. */
  read(key: WorkflowKey): Promise<ControllerSnapshot<State, Command> | Error | undefined> {
    return this.#calls.read(LABELS[this.#kind].reading, async ({ store }) => {
      try {
        const snapshot = await store.read(key);
        return snapshot?.record.status === 'running' ? decodeController<State, Command>(snapshot) : undefined;
      } catch (error) {
        if (isUnreadableData(error)) return error;
        throw error;
      }
    });
  }

  async commands(key: WorkflowKey): Promise<readonly Command[]> {
    return commandsOf(await this.#calls.read('reading workflow events', ({ store }) => store.inbox(key, 0)));
  }

  /** Commands that this process cannot decode have none of their fields. */
  async commandsAfter(key: WorkflowKey, seq: number): Promise<readonly StoredCommand<Partial<Command>>[]> {
    const events = await this.#calls.read(
      'reading workflow events',
      async ({ store, plain }) => (await store.inbox(key, seq).catch(ignoreUnreadableData)) ?? plain.inbox(key, seq),
    );
    return events.map((event) => ({
      command: event.payload as Partial<Command>,
      seq: event.seq,
      atMs: event.atMs,
      bytes: JSON.stringify(event).length,
    }));
  }

  async countCommands(key: WorkflowKey): Promise<number> {
    return (await this.#calls.read('reading workflow events', ({ plain }) => plain.inbox(key, 0))).length;
  }

  /** Omits controllers that are being deleted. A state that this process cannot decode has none of its fields. */
  async list(
    workflow: string,
    limit: number,
  ): Promise<readonly (ControllerOutline & { readonly state: Partial<State> })[]> {
    // This runs for each trigger message. Without a status, PostgreSQL would plan one query for every status.
    const filter: WorkflowFilter = { name: this.#nameFor(workflow), status: 'running', limit };
    const records = await this.#calls.read(LABELS[this.#kind].reading, ({ store }) => store.list(filter));
    return records.map((record) => ({ ...outlineOf(record), state: record.input as Partial<State> }));
  }

  /** Yields all controllers, oldest first. @param workflow may be omitted for schedules */
  async *outlinePages(workflow: string | undefined): AsyncGenerator<readonly ControllerOutline[]> {
    const name = workflow === undefined ? undefined : this.#nameFor(workflow);
    for await (const page of new Runs(this.#calls).outlinePages({ name, attributes: ATTRIBUTES[this.#kind] })) {
      yield page.map(outlineOf);
    }
  }

  #nameFor(workflow: string): string {
    return this.#kind === 'stepLimiter' ? STEP_LIMITER_NAME : recordNameOf(this.#kind, workflow);
  }

  /** Deletes a controller whose last pass has ended it. */
  async deleteEnded(key: WorkflowKey): Promise<void> {
    await this.#calls.write(DEFAULT_LABELS.deleting, ({ store }) => store.delete(key));
  }

  /**
   * Deletes a controller, unless a worker has leased it or has made a pass, or a command has arrived.
   * @param commandCount the number of commands that the caller has seen
   */
  removeIfUnchanged(outline: ControllerOutline, commandCount: number): Promise<boolean> {
    const key = { name: outline.name, id: outline.id };
    return this.#calls.write(LABELS[this.#kind].deleting, async ({ plain, now }) => {
      if (await plain.delete(key)) return true;
      const nowMs = now();
      // The lease ends at once, so that a worker which returns need not wait for it.
      const held = await plain.acquire(key, { owner: 'removal', nowMs, leaseMs: 0 });
      if (held?.record.run !== outline.pass || held.inbox.length !== commandCount) return false;
      const release = { seen: held.inbox.at(-1)?.seq ?? 0 };
      const end = createRecordWrite(held, nowMs, { change: { status: 'terminated' }, release });
      const answer = await plain.write(key, { ...end, unlessNewEvent: true }).catch(ignoreLostLease);
      return answer?.released === true && plain.delete(key);
    });
  }

  /** Deletes a controller in any state. */
  remove(key: WorkflowKey): Promise<boolean> {
    return this.#calls.write(LABELS[this.#kind].deleting, (connection) => removeRecord(connection, key));
  }
}

/** @param create without it, a command for a missing controller is dropped */
export async function sendCommand(
  store: WorkflowStore,
  key: WorkflowKey,
  command: NewCommand<unknown>,
  create?: { readonly state: unknown; readonly attributes?: Readonly<Record<string, string>> | undefined },
): Promise<void> {
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const answer = await appendCommand(store, key, command);
    if (answer === 'added' || answer === 'known' || create === undefined) return;
    if (answer === 'ended') await store.delete(key);
    await createRecordIfAbsent(store, key, create.state, command.nowMs, create.attributes);
  }
  throw new PulseworkError('STORE_FAILED', `store "${store.name}": the record "${key.name}" could not be created`);
}

function appendCommand(
  store: WorkflowStore,
  key: WorkflowKey,
  { eventId, command, nowMs }: NewCommand<unknown>,
): ReturnType<WorkflowStore['append']> {
  // A store would buffer a signal for a missing record, and answer as if the record existed.
  return store.append(key, { kind: 'resume', eventId, payload: command }, { nowMs, keepMs: 0 });
}

function outlineOf({ name, id, version, run, runStartedMs, wakeMs }: WorkflowRecord): ControllerOutline {
  return { name, id, version, pass: run, lastPassMs: runStartedMs, wakeMs };
}
