// Completed steps and children that have a compensation, in completion order.
import type { RunningStep } from '../define/step-options.js';
import { deepCopyData } from '../define/plain-value.js';
import type { Command } from './command.js';
import type { ResolvedCompensation, StepSpec } from './command-specs.js';
import type { CancellationScope } from './cancellation-scope.js';

export class Compensations {
  readonly #completedSteps: { readonly command: Command; readonly value: unknown }[] = [];

  add(command: Command, value: unknown): void {
    if (command.compensate !== undefined) this.#completedSteps.push({ command, value: deepCopyData(value) });
  }

  /** Removes and returns the most recently completed step. @param scope @default the whole workflow */
  takeLast(scope?: CancellationScope): { readonly command: Command; readonly undo: StepSpec } | undefined {
    const index = this.#completedSteps.findLastIndex(({ command }) => scope?.contains(command.scope) ?? true);
    const [done] = index < 0 ? [] : this.#completedSteps.splice(index, 1);
    const compensate = done?.command.compensate;
    return done && compensate && { command: done.command, undo: toCompensationStepSpec(compensate, done.value) };
  }
}

export function toCompensationStepSpec(compensate: ResolvedCompensation, value: unknown): StepSpec {
  const { policy, timeoutMs, heartbeatTimeoutMs, minDefaultTimeoutMs, effects } = compensate;
  const undo = { policy, timeoutMs, heartbeatTimeoutMs, minDefaultTimeoutMs, effects, compensate: undefined };
  if ('remote' in compensate) return { ...undo, remote: compensate.remote(value as never) };
  return { ...undo, run: (context: RunningStep) => compensate.run(deepCopyData(value) as never, context) };
}
