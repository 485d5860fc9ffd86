// Completed steps and children that have a compensation, in completion order.
import type { RunningStep } from '../define/definition.js';
import { snapshot } from '../define/plain-value.js';
import type { Command, ResolvedCompensation, StepWork } from './command.js';
import type { CancellationScope } from './cancellation-scope.js';

export class Compensations {
  readonly #completedSteps: { readonly command: Command; readonly value: unknown }[] = [];

  add(command: Command, value: unknown): void {
    if (command.compensate !== undefined) this.#completedSteps.push({ command, value: snapshot(value) });
  }

  /** Removes and returns the most recently completed step. @param scope @default the whole workflow */
  takeLast(scope?: CancellationScope): { readonly command: Command; readonly undo: StepWork } | undefined {
    const index = this.#completedSteps.findLastIndex(({ command }) => scope?.contains(command.scope) ?? true);
    const [done] = index < 0 ? [] : this.#completedSteps.splice(index, 1);
    const compensate = done?.command.compensate;
    return done && compensate && { command: done.command, undo: compensationWork(compensate, done.value) };
  }
}

export function compensationWork(compensate: ResolvedCompensation, value: unknown): StepWork {
  const { policy, timeoutMs, heartbeatTimeoutMs } = compensate;
  const undo = { policy, timeoutMs, heartbeatTimeoutMs, compensate: undefined };
  if ('remote' in compensate) return { ...undo, remote: compensate.remote(value as never) };
  return { ...undo, run: (context: RunningStep) => compensate.run(snapshot(value) as never, context) };
}
