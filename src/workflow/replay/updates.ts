// Runs the update handlers of one execution and collects their answers for the journal.
import { toError } from '../../core/base/errors.js';
import type { Redact } from '../../core/outcome/redaction.js';
import type { JournalNote, UpdateAnswer, UpdateRequest } from '../../core/records/workflow-journal.js';
import { toStoredValue } from '../define/plain-value.js';
import { toJournalError } from '../define/recorded-error.js';
import { replayDivergedError, isProgrammingError, workflowMethodError } from '../define/workflow-errors.js';

export interface UpdateHandler {
  readonly handle: (input: unknown) => unknown;
  readonly validate: ((input: unknown) => unknown) | undefined;
}

type UpdateResult = Pick<UpdateAnswer, 'value' | 'error' | 'rejected'>;

const UNFINISHED_UPDATE_RESULT: UpdateResult = {
  error: { name: 'Error', message: 'the run ended before the update handler finished' },
};

export class Updates {
  readonly handlers: Map<string, UpdateHandler> = new Map();
  /** Recorded answers, by update id. */
  readonly answers: Map<string, UpdateAnswer> = new Map();
  /** Updates without a recorded answer. */
  readonly #unansweredUpdates: Map<string, { readonly name: string; result?: UpdateResult }> = new Map();
  #isClosed = false;
  readonly #redact: Redact | undefined;
  readonly #blockWorkflow: (problem: Error) => void;

  constructor(redact: Redact | undefined, blockWorkflow: (problem: Error) => void) {
    this.#redact = redact;
    this.#blockWorkflow = blockWorkflow;
  }

  get isIdle(): boolean {
    return [...this.#unansweredUpdates.values()].every(({ result }) => result !== undefined);
  }

  has(id: string): boolean {
    return this.#unansweredUpdates.has(id) || this.answers.has(id);
  }

  /** Call during a turn. */
  async run({ id, name }: UpdateRequest, input: unknown): Promise<void> {
    const handler = this.handlers.get(name);
    if (handler === undefined) {
      this.#blockWorkflow(
        replayDivergedError(
          `the history has update ${JSON.stringify(name)}, but the code registered no handler for it`,
        ),
      );
      return;
    }
    const update: { readonly name: string; result?: UpdateResult } = { name };
    this.#unansweredUpdates.set(id, update);
    let isAccepted = false;
    try {
      if ((await handler.validate?.(input)) === false) throw new Error('its validator returned false');
      isAccepted = true;
      const value = toStoredValue(await handler.handle(input), `the result of update ${JSON.stringify(name)}`);
      update.result = this.#isClosed ? UNFINISHED_UPDATE_RESULT : { value };
    } catch (error) {
      if (isAccepted && isProgrammingError(error)) {
        this.#blockWorkflow(workflowMethodError(error));
        return;
      }
      update.result = { error: toJournalError(toError(error), this.#redact), ...(!isAccepted && { rejected: true }) };
    }
  }

  /** Fails the updates that finish from now on, because their changes to the workflow's state would be lost. */
  close(): void {
    // The result of a handler that has already returned is one microtask away.
    void Promise.resolve().then(() => (this.#isClosed = true));
  }

  recorded(answers: readonly UpdateAnswer[]): void {
    for (const answer of answers) {
      this.#unansweredUpdates.delete(answer.id);
      this.answers.set(answer.id, answer);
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
}
