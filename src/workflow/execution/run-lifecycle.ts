// Takes a run through the phases of `run-state.ts`.
import type { KeptTurn } from '../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import { callWithKnownOrigin } from '../../system/determinism/promise-scope.js';
import type { Command } from './command.js';
import type { CommandSettler } from './command-settler.js';
import type { JournalFormat } from './journal-format.js';
import { describeTurn } from './retries/kept-turns.js';
import type { Mistakes } from './mistakes.js';
import { acceptsCancellation, acceptsCommands, isFailure, type RunEnding, type RunState } from './run-state.js';
import type { CancellationScopes } from './flow/scopes.js';
import type { SignalHandlers } from './flow/signal-handlers.js';
import type { Updates } from './flow/updates.js';
import { stoppedTooLateError } from '../define/workflow-errors.js';

interface LifecycleHost extends Pick<JournalFormat, 'has'> {
  readonly open: readonly Command[];
  readonly promises: PromiseScope;
  readonly settler: CommandSettler;
  readonly scopes: CancellationScopes;
  readonly updates: Updates;
  readonly signalHandlers: SignalHandlers;
  readonly mistakes: Mistakes;
  readonly unusedTurns: readonly KeptTurn[];
  readonly hasIrreversibleWork: boolean;
  readonly hasPreventedContinueAsNew: boolean;
  block(sentence: string): void;
  blockOnProgrammingError(includesRaceLosers: boolean): boolean;
  blockOnUndoneResult(): boolean;
}

export class RunLifecycle {
  state: RunState = { phase: 'running' };
  readonly #host: LifecycleHost;
  #isGracePeriodOver = false;
  /** Set until the end of the turn that called `continueAsNew`. */
  #hasJustContinued = false;
  #lateFailure: RunEnding | undefined;
  /** Resumes `close` once no command is open. */
  #onAllCommandsSettled: (() => void) | undefined;

  constructor(host: LifecycleHost) {
    this.#host = host;
  }

  get acceptsCommands(): boolean {
    return !this.#isGracePeriodOver && acceptsCommands(this.state, this.#host);
  }

  /** Another branch may still reach its `finally` block after the method has thrown. */
  get acceptsCleanup(): boolean {
    return !this.#isGracePeriodOver && (this.state.phase === 'running' || this.state.phase === 'closing');
  }

  /** Whether a cancellation or the end of the grace period has anything left to stop. */
  get canBeStopped(): boolean {
    return !this.#isGracePeriodOver && acceptsCancellation(this.state, this.#host);
  }

  /** As `close`, but the failure also replaces the result of a method that has returned while work was open. */
  fail(ending: RunEnding): void {
    if (this.state.phase === 'closing') this.#lateFailure ??= ending;
    void this.close(ending);
  }

  /** The only way out of the `running` phase. The first ending wins. */
  close(ending: RunEnding): Promise<void> {
    return callWithKnownOrigin(this.#close, this, ending);
  }

  readonly #close = async (first: RunEnding): Promise<void> => {
    const host = this.#host;
    if (this.state.phase !== 'running') return;
    this.state = { phase: 'closing', ending: first };
    if (first.kind !== 'completed' && host.has('exitFailsUpdates')) host.updates.close();
    this.#hasJustContinued = first.kind === 'continued';
    await callWithKnownOrigin(this.#awaitOpenCommands, this, first);
    const ending = isFailure(first) ? first : (this.#lateFailure ?? first);
    if (!isFailure(ending) && this.#blockBeforeSuccess(ending)) return;
    if (ending.kind === 'failed' || ending.kind === 'cancelled') {
      this.state = { phase: 'compensating', ending };
      let issue = host.settler.nextCompensation(ending.error);
      while (issue !== undefined) {
        await issue();
        issue = host.settler.nextCompensation(ending.error);
      }
    }
    this.state = { phase: 'ended', ending: this.#failIfHalfDone(ending) };
  };

  /** `cancelled` would say that the work is undone. A run that has reached `continueAsNew` has finished its work. */
  #failIfHalfDone(ending: RunEnding): RunEnding {
    const { hasIrreversibleWork, hasPreventedContinueAsNew } = this.#host;
    if (ending.kind !== 'cancelled' || !hasIrreversibleWork || hasPreventedContinueAsNew) return ending;
    return { ...ending, kind: 'failed', error: stoppedTooLateError(ending.error) };
  }

  /** Ends the run without its code. Call it in the turn that cancels the open commands. */
  endGracePeriod(error: Error): void {
    this.#isGracePeriodOver = true;
    for (const command of this.#host.open) if (command.endsWithGracePeriod) this.#host.settler.drop(command, error);
    void this.close({ kind: 'cancelled', error, causes: [] });
  }

  /** Call at the end of a turn, before the scopes act. */
  releaseOpenCommands(): void {
    // The next run has its input, so it would miss whatever a handler changes from now on.
    if (this.#hasJustContinued) this.#blockOnUnfinishedHandler('called continueAsNew()');
    this.#hasJustContinued = false;
    if (this.#onAllCommandsSettled !== undefined) this.#release();
  }

  /** Call at the end of a turn. Returns what resumes `close`, which must run in a turn of its own. */
  nextAction(): (() => void) | undefined {
    const resume = this.#onAllCommandsSettled;
    if (resume === undefined || this.#host.open.length > 0) return undefined;
    this.#onAllCommandsSettled = undefined;
    return resume;
  }

  /** Resolves once no command is open, so that no step result is lost. */
  readonly #awaitOpenCommands = async ({ kind }: RunEnding): Promise<void> => {
    const host = this.#host;
    // After `continueAsNew`, the rest of the turn may still use its waits.
    if (kind !== 'continued') this.#release();
    if (kind === 'continued' || host.has('closesAtEndOfTurn') || host.scopes.wasUsed) {
      await host.promises.leaf(
        () => new Promise<void>((resolve) => (this.#onAllCommandsSettled = resolve)),
        (promise) => promise,
      );
    }
    while (host.open.some(({ isAbandoned }) => !isAbandoned)) {
      await Promise.allSettled(host.open.map(({ promise }) => promise));
    }
  };

  #release(): void {
    const { settler, scopes } = this.#host;
    const hasFailed = isFailure(this.state.ending);
    settler.releaseOnRunClose(hasFailed);
    if (scopes.wasUsed) scopes.withdrawIdleDeadlines(hasFailed);
  }

  /** Call once no command is open. @returns whether the run would hide a failure or lose work by ending */
  #blockBeforeSuccess(ending: RunEnding): boolean {
    const host = this.#host;
    if (ending.kind === 'completed' && this.#blockBeforeReturn(ending.isFailureOutcome === true)) return true;
    return host.mistakes.blockOnUnawaitedFailure() || this.#blockOnLostUpdate() || host.blockOnUndoneResult();
  }

  #blockBeforeReturn(isFailureOutcome: boolean): boolean {
    const host = this.#host;
    if (host.has('bugBlocksOnReturn') && host.blockOnProgrammingError(false)) return true;
    if (!isFailureOutcome) return this.#blockOnUnfinishedHandler('returned');
    return host.mistakes.block(
      'the workflow returned an outcome such as poison(), which only a step or a handler may return; to fail the workflow, throw flow.failure(reason)',
    );
  }

  #blockOnUnfinishedHandler(end: string): boolean {
    const signal = this.#host.signalHandlers.unfinishedSignal;
    if (signal === undefined) return false;
    return this.#host.mistakes.block(
      `the workflow ${end} while the handler of signal ${JSON.stringify(signal)} was still running; await flow.handlersFinished() first, or let the handler return without awaiting work that may be dropped`,
    );
  }

  /** A retry must not end without an update that the earlier run had confirmed before its failure. */
  #blockOnLostUpdate(): boolean {
    const { unusedTurns, updates } = this.#host;
    const lost = unusedTurns.find(
      ({ message, isAfterFailure }) =>
        message?.kind === 'update' && !isAfterFailure && updates.answers.get(message.id)?.error === undefined,
    );
    if (lost !== undefined) {
      this.#host.block(
        `the earlier run confirmed ${describeTurn(lost)}, but this run would end without it; terminate the workflow, and retry it with "from" to drop the update`,
      );
    }
    return lost !== undefined;
  }
}
