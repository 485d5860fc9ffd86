// Runs the update handlers of one execution and collects their answers for the journal.
import { isPromise } from '../../../core/base/async/is-promise.js';
import { toError } from '../../../core/base/errors.js';
import { historyMismatchText, UNFINISHED_UPDATE_TEXT } from '../../../core/base/released-texts.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import {
  noteOf,
  type JournalEntry,
  type JournalError,
  type JournalNote,
  type UpdateAnswer,
  type UpdateRequest,
} from '../../../core/formats/workflow-journal.js';
import { findFailureOutcome } from '../../define/misplaced-outcomes.js';
import { copyArgument, toStoredValue } from '../../define/plain-value.js';
import { toJournalError } from '../../define/recorded-error.js';
import {
  replayDivergedError,
  isCancellation,
  isProgrammingError,
  workflowMethodError,
} from '../../define/workflow-errors.js';

export interface UpdateHandler {
  readonly handle: (input: unknown) => unknown;
  readonly validate: ((input: unknown) => unknown) | undefined;
}

type UpdateResult = Pick<UpdateAnswer, 'value' | 'error' | 'rejected'>;

/** `undecided` means that the validator uses `flow` or waits for something, so that it must run as workflow code. */
export type Verdict = 'accepted' | 'undecided' | { readonly error: JournalError };

interface UpdateHost {
  readonly redact: Redact | undefined;
  readonly block: (problem: Error) => void;
  /** Fails the workflow. */
  readonly fail: (error: unknown) => void;
  readonly yieldToEventLoop: () => Promise<void>;
  /** True once a validator has called `flow` between turns. */
  readonly isBlocked: () => boolean;
}

export const UNFINISHED_UPDATE_ERROR: JournalError = { name: 'Error', message: UNFINISHED_UPDATE_TEXT };

const UNFINISHED_UPDATE_RESULT: UpdateResult = { error: UNFINISHED_UPDATE_ERROR };

export class Updates {
  readonly handlers: Map<string, UpdateHandler> = new Map();
  /** The first recorded answer of each update, by id. In a retry, that may be the answer of the earlier run. */
  readonly answers: Map<string, UpdateAnswer> = new Map();
  /** Updates without a recorded answer. */
  readonly #unansweredUpdates: Map<string, { readonly name: string; result?: UpdateResult }> = new Map();
  /** The answers that a replay will reach. */
  readonly #expectedAnswers: Map<string, UpdateAnswer> = new Map();
  /** By update id. `run` awaits these, because a second call would repeat whatever the first one does after its wait. */
  readonly #waitingValidators: Map<string, unknown> = new Map();
  #isClosed = false;
  readonly #host: UpdateHost;

  constructor(host: UpdateHost) {
    this.#host = host;
  }

  get isIdle(): boolean {
    return [...this.#unansweredUpdates.values()].every(({ result }) => result !== undefined);
  }

  has(id: string): boolean {
    return this.#unansweredUpdates.has(id) || this.answers.has(id);
  }

  /** Call before a replay. */
  expectAnswersOf(journal: readonly JournalEntry[]): void {
    for (const entry of journal) {
      const note = noteOf(entry);
      if (note?.kind === 'answers') for (const answer of note.answers) this.#expectedAnswers.set(answer.id, answer);
    }
  }

  /** Runs a validator. Call it between turns. */
  async validate({ id, name }: UpdateRequest, input: unknown): Promise<Verdict> {
    try {
      const returned = this.handlers.get(name)?.validate?.(input);
      const pending = Symbol();
      const verdict: unknown = isPromise(returned)
        ? await Promise.race([returned, this.#host.yieldToEventLoop().then(() => pending)])
        : returned;
      if (verdict === pending && !this.#host.isBlocked()) this.#waitingValidators.set(id, returned);
      throwIfRejected(verdict);
      return verdict === pending || 'then' in Object(verdict) ? 'undecided' : 'accepted';
    } catch (error) {
      return { error: this.#toJournalError(error) };
    }
  }

  /** Call during a turn. */
  async run({ id, name, isValidated }: UpdateRequest, input: unknown): Promise<void> {
    const handler = this.handlers.get(name);
    if (handler === undefined) {
      this.#block(historyMismatchText(`update ${JSON.stringify(name)}, but the code registered no handler for it`));
      return;
    }
    const update: { readonly name: string; result?: UpdateResult } = { name };
    this.#unansweredUpdates.set(id, update);
    const expected = this.#expectedAnswers.get(id);
    // A validator that is part of the history may have issued commands, so it runs, but its recorded verdict stands.
    try {
      throwIfRejected(await (isValidated ? true : this.#runValidator(id, handler, input)));
    } catch (error) {
      if (expected === undefined) update.result = { error: this.#toJournalError(error), rejected: true };
    }
    if (expected?.rejected === true) update.result = { error: expected.error, rejected: true };
    if (update.result !== undefined) return;
    try {
      const returned = await handler.handle(input);
      // Release 2.0.0 has answered with an outcome as plain data, which a copy is. That answer stands.
      const wasAnswered = expected !== undefined && expected.error === undefined;
      const value = toStoredValue(
        wasAnswered ? copyArgument(returned) : returned,
        `the result of update ${JSON.stringify(name)}`,
      );
      update.result = this.#isClosed ? UNFINISHED_UPDATE_RESULT : { value };
    } catch (error) {
      if (isProgrammingError(error)) this.#host.block(workflowMethodError(error));
      else {
        update.result = { error: this.#toJournalError(error) };
        this.#failIfConfirmed(id, error);
      }
      return;
    }
    if (this.answers.get(id)?.error !== undefined) {
      this.#block(
        `update ${JSON.stringify(name)} failed in the earlier run, but now succeeds; terminate the workflow, and retry it with "from" set to an earlier step`,
      );
    }
  }

  #runValidator(id: string, handler: UpdateHandler, input: unknown): unknown {
    const waiting = this.#waitingValidators.get(id);
    this.#waitingValidators.delete(id);
    return waiting ?? handler.validate?.(input);
  }

  /** A retry must not go on without an update that the earlier run has confirmed. */
  #failIfConfirmed(id: string, error: unknown): void {
    const told = this.answers.get(id);
    if (told !== undefined && told.error === undefined && !isCancellation(error)) this.#host.fail(error);
  }

  /** Fails the updates that finish from now on, because their changes to the workflow's state would be lost. */
  close(): void {
    // The result of a handler that has already returned is one microtask away.
    void Promise.resolve().then(() => (this.#isClosed = true));
  }

  recorded(answers: readonly UpdateAnswer[]): void {
    for (const answer of answers) {
      const { id, name, error } = answer;
      const result = this.#unansweredUpdates.get(id)?.result;
      if (result !== undefined && (result.error === undefined) !== (error === undefined)) {
        this.#block(
          `the history says that update ${JSON.stringify(name)} ${error === undefined ? 'succeeded' : 'failed'}, but its handler now ${result.error === undefined ? 'succeeds' : `fails: ${result.error.message}`}`,
        );
      }
      this.#unansweredUpdates.delete(id);
      if (!this.answers.has(id)) this.answers.set(id, answer);
    }
  }

  /** Returns a note with the unrecorded answers, if any. At the end of the run, unfinished handlers fail. */
  newNote(atMs: number, hasRunEnded: boolean): JournalNote | undefined {
    if (this.#unansweredUpdates.size === 0) return undefined;
    const finished = [...this.#unansweredUpdates].filter(([, { result }]) => hasRunEnded || result !== undefined);
    const answers = finished.map(([id, { name, result = UNFINISHED_UPDATE_RESULT }]) => ({
      id,
      name,
      atMs,
      ...result,
    }));
    return answers.length === 0 ? undefined : { kind: 'answers', answers };
  }

  #block(sentence: string): void {
    this.#host.block(replayDivergedError(sentence));
  }

  #toJournalError(error: unknown): JournalError {
    return toJournalError(toError(error), this.#host.redact);
  }
}

function throwIfRejected(verdict: unknown): void {
  if (verdict === false) throw new Error('its validator returned false');
  const outcome = findFailureOutcome(verdict);
  if (outcome !== undefined) throw new Error(`its validator returned a failure: ${outcome.failure.reason}`);
}
