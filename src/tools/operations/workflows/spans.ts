// Turns a journal into spans for a graphical timeline: one for each command, and one for each other event.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import {
  mayOmitWaits,
  hasEnded,
  type CommandEntry,
  type CommandKind,
  type JournalEntry,
  type JournalError,
  type JournalNote,
  type StepHeartbeat,
  type MovedDeadline,
  type StreamWriter,
  type Wake,
} from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { isDelayedRun } from '../../../workflow/storage/runs/start-options.js';
import { describeWake } from '../../../workflow/storage/runs/wakes.js';

/** `kept` is a result from an earlier run. `abandoned` is a command that the workflow stopped waiting for. */
export type SpanState =
  | 'waiting'
  | 'running'
  | 'retrying'
  | 'completed'
  | 'kept'
  | 'done by hand'
  | 'timed out'
  | 'failed'
  | 'stuck'
  | 'abandoned';

export interface SpanAttempt {
  readonly startMs: number;
  endMs?: number | undefined;
  state: 'running' | 'completed' | 'failed' | 'interrupted';
  error?: JournalError | undefined;
}

export interface Span {
  readonly kind: CommandKind | 'condition' | 'callback' | 'update' | 'event';
  readonly name: string;
  /** The command number. */
  readonly at?: number | undefined;
  readonly childId?: string | undefined;
  readonly startMs: number;
  readonly attempts: SpanAttempt[];
  state: SpanState;
  /** For an abandoned span this is the earliest possible time, because the journal does not record it. */
  endMs?: number | undefined;
  /** When the sleep ends, the wait times out or the next attempt starts. */
  dueMs?: number | undefined;
  /** In the stored form, like `value`. */
  readonly input?: unknown;
  value?: unknown;
  error?: JournalError | undefined;
  heartbeat?: StepHeartbeat | undefined;
}

type CommandProgressEntry = Exclude<Extract<JournalEntry, { at: number }>, CommandEntry>;

/** Returns the spans in journal order, so a span keeps its index for the whole run. */
export function buildWorkflowSpans({ record, journal }: Pick<WorkflowHistory, 'record' | 'journal'>): readonly Span[] {
  const builder = new SpanBuilder(record);
  if (isDelayedRun(record)) for (const wake of record.startWakes ?? []) builder.addWake('start', wake);
  for (const entry of journal) builder.add(entry);
  return isDelayedRun(record) ? [buildDelaySpan(record, journal), ...builder.finish()] : builder.finish();
}

function buildDelaySpan(
  { createdMs, runStartedMs, endedMs, waits }: WorkflowRecord,
  journal: readonly JournalEntry[],
): Span {
  const span: Span = {
    kind: 'sleep',
    name: 'delayed start',
    startMs: createdMs,
    dueMs: runStartedMs,
    state: 'waiting',
    attempts: [],
  };
  if (endedMs !== undefined && endedMs < runStartedMs) return { ...span, state: 'abandoned', endMs: endedMs };
  const isOver = waits.some(({ limiter }) => limiter) || journal.some(({ atMs }) => atMs >= runStartedMs);
  return isOver ? { ...span, state: 'completed', endMs: runStartedMs } : span;
}

class SpanBuilder {
  readonly #record: WorkflowRecord;
  readonly #spans: Span[] = [];
  /** By command number or update id. */
  readonly #spanByCommandOrUpdateId: Map<number | string, Span> = new Map();
  /** The name of the step or child that each question of a rollback is about. A question runs no code, so it has no span. */
  readonly #subjectByQuestion: Map<number, string> = new Map();
  /** When the workflow code next ran after each span began. */
  readonly #resumedAtMsBySpanIndex: number[] = [];

  constructor(record: WorkflowRecord) {
    this.#record = record;
  }

  add(entry: JournalEntry): void {
    if (['completed', 'failed', 'cancelled', 'ended'].includes(entry.kind)) {
      while (this.#resumedAtMsBySpanIndex.length < this.#spans.length) this.#resumedAtMsBySpanIndex.push(entry.atMs);
    }
    if (entry.kind === 'command') this.#addCommand(entry);
    else if (entry.kind === 'cancelled' && entry.timeoutMs !== undefined) {
      this.#addEvent(entry.graceMs === undefined ? 'timed out' : 'grace period over', entry.atMs);
    } else if (entry.kind === 'cancelled' || entry.kind === 'resumed') this.#addEvent(entry.kind, entry.atMs);
    else if (entry.kind !== 'ended') this.#addProgress(entry);
  }

  addWake(subject: string, wake: Wake): void {
    this.#addEvent(`${subject} ${describeWake(wake)}`, wake.atMs);
  }

  #moveSleep({ at, dueMs, wake }: MovedDeadline): void {
    const span = this.#spanByCommandOrUpdateId.get(at);
    if (span === undefined || wake === undefined) return;
    span.dueMs = dueMs;
    this.addWake(span.name, wake);
  }

  #addProgress(entry: CommandProgressEntry): void {
    const span = this.#spanByCommandOrUpdateId.get(entry.at);
    if (span !== undefined) applyEntryToSpan(span, entry);
    const name = span?.name ?? this.#subjectByQuestion.get(entry.at);
    if (name === undefined || ('keptMs' in entry && entry.keptMs !== undefined)) return;
    if ('isDoneByHand' in entry) this.#addEvent(`compensation of ${name} done by hand`, entry.atMs);
    if ('isFailedByHand' in entry) this.#addEvent(`${name} marked as failed`, entry.atMs);
  }

  finish(): readonly Span[] {
    const { status, waits, endedMs } = this.#record;
    for (const { heartbeat } of waits) {
      const span = heartbeat && this.#spanByCommandOrUpdateId.get(heartbeat.at);
      if (span !== undefined) span.heartbeat = heartbeat;
    }
    // The losers of a race have no closing entry. They are recognized by their absence from the record's waits.
    const listsAllWaits = status !== 'blocked' && !mayOmitWaits(waits) && !waits.some(({ limiter }) => limiter);
    const unmatched = new Set(waits);
    for (const [index, span] of [...this.#spans.entries()].toReversed()) {
      if (span.endMs !== undefined) continue;
      const kind = ['condition', 'callback'].includes(span.kind) ? 'signal' : span.kind;
      const wait = [...unmatched].find(({ command, name }) => command === kind && name === span.name);
      const turnMs = this.#resumedAtMsBySpanIndex[index];
      if (hasEnded(status)) markSpanAbandoned(span, span.state === 'running' ? endedMs : turnMs);
      else if (wait !== undefined) unmatched.delete(wait);
      else if (listsAllWaits && turnMs !== undefined && span.kind !== 'update') markSpanAbandoned(span, turnMs);
    }
    return this.#spans;
  }

  #addCommand(entry: CommandEntry): void {
    const { at, command, name, atMs, dueMs, child, format, note, admitted, turn, streamed } = entry;
    const { awaits } = entry;
    if (admitted) this.#addEvent('waited for its limits', atMs, { startMs: this.#record.runStartedMs });
    if (note !== undefined) this.#addNote(note, atMs);
    if (streamed !== undefined) this.#addStreamWriter(streamed, atMs);
    if (entry.movedDeadline !== undefined) this.#moveSleep(entry.movedDeadline);
    this.#addReturnedMessages(entry);
    // Among the format markers, only a patch has a turn.
    if (format !== undefined && turn === undefined) return;
    // Whoever sees a token can answer its callback.
    if (awaits === 'token') return;
    if (entry.question !== undefined) {
      this.#subjectByQuestion.set(at, name);
      return this.#addEvent(`saga waits at ${name}`, atMs);
    }
    const kind = awaits === 'condition' || awaits === 'callback' ? awaits : command;
    const state = kind === 'child' ? 'running' : 'waiting';
    if (kind === 'patched') this.#addEvent(name, atMs, { kind });
    else this.#openSpan(at, { kind, name, at, childId: child, startMs: atMs, dueMs, state, attempts: [] });
  }

  #addStreamWriter({ stream, step = -1 }: StreamWriter, atMs: number): void {
    const writer = this.#spanByCommandOrUpdateId.get(step)?.name ?? 'the workflow';
    this.#addEvent(`${writer} wrote to stream ${stream}`, atMs);
  }

  #addReturnedMessages({ returnedMessages, atMs }: CommandEntry): void {
    if (returnedMessages === undefined || returnedMessages.published.length === 0) return;
    const { at, published } = returnedMessages;
    const { kind, name = `step ${at}` } = this.#spanByCommandOrUpdateId.get(at) ?? {};
    const sender = kind === 'compensate' ? `compensation of ${name}` : name;
    this.#addEvent(`${sender} queued ${pluralizeCount(published.length, 'message')}`, atMs, { value: published });
  }

  #addNote(note: JournalNote, atMs: number): void {
    switch (note.kind) {
      case 'origin':
        return this.#addEvent(note.id === this.#record.id ? `retry of run ${note.run}` : `fork of ${note.id}`, atMs);
      case 'unread':
        for (const { name, payload } of note.signals) this.#addEvent(`unread signal ${name}`, atMs, { value: payload });
        return;
      case 'new-path':
        return this.#addEvent('left the path of the earlier run', atMs);
      case 'attributes':
        return this.#addEvent('attributes changed', atMs, { value: note.attributes });
      case 'signal':
        // The span of the item's step already shows its backoff.
        if (note.freedItem !== undefined) return;
        return this.#addEvent(note.name, atMs, { kind: 'signal', value: note.value });
      case 'overdue':
        return this.#addEvent(`${note.subject} overdue`, atMs);
      case 'scope':
        return this.#addEvent(`scope ${note.name} ${note.outcome}`, atMs);
      case 'update': {
        const { id, name, value: input } = note;
        return this.#openSpan(id, { kind: 'update', name, input, startMs: atMs, state: 'running', attempts: [] });
      }
      case 'answers':
        if (!note.isCarried) this.#addAnswers(note, atMs);
    }
  }

  #addAnswers({ answers }: Extract<JournalNote, { kind: 'answers' }>, atMs: number): void {
    for (const { id, name, value, error } of answers) {
      const end = { kind: 'update', state: error ? 'failed' : 'completed', endMs: atMs, value, error } as const;
      const span = this.#spanByCommandOrUpdateId.get(id);
      if (span === undefined) this.#addEvent(name, atMs, end);
      else Object.assign(span, end);
    }
  }

  #openSpan(key: number | string, span: Span): void {
    this.#spanByCommandOrUpdateId.set(key, span);
    this.#spans.push(span);
  }

  #addEvent(name: string, atMs: number, fields: Partial<Span> = {}): void {
    this.#spans.push({ kind: 'event', name, startMs: atMs, endMs: atMs, state: 'completed', attempts: [], ...fields });
  }
}

function applyEntryToSpan(span: Span, entry: CommandProgressEntry): void {
  const { atMs } = entry;
  const set = (fields: Partial<Span>): void => void Object.assign(span, fields);
  switch (entry.kind) {
    case 'attempt':
      // For a child, this only records that its start was sent again.
      if (span.kind === 'child') return;
      endAttempt(span, 'interrupted', atMs);
      span.attempts.push({ startMs: atMs, state: 'running' });
      return set({ state: 'running', endMs: undefined, dueMs: undefined });
    case 'attempt-failed':
      if (entry.isDeferred === true) {
        endAttempt(span, 'completed', atMs);
        return set({ state: 'retrying', dueMs: entry.nextMs, error: undefined });
      }
      endAttempt(span, 'failed', atMs, entry.error);
      return set({ state: 'retrying', dueMs: entry.nextMs, error: entry.error });
    case 'completed':
      endAttempt(span, 'completed', atMs);
      return set({ state: stateAfter(entry), endMs: atMs, value: entry.value, error: undefined });
    case 'failed':
    case 'stuck':
      endAttempt(span, 'failed', atMs, entry.error);
      return set({ state: entry.kind, endMs: atMs, error: entry.error });
  }
}

function stateAfter({ timedOut, keptMs, isDoneByHand }: Extract<JournalEntry, { kind: 'completed' }>): SpanState {
  if (timedOut) return 'timed out';
  if (keptMs !== undefined) return 'kept';
  return isDoneByHand ? 'done by hand' : 'completed';
}

function endAttempt({ attempts }: Span, state: SpanAttempt['state'], endMs: number, error?: JournalError): void {
  const last = attempts.at(-1);
  if (last?.state === 'running') Object.assign(last, { state, endMs, error });
}

function markSpanAbandoned(span: Span, atMs: number = span.startMs): void {
  const last = span.attempts.at(-1);
  span.state = 'abandoned';
  span.endMs = Math.max(atMs, last?.endMs ?? last?.startMs ?? atMs);
  endAttempt(span, 'interrupted', span.endMs);
}
