// Updates travel as signals with reserved names, so every store can hold them.
import { hours, minutes } from '../../../core/base/options.js';
import { ENGINE_SIGNAL_NAMES, ENGINE_SIGNAL_PREFIXES } from '../../../core/formats/engine-signals.js';
import { noteOf, type JournalEntry, type UpdateAnswer } from '../../../core/formats/workflow-journal.js';
import type { WorkflowEvent } from '../../../ports/workflow/workflow-store.js';
import { isAnswerName } from '../../events/callback-tokens.js';

const UPDATE_SIGNAL_PREFIX = ENGINE_SIGNAL_PREFIXES.update;
const MAX_CARRIED_ANSWER_AGE_MS = minutes(10);
/** The sender of a webhook may repeat it hours later. */
const MAX_CARRIED_CALLBACK_AGE_MS = hours(24);
const MAX_CARRIED_ANSWERS = 1_000;

interface NamedEvent {
  readonly kind: string;
  readonly name?: string | undefined;
}

export interface CarriedUpdateAnswers {
  readonly run: number;
  readonly answers: readonly UpdateAnswer[];
}

export function signalNameForUpdate(name: string): string {
  return `${UPDATE_SIGNAL_PREFIX}${name}`;
}

export function createUpdateEvent(name: string, eventId: string, payload?: unknown): WorkflowEvent {
  return { kind: 'signal', eventId, name: signalNameForUpdate(name), payload };
}

/** The id under which the journal records an answer by key, as if an update had brought it. */
export function keyAnswerIdOf(answerName: string, eventId: string): string {
  return `${signalNameForUpdate(answerName)}/${eventId}`;
}

/** Returns undefined unless the event is an update. */
export function updateNameOf({ kind, name }: NamedEvent): string | undefined {
  return kind === 'signal' && name?.startsWith(UPDATE_SIGNAL_PREFIX) === true
    ? name.slice(UPDATE_SIGNAL_PREFIX.length)
    : undefined;
}

/** The name of an event in traces. */
export function traceOperationNameOf(event: NamedEvent): string {
  return updateNameOf(event) === undefined ? event.kind : 'update';
}

/** @param uniqueId must not contain a slash */
export function createRejectionEvent(answer: UpdateAnswer, run: number, uniqueId: string): WorkflowEvent {
  const payload = { run, answers: [answer] };
  return { kind: 'signal', name: ENGINE_SIGNAL_NAMES.answers, eventId: `rejected-${uniqueId}`, payload };
}

/**
 * `continueAsNew` empties the journal. This event takes recent answers to the next run, for callers that still wait.
 * Returns undefined if there is nothing to carry.
 */
export function createAnswerCarryOverEvent(
  all: readonly UpdateAnswer[],
  run: number,
  nowMs: number,
): WorkflowEvent | undefined {
  const isRecent = ({ name, atMs }: UpdateAnswer): boolean =>
    atMs > nowMs - (isAnswerName(name) ? MAX_CARRIED_CALLBACK_AGE_MS : MAX_CARRIED_ANSWER_AGE_MS);
  const answers = all.filter(isRecent).slice(-MAX_CARRIED_ANSWERS);
  if (answers.length === 0) return undefined;
  return { kind: 'signal', name: ENGINE_SIGNAL_NAMES.answers, eventId: `answers-${run}`, payload: { run, answers } };
}

/** Whether `updateAnswersIn` may find something in a stored entry. A codec hides the note of a command. */
export function mayHoldUpdateAnswers(json: string): boolean {
  return (
    json.includes('"answers"') ||
    json.includes(UPDATE_SIGNAL_PREFIX) ||
    (json.includes('"encoded"') && json.includes('"command"'))
  );
}

/** The result of a callback stands for the answer to the update that brought it. */
export function updateAnswersIn(entry: JournalEntry): readonly UpdateAnswer[] {
  if (entry.kind === 'completed' && entry.eventId?.startsWith(UPDATE_SIGNAL_PREFIX) === true) {
    const [name = ''] = entry.eventId.slice(UPDATE_SIGNAL_PREFIX.length).split('/');
    return [{ id: entry.eventId, name, atMs: entry.keptMs ?? entry.atMs }];
  }
  const note = noteOf(entry);
  return note?.kind === 'answers' ? note.answers : [];
}
