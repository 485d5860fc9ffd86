// The steps and children of a run that have ended without a result, although they may have had their effect. A rollback
// that would undo earlier work on the strength of such a failure asks an operator first.
import type { JournalError, UnknownEffect } from '../../core/records/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import type { CancellationScope } from './cancellation-scope.js';
import type { Command } from './command.js';
import { isStep, type StepCommand } from './commands/step.js';

const UNANSWERED_ERROR: JournalError = { name: 'Error', message: 'the step had no result when it was stopped' };

export interface UnknownEnd {
  readonly command: Command;
  readonly effect: UnknownEffect;
  readonly error: JournalError;
  /** The commands below this number were issued before the end, so they are no reaction to it. */
  readonly commandCount: number;
  /** A stop has ended the attempts of the step. Otherwise it has used up its attempts. */
  readonly isStopped: boolean;
}

export class UnknownEffects {
  readonly #host: { readonly commands: readonly Command[] };
  /** By command number, until a rollback asks about them. */
  readonly #ends: Map<number, UnknownEnd> = new Map();

  constructor(host: { readonly commands: readonly Command[] }) {
    this.#host = host;
  }

  onFailed(command: Command, effect: UnknownEffect, error: JournalError): void {
    const commandCount = this.#host.commands.length;
    this.#ends.set(command.at, { command, effect, error, commandCount, isStopped: false });
  }

  /** The step says that it had no effect. */
  onRefused({ at }: Command): void {
    this.#ends.delete(at);
  }

  onStopped(command: StepCommand): void {
    const { at, name, attempts, lastError: error = UNANSWERED_ERROR, keptKey, context } = command;
    if ((attempts === 0 && keptKey === undefined) || this.#ends.has(at)) return;
    const effect = { step: name, idempotencyKey: context.idempotencyKeyOf(at), wasCancelled: true } as const;
    this.#ends.set(at, { command, effect, error, commandCount: this.#host.commands.length, isStopped: true });
  }

  /** Returns the ends that an operator must judge before `next` is undone. @param scope @default the whole workflow */
  findBlocking(next: Command, scope: CancellationScope | undefined): readonly UnknownEnd[] {
    return [...this.#ends.values()].filter(
      (end) => next.at < end.commandCount && (scope?.contains(end.command.scope) ?? true) && needsAnswer(end),
    );
  }

  get(at: number): UnknownEnd | undefined {
    return this.#ends.get(at);
  }

  onAsked({ command }: UnknownEnd): void {
    this.#ends.delete(command.at);
  }

  /** Describes the ends that no rollback has asked about, for the parent of a run that has failed. */
  describeFor({ name, id }: WorkflowKey): UnknownEffect | undefined {
    const open = [...this.#ends.values()].filter(isOpen);
    const first = open.find(needsAnswer) ?? open[0];
    if (first === undefined) return undefined;
    const { step, idempotencyKey, workflow = { name, id } } = first.effect;
    const otherCount = open.reduce((count, { effect }) => count + 1 + (effect.otherCount ?? 0), -1);
    return {
      step,
      idempotencyKey,
      workflow,
      ...(otherCount > 0 && { otherCount }),
      ...(!needsAnswer(first) && { wasCancelled: true }),
    };
  }
}

/** Whether the step's options say what its end means. A deploy may add them while the rollback waits. */
export function isDecidedByOptions({ command, isStopped }: UnknownEnd): boolean {
  if (!isStep(command)) return false;
  const { onCancel, compensate, effects } = command.step;
  if (command.onExhausted === 'fail' || effects !== undefined) return true;
  return isStopped && (onCancel !== undefined || compensate !== undefined);
}

/** The attempt that was running at a stop may still return. */
function isOpen(end: UnknownEnd): boolean {
  return !isDecidedByOptions(end) && !(isStep(end.command) && end.command.hasResult);
}

/**
 * A cancellation or another branch's failure undoes the run whatever the step did. A timeout does so for lack of its
 * answer. A question that an earlier run has asked stays open.
 */
function needsAnswer(end: UnknownEnd): boolean {
  const { isStoppedByTimeout, keptKey } = end.command;
  return isOpen(end) && (end.effect.wasCancelled !== true || isStoppedByTimeout || keptKey?.wasAsked === true);
}
