// Holds a workflow's unconsumed events and selects the next one that can be applied.
import { noteEntry, type JournalEntry } from '../../core/records/workflow-journal.js';
import { carriedAnswers, updateName } from '../events/update-events.js';
import type { InboxEvent } from '../../ports/workflow-store.js';
import type { ChildEnd } from '../events/event-message.js';
import { replyEntry } from './remote-steps.js';
import type { StepDone } from '../../core/records/step-address.js';
import type { StepEnvironment } from '../replay/step-end.js';
import type { Execution } from '../replay/execution.js';
import { checkedStored } from '../define/planned-workflow.js';

/** Updates and permits travel as signals whose names have this prefix. */
const INTERNAL_PREFIX = 'pulsework/';

export interface ConsumedEvent {
  readonly event: InboxEvent;
  /** Undefined if the event has no effect. */
  readonly entry?: JournalEntry | undefined;
  /** Why a signal was dropped. */
  readonly dropped?: string | undefined;
}

export class Inbox {
  #events: readonly InboxEvent[];
  #seen: number;
  readonly #withheld = new Set<string>();

  constructor(events: readonly InboxEvent[]) {
    this.#events = events;
    this.#seen = events.at(-1)?.seq ?? 0;
  }

  /** The `seq` of the latest event fetched. */
  get seen(): number {
    return this.#seen;
  }

  get events(): readonly InboxEvent[] {
    return this.#events;
  }

  has(kind: InboxEvent['kind']): boolean {
    return this.#events.some((event) => event.kind === kind);
  }

  async fetch(read: (afterSeq: number) => Promise<readonly InboxEvent[]>): Promise<void> {
    const events = await read(this.#seen);
    this.#events = [...this.#events, ...events];
    this.#seen = events.at(-1)?.seq ?? this.#seen;
  }

  /** Removes and returns the first applicable event. Signals stay until the workflow waits for them. */
  async next(execution: Execution, facts: StepEnvironment): Promise<ConsumedEvent | undefined> {
    for (const event of this.#events) {
      const taken = await this.#take(event, execution, facts);
      if (taken === undefined) continue;
      this.#events = this.#events.filter((other) => other !== event);
      return { event, ...taken };
    }
    return undefined;
  }

  /** Once `next` finds nothing, an open wait for a buffered signal has lost a race. Returns each such name once. */
  newlyBufferedSignals(execution: Execution): readonly string[] {
    if (!this.has('signal') || execution.reused?.isActive === true) return [];
    const awaited = new Set(execution.open.filter(({ kind }) => kind === 'signal').map(({ name }) => name));
    const names = [...awaited].filter(
      (name) =>
        !this.#withheld.has(name) && this.#events.some((event) => event.kind === 'signal' && event.name === name),
    );
    for (const name of names) this.#withheld.add(name);
    return names;
  }

  /** Returns a note with the callers' signals that were not consumed, if there are any. */
  unreadNote(atMs: number): readonly JournalEntry[] {
    const signals = this.#events.flatMap(({ kind, eventId, name = '', payload }) =>
      kind === 'signal' && !name.startsWith(INTERNAL_PREFIX) ? { kind, eventId, name, payload } : [],
    );
    return signals.length === 0 ? [] : [noteEntry({ kind: 'unread', signals }, atMs)];
  }

  /** Removes and returns the update answers of the previous run. */
  takeAnswers(run: number, atMs: number): ConsumedEvent | undefined {
    const event = this.#events.find((each) => (carriedAnswers(each)?.run ?? run) < run);
    if (event === undefined) return undefined;
    this.#events = this.#events.filter((other) => other !== event);
    const answers = carriedAnswers(event)?.answers ?? [];
    return { event, entry: noteEntry({ kind: 'answers', answers, isCarried: true }, atMs) };
  }

  #take(
    event: InboxEvent,
    execution: Execution,
    facts: StepEnvironment,
  ): Omit<ConsumedEvent, 'event'> | undefined | Promise<Omit<ConsumedEvent, 'event'> | undefined> {
    const { nowMs: atMs } = facts;
    switch (event.kind) {
      case 'signal':
        if (execution.reused?.isActive === true) return undefined;
        return (updateName(event) === undefined ? signalled : updated)(event, execution, atMs);
      case 'cancel':
        if (execution.continues) return undefined;
        return execution.acceptsCancellation ? { entry: { kind: 'cancelled', atMs } } : {};
      case 'resume':
        return execution.open.some(({ stuck }) => stuck) ? { entry: { kind: 'resumed', atMs } } : {};
      case 'child-ended':
        return { entry: childEnded(event.payload as ChildEnd, execution, atMs) };
      case 'step-done':
        return replyEntry(event.payload as StepDone, execution, facts).then((entry) => ({ entry }));
      case 'terminate':
        return undefined;
    }
  }
}

async function signalled(
  { name = '', payload }: InboxEvent,
  execution: Execution,
  atMs: number,
): Promise<Omit<ConsumedEvent, 'event'> | undefined> {
  const waiting = execution.signalWait(name);
  if (waiting?.work.command !== 'signal') return undefined;
  const checked = await checkedStored(waiting.work.schema, payload);
  if ('problem' in checked) return { dropped: checked.problem };
  const value = payload === undefined ? {} : { value: payload };
  return { entry: { kind: 'completed', at: waiting.at, atMs, ...value } };
}

/** An update stays in the inbox until the method registers its handler. */
async function updated(
  event: InboxEvent,
  execution: Execution,
  atMs: number,
): Promise<Omit<ConsumedEvent, 'event'> | undefined> {
  const { eventId: id, payload: value } = event;
  const name = updateName(event) ?? '';
  if (execution.updates.has(id)) return {};
  if (!execution.acceptsUpdates) return undefined;
  const { updates = {}, version } = execution.workflow.options;
  const checked = Object.hasOwn(updates, name)
    ? await checkedStored(updates[name]?.input, value)
    : { problem: `version ${version} of the workflow does not declare it` };
  if ('problem' in checked) {
    const error = { name: 'Error', message: checked.problem };
    return { entry: noteEntry({ kind: 'answers', answers: [{ id, name, atMs, error, rejected: true }] }, atMs) };
  }
  return execution.updates.handlers.has(name)
    ? { entry: noteEntry({ kind: 'update', id, name, value }, atMs) }
    : undefined;
}

function childEnded({ run, at, value, error }: ChildEnd, execution: Execution, atMs: number): JournalEntry | undefined {
  const command = execution.commands[at];
  if (run !== execution.record.run || command?.kind !== 'child' || command.state !== 'open') return undefined;
  if (error !== undefined) return { kind: 'failed', at, atMs, error };
  return { kind: 'completed', at, atMs, ...(value !== undefined && { value }) };
}
