// Runs one step attempt with an abort signal and a timeout, and reports its end once.
import { durationText } from '../../core/base/duration-text.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Command } from '../replay/command.js';
import { commandText } from '../replay/command.js';
import type { StepContext } from '../define/definition.js';
import type { AttemptEnd } from '../replay/step-end.js';
import { WorkflowError, workflowCancelled } from '../define/workflow-errors.js';

export class StepRun {
  readonly command: Command;
  readonly #controller = new AbortController();
  readonly #clock: Clock;
  #timer: Timer | undefined;
  #timedOut: Error | undefined;
  #end: ((end: AttemptEnd) => void) | undefined;

  /** @param onEnd called once, never inside `start` */
  constructor(command: Command, clock: Clock, onEnd: (run: StepRun, end: AttemptEnd) => void) {
    this.command = command;
    this.#clock = clock;
    this.#end = (end) => {
      this.#end = undefined;
      this.#timer?.cancel();
      onEnd(this, end);
    };
  }

  /** @param run the step function or its test stub */
  start(run: (context: StepContext) => unknown, idempotencyKey: string): void {
    const context = { idempotencyKey, attempt: this.command.attempts, signal: this.#controller.signal };
    const timeoutMs = this.command.step?.timeoutMs;
    if (timeoutMs !== undefined) this.#timer = this.#clock.setTimer(timeoutMs, () => this.#timeOut(timeoutMs));
    // The cancelled attempt was lost in a crash. Run the step again, so that it can still report a result.
    if (this.command.isCancelled) this.abort(workflowCancelled());
    void this.#await(run, context);
  }

  abort(reason: Error): void {
    this.#controller.abort(reason);
  }

  async #await(run: (context: StepContext) => unknown, context: StepContext): Promise<void> {
    let end: AttemptEnd;
    try {
      const value = await run(context);
      end = { kind: 'returned', value };
    } catch (error) {
      // An error after an abort means only that the step was interrupted.
      end = this.#controller.signal.aborted ? { kind: 'cut' } : { kind: 'threw', error };
    }
    const late = end.kind === 'returned' ? end : undefined;
    // As with handlers, an attempt that timed out fails regardless of its result.
    this.#end?.(this.#timedOut === undefined ? end : { kind: 'timed-out', error: this.#timedOut, late });
  }

  #timeOut(timeoutMs: number): void {
    const { name } = this.command;
    const message = `${commandText(this.command)} timed out after ${durationText(timeoutMs)}`;
    this.#timedOut = new WorkflowError('WORKFLOW_STEP_TIMED_OUT', message, { step: name });
    this.#controller.abort(this.#timedOut);
    const end: AttemptEnd = { kind: 'timed-out', error: this.#timedOut };
    // Abandon the attempt if it is still running after a second timeout.
    this.#timer = this.#clock.setTimer(timeoutMs, () => this.#end?.(end));
  }
}
