// Completed steps that have a compensation, in completion order.
import type { RunningStep } from '../define/definition.js';
import { snapshot } from '../define/plain-value.js';
import type { Command, PlannedCompensation, StepWork } from './command.js';

export class Compensations {
  readonly #done: { readonly command: Command; readonly value: unknown }[] = [];

  add(command: Command, value: unknown): void {
    if (command.step?.compensate !== undefined) this.#done.push({ command, value: snapshot(value) });
  }

  /** Most recently completed step first. */
  reversed(): readonly { readonly command: Command; readonly undo: StepWork }[] {
    return this.#done.toReversed().flatMap(({ command, value }) => {
      const compensate = command.step?.compensate;
      return compensate === undefined ? [] : [{ command, undo: compensationWork(compensate, value) }];
    });
  }
}

export function compensationWork(compensate: PlannedCompensation, value: unknown): StepWork {
  const { policy, timeoutMs, heartbeatTimeoutMs } = compensate;
  const undo = { policy, timeoutMs, heartbeatTimeoutMs, compensate: undefined };
  if ('remote' in compensate) return { ...undo, remote: compensate.remote(value as never) };
  return { ...undo, run: (context: RunningStep) => compensate.run(snapshot(value) as never, context) };
}
