// The steps of a run and of its children that are in doubt: they have no `compensate`, and have ended without an answer
// or have finished during a cancellation or timeout. A rollback asks an operator before it undoes earlier work.
import type { JournalError, LeftWork, UnknownEffect } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import type { CancellationScope } from '../cancellation-scope.js';
import type { Command } from '../command.js';
import { isStep, type StepCommand } from '../commands/step.js';

const UNANSWERED_ERROR: JournalError = { name: 'Error', message: 'the step had no result when it was stopped' };
const FINISHED_ERROR: JournalError = { name: 'Error', message: 'the step has finished, and nothing undoes it' };
const CAUGHT_IN_CHILD_ERROR: JournalError = { name: 'Error', message: 'a step of a completed child had no result' };

export interface UnknownEnd {
  readonly command: Command;
  readonly effect: UnknownEffect;
  readonly error: JournalError;
  /** The commands below this number were issued before the end, so they are no reaction to it. */
  readonly commandCount: number;
  /** A `failed` step has used up its attempts, and a stop has ended those of a `stopped` one. */
  readonly cause: 'failed' | 'stopped' | 'completed';
}

export class UnknownEffects {
  readonly #host: { readonly commands: readonly Command[] };
  /** By command number, until a rollback asks about them. */
  readonly #ends: Map<number, UnknownEnd> = new Map();
  #lastUndeclared: StepCommand | undefined;
  #lastUndeclaredFinishedMs = 0;

  constructor(host: { readonly commands: readonly Command[] }) {
    this.#host = host;
  }

  onFailed(command: Command, effect: UnknownEffect, error: JournalError): void {
    this.#add({ command, effect, error, cause: 'failed' });
  }

  /** The step says that it had no effect. */
  onRefused({ at }: Command): void {
    this.#ends.delete(at);
  }

  onStopped(command: StepCommand): void {
    const { at, attempts, failures, keptKey, step } = command;
    const error = failures.lastError ?? UNANSWERED_ERROR;
    const hasBegun = (attempts > 0 || keptKey !== undefined) && step.mapRole?.kind !== 'start';
    if (hasBegun && !this.#ends.has(at)) this.#add({ command, effect: effectOf(command), error, cause: 'stopped' });
  }

  onStepCompleted(command: StepCommand, atMs: number): void {
    if (!command.isUndeclared) return;
    this.#lastUndeclared = command;
    this.#lastUndeclaredFinishedMs = atMs;
  }

  onChildCompleted(command: Command, effect: UnknownEffect): void {
    this.#add({ command, effect, error: CAUGHT_IN_CHILD_ERROR, cause: 'completed' });
  }

  /** A deploy has added `'impossible'` since. The run has not passed its point of no return, but should have. */
  onFinishedBeforeDeclaration(command: Command): void {
    const effect = { ...effectOf(command), hasFinished: true } as const;
    this.#add({ command, effect, error: FINISHED_ERROR, cause: 'completed' });
  }

  /** Returns the ends that an operator must judge before `next` is undone. @param scope @default the whole workflow */
  findBlocking(next: Command, scope: CancellationScope | undefined): readonly UnknownEnd[] {
    return [...this.#ends.values()].filter(
      (end) => next.at < end.commandCount && (scope?.contains(end.command.scope) ?? true) && isOpen(end),
    );
  }

  get(at: number): UnknownEnd | undefined {
    return this.#ends.get(at);
  }

  onAsked({ command }: UnknownEnd): void {
    this.#ends.delete(command.at);
    if (command === this.#lastUndeclared) this.#lastUndeclared = undefined;
  }

  /** Describes the ends that no rollback has asked about, for the parent. */
  describeFor({ name, id }: WorkflowKey): UnknownEffect | undefined {
    const open = [...this.#ends.values()].filter(isOpen);
    const [first] = open;
    if (first === undefined) return undefined;
    const { otherCount: _otherCount, workflow = { name, id }, ...effect } = describeEnd(first).effect;
    const total = open.reduce((sum, each) => sum + 1 + (each.effect.otherCount ?? 0), 0);
    return { ...effect, workflow, ...(total > 1 && { otherCount: total - 1 }) };
  }

  /** Only the parent knows whether it had been stopped when that step finished. */
  describeLastUndeclaredFor({ name, id }: WorkflowKey): LeftWork['lastUndeclaredStep'] {
    const step = this.#lastUndeclared;
    if (step === undefined || step.step.onCancel !== undefined || step.onExhausted === 'fail') return undefined;
    const effect = { ...effectOf(step), workflow: { name, id }, hasFinished: true } as const;
    return { effect, finishedMs: this.#lastUndeclaredFinishedMs };
  }

  #add(end: Omit<UnknownEnd, 'commandCount'>): void {
    this.#ends.set(end.command.at, { ...end, commandCount: this.#host.commands.length });
  }
}

function effectOf({ at, name, context }: Command): UnknownEffect {
  return { step: name, idempotencyKey: context.idempotencyKeyOf(at) };
}

function hasFinished({ command }: UnknownEnd): boolean {
  return isStep(command) && command.hasResult;
}

export function hasFailedOrTimedOut(end: UnknownEnd): boolean {
  const { cause, command } = end;
  return cause === 'failed' || (cause === 'stopped' && command.isStoppedByTimeout && !hasFinished(end));
}

/** The attempt that was running at a stop may have returned since. */
export function describeEnd(end: UnknownEnd): Pick<UnknownEnd, 'effect' | 'error'> {
  const { effect, error } = end;
  if (!hasFinished(end) && effect.hasFinished !== true) return { effect, error };
  return { effect: { ...effect, hasFinished: true }, error: FINISHED_ERROR };
}

/** Whether the step's options say what its end means. A deploy may add them while the rollback waits. */
export function isDecidedByOptions(end: UnknownEnd): boolean {
  const { command, cause } = end;
  if (command.word === 'unnecessary') return true;
  if (!isStep(command) || cause === 'completed') return false;
  const { onCancel, compensate, effects } = command.step;
  // A transaction that has no result was rolled back.
  if (command.onExhausted === 'fail' || (effects !== undefined && !hasFinished(end))) return true;
  return cause === 'stopped' && (onCancel !== undefined || compensate !== undefined);
}

/** A step that succeeds beside a failed branch needs no answer, or each declined payment would need a person. */
function isOpen(end: UnknownEnd): boolean {
  if (isDecidedByOptions(end)) return false;
  return end.cause === 'completed' || end.command.isOvertaken || !hasFinished(end);
}
