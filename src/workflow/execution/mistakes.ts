// Blocks a run whose code would go on with a wrong value, lose work, or undo work because of a mistake. Releases up to
// 1.9.0 let such code run on, so a mistake counts only in a turn that the journal does not show to be finished.
import { hasErrorClass } from '../../core/base/error-class.js';
import type { ErrorSubcode } from '../../core/base/error-subcodes.js';
import { isError, toError } from '../../core/base/errors.js';
import { findRefusedValue } from '../../core/base/refused-value.js';
import type { CommandEntry, JournalEntry } from '../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import { findMisplacedOutcomeProblem } from '../define/misplaced-outcomes.js';
import {
  isOperationFailure,
  isProgrammingError,
  replayDivergedError,
  workflowMethodError,
} from '../define/workflow-errors.js';
import { describeCommand, type Command } from './command.js';
import { lastFinishedTurn } from './turns.js';

interface MistakeHost {
  readonly turn: number;
  readonly commands: readonly Command[];
  readonly recordedCommands: readonly CommandEntry[];
  readonly promises: PromiseScope;
  readonly isInWorkflowCode: boolean;
  problem: Error | undefined;
  blockOnMisuse(sentence: string, subcode?: ErrorSubcode): void;
}

export class Mistakes {
  /** The commands whose rejected values block the run. */
  rejectedCommands: readonly Command[] = [];
  readonly #host: MistakeHost;
  readonly #commandByRejection = new Map<unknown, Command>();
  readonly #correctionCountByAt = new Map<number, number>();
  #lastFinishedTurn = -1;

  constructor(host: MistakeHost) {
    this.#host = host;
  }

  /** Call when the replay begins. The run's status is no evidence, because a pause replaces `blocked`. */
  expect(journal: readonly JournalEntry[]): void {
    this.#lastFinishedTurn = lastFinishedTurn(journal, true);
    for (const entry of journal) {
      if (entry.kind !== 'command' || entry.corrects === undefined) continue;
      this.#correctionCountByAt.set(entry.corrects, (this.correctionCountOf(entry.corrects) ?? 0) + 1);
    }
  }

  /** How often the rejected value of a command has been corrected, if ever. */
  correctionCountOf(at: number): number | undefined {
    return this.#correctionCountByAt.get(at);
  }

  /** @returns false if the run has already gone past the mistake */
  block(problem: string | Error): boolean {
    const { turn, commands, recordedCommands } = this.#host;
    if (turn <= this.#lastFinishedTurn || commands.length < recordedCommands.length) return false;
    this.#host.problem ??= typeof problem === 'string' ? replayDivergedError(problem, 'WORKFLOW_MISTAKE') : problem;
    return true;
  }

  /** The code receives `error` because the command's message, request or input was not accepted. */
  addRejection(error: Error, command: Command): void {
    this.#commandByRejection.set(error, command);
  }

  /** Call for an error that would start compensations. @returns whether it is a mistake, which blocks the run instead */
  blockOnThrown(thrown: unknown): boolean {
    const errors = errorsIn(thrown);
    const bug = errors.find((error) => isProgrammingError(error) || findRefusedValue(error) !== undefined);
    return bug === undefined ? this.#blockOnRejectedValues(errors) : this.block(workflowMethodError(toError(bug)));
  }

  /** Call for a result in which nothing would read an outcome. @param subject the code that has returned it */
  blockOnReturned(subject: string, value: unknown): void {
    const problem = findMisplacedOutcomeProblem(subject, value);
    if (problem !== undefined) this.block(problem);
  }

  /** Call before a run completes or continues as new. @returns whether it blocked */
  blockOnUnawaitedFailure(): boolean {
    const errors = this.#host.promises.unhandled().flatMap(errorsIn);
    const failure = errors.find(isOperationFailure);
    if (failure === undefined) return false;
    return (
      this.#blockOnRejectedValues(errors) ||
      this.block(
        `the workflow never awaited an operation that failed; await it just before the workflow ends, or add catch() if its failure does not matter: ${failure.message}`,
      )
    );
  }

  /**
   * The turn of workflow code goes on, so that no `catch` reacts to the read, but nothing of that turn is recorded.
   * @throws outside workflow code, so that a step does not do its work with `undefined`
   */
  onLostMemberRead(command: Command, name: string): void {
    const sentence = `the code read ${JSON.stringify(name)} of the result of ${describeCommand(command)}, but getters, methods and non-enumerable fields are not stored; compute the value from the stored fields, or get it in a new step`;
    if (this.#host.isInWorkflowCode) {
      this.block(sentence);
      return;
    }
    this.#host.blockOnMisuse(sentence, 'WORKFLOW_MISTAKE');
    throw replayDivergedError(sentence);
  }

  #blockOnRejectedValues(errors: readonly unknown[]): boolean {
    const first = errors.find((error) => this.#commandByRejection.has(error));
    const command = this.#commandByRejection.get(first);
    if (command === undefined) return false;
    const wasBlocked = this.#host.problem !== undefined;
    const remedy = command.scope === undefined ? 'catch the error' : 'catch the error inside its scope';
    const reason = toError(toError(first).cause).message;
    const sentence = `${describeCommand(command)} was rejected; correct the value, or ${remedy}: ${reason}`;
    if (!this.block(sentence)) return false;
    if (!wasBlocked) this.rejectedCommands = errors.flatMap((error) => this.#commandByRejection.get(error) ?? []);
    return true;
  }
}

/** `Promise.any` rejects with the errors of all its entries. */
function errorsIn(thrown: unknown): readonly unknown[] {
  const errors = new Set([thrown]);
  for (const error of errors) {
    if (!isError(error) || !hasErrorClass(error, AggregateError)) continue;
    for (const part of [error.errors].flat()) errors.add(part);
  }
  return [...errors];
}
