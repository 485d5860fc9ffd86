// Decides what becomes of the code's request for a command. The command joins the run, unless the request comes from
// outside a turn, or after a cancellation, the end of its scope or the end of the method.
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import { replayDivergedError, workflowCancelledError } from '../define/workflow-errors.js';
import type { Cancellation } from './cancellation.js';
import type { CancellationScope } from './cancellation-scope.js';
import type { CodeRunner } from './code-runner.js';
import { describeCommand, type Command } from './command.js';
import type { CommandList } from './command-list.js';
import type { WorkflowCommandSpec } from './command-specs.js';
import type { EarlierRun } from './retries/earlier-run.js';
import type { JournalFormat } from './journal-format.js';
import type { Patches } from './flow/patches.js';
import type { RunLifecycle } from './run-lifecycle.js';
import type { RunParts } from './run-parts.js';
import { currentAsyncContext, type CancellationScopes } from './flow/scopes.js';
import type { SignalHandlers } from './flow/signal-handlers.js';

interface IssuerHost {
  readonly turn: number;
  readonly commands: readonly Command[];
  readonly promises: PromiseScope;
  readonly scopes: CancellationScopes;
  readonly signalHandlers: SignalHandlers;
  readonly patches: Patches;
  readonly resultsFromEarlierRun: EarlierRun | undefined;
  blockOnMisuse(sentence: string): void;
}

/** What keeps a new command out of the run. */
type Stop = 'cut-off' | 'run-ended' | 'scope-ended' | 'cancellation';

export class CommandIssuer {
  readonly #host: IssuerHost;
  readonly #code: CodeRunner;
  readonly #format: JournalFormat;
  readonly #commandList: CommandList;
  readonly #cancellation: Cancellation;
  readonly #lifecycle: RunLifecycle;

  constructor(host: IssuerHost, parts: RunParts, code: CodeRunner) {
    this.#host = host;
    this.#code = code;
    this.#format = parts.format;
    this.#commandList = parts.commandList;
    this.#cancellation = parts.cancellation;
    this.#lifecycle = parts.lifecycle;
  }

  /** Registers a command and compares it with the journal, if it is recorded there. */
  issue(name: string, work: WorkflowCommandSpec): Command {
    if (!this.#code.isRunning) return this.#rejectCommandOutsideWorkflowCode(name, work);
    const scope = this.#host.scopes.current;
    const refused = isAlwaysAccepted(work) ? undefined : this.#refuse(name, work, scope);
    if (refused !== undefined) return refused;
    if (work.command !== 'patched') this.#host.patches.skipRemoved?.();
    const command = this.#commandList.add(name, work, scope);
    if (command.word === 'impossible') this.#format.require('pointOfNoReturn');
    command.scope = scope;
    command.turn = this.#host.turn;
    command.isOfHandler = currentAsyncContext(this.#host.promises)?.isInSignalOrUpdateHandler === true;
    // A cleanup scope delivers the cancellation itself, when it ends.
    if (command.isCleanup && scope?.isWithinCleanup !== true && this.#cancellation.isPendingDelivery) {
      this.#cancellation.deferUntilSettled(command);
    }
    this.#host.resultsFromEarlierRun?.issued(command);
    return command;
  }

  /** Whether a wait that the code requests now would join the run, and so its journal. */
  get acceptsWaits(): boolean {
    const scope = this.#host.scopes.current;
    return this.#code.isRunning && this.#findStop(scope, isOpenCleanup(scope)) === undefined;
  }

  /** The code awaits a wait again that lost a `flow.race`. */
  reopen(wait: Command): void {
    const scope = this.#host.scopes.current;
    const isCleanup = scope?.isWithinCleanup === true;
    const isAccepted = isCleanup ? this.#lifecycle.acceptsCleanup : this.#lifecycle.acceptsCommands;
    if (!this.#code.isRunning || !isAccepted || scope?.acceptsCommands === false) return;
    // A wait that a cancellation refused is not part of the run.
    if (this.#host.commands[wait.at] !== wait) return this.#cancellation.onRefusedWaitAwaited(wait);
    wait.scope = scope;
    this.#commandList.reopen(wait);
    this.#format.require('reopenedRaceLoser');
    if (this.#cancellation.isPendingDelivery && !isCleanup) this.#cancellation.queueRejection(wait);
  }

  continueAsNew(input: unknown): Promise<never> {
    if (this.#commandList.isCodeCutOff) return new Promise(() => undefined);
    if (!this.#code.isRunning) return this.#rejectContinueAsNewOutsideWorkflowCode();
    this.#host.signalHandlers.finishCurrent();
    const scope = this.#host.scopes.current;
    if (scope?.acceptsCommands === false && this.#format.has('rejectsInEndedScope')) {
      const rejection = this.#host.scopes.rejectionOfCallIn(scope);
      return rejection === undefined ? new Promise(() => undefined) : Promise.reject(rejection);
    }
    // The next run would not know about the cancellation.
    if (this.#cancellation.isRequested && this.#format.has('cancellationPersists')) {
      if (this.#cancellation.preventContinueAsNew()) return Promise.reject(workflowCancelledError());
      this.#code.onThrown(workflowCancelledError());
    } else {
      // These scopes never return, so the run must not wait for their timers.
      for (let each = scope; each !== undefined; each = each.parent) each.isCleanup = false;
      void this.#lifecycle.close({ kind: 'continued', input });
    }
    return new Promise(() => undefined);
  }

  /** Returns a command that is not part of the run, if the code may not start `work` now. */
  #refuse(name: string, work: WorkflowCommandSpec, scope: CancellationScope | undefined): Command | undefined {
    const isCleanup = (work.command === 'step' && work.step.isCleanup === true) || isOpenCleanup(scope);
    const stop = this.#findStop(scope, isCleanup);
    if (stop === undefined) return undefined;
    // The code of a scope may catch the cancellation, and then needs its deadline.
    const isDeadline = work.command === 'sleep' && work.expire !== undefined;
    if (stop === 'cancellation' && isDeadline && this.#format.has('boundsDeadlines')) return undefined;
    const refused = this.#commandList.create(name, work);
    if (stop === 'cut-off') return refused;
    this.#answerRefused(refused, stop, scope);
    // A run that is cancelled before its first turn has nothing to clean up.
    if (this.#host.turn > 0 && (isCleanup || this.#cancellation.isRequested)) {
      this.#cancellation.rejections.add(refused);
    }
    return refused;
  }

  #findStop(scope: CancellationScope | undefined, isCleanup: boolean): Stop | undefined {
    if (this.#commandList.isCodeCutOff) return 'cut-off';
    if (isCleanup && this.#lifecycle.acceptsCleanup && scope?.acceptsCleanup !== false) return undefined;
    if (!this.#lifecycle.acceptsCommands) return 'run-ended';
    if (scope?.acceptsCommands === false) return 'scope-ended';
    return this.#cancellation.isPendingDelivery ? 'cancellation' : undefined;
  }

  #answerRefused(refused: Command, stop: Exclude<Stop, 'cut-off'>, scope: CancellationScope | undefined): void {
    switch (stop) {
      case 'run-ended': {
        // The command never settles, unless its branch needs the cancellation to reach its cleanup.
        const { isPendingDelivery, isRepeatable } = this.#cancellation;
        if (isPendingDelivery && isRepeatable && this.#lifecycle.acceptsCleanup) {
          this.#cancellation.queueRejection(refused);
        }
        return;
      }
      case 'scope-ended': {
        const rejection = scope && this.#host.scopes.rejectionOfCallIn(scope);
        if (rejection !== undefined) refused.reject(rejection);
        return;
      }
      case 'cancellation':
        this.#cancellation.queueRejection(refused);
    }
  }

  #rejectCommandOutsideWorkflowCode(name: string, work: WorkflowCommandSpec): Command {
    const command = this.#commandList.create(name, work);
    // Reject, so that a step or query that awaits the command does not hang.
    command.reject(this.#blockOnCallOutsideWorkflowCode(`${describeCommand(command)} was requested`));
    return command;
  }

  #rejectContinueAsNewOutsideWorkflowCode(): Promise<never> {
    const rejected = Promise.reject(this.#blockOnCallOutsideWorkflowCode('flow.continueAsNew() was called'));
    // The caller may never await it, and the blocked run reports the error.
    rejected.catch(() => undefined);
    return rejected;
  }

  #blockOnCallOutsideWorkflowCode(call: string): Error {
    const rule = `${call} inside a step or a query, or after the method awaited a non-flow promise; call flow only from the workflow method, and await only promises returned by flow`;
    this.#host.blockOnMisuse(rule);
    return replayDivergedError(rule);
  }
}

function isOpenCleanup(scope: CancellationScope | undefined): boolean {
  return scope?.isWithinCleanup === true && scope.acceptsCommands;
}

function isAlwaysAccepted(work: WorkflowCommandSpec): boolean {
  if (work.command === 'sleep') return work.endsGracePeriod === true;
  return work.command === 'compensate' || work.command === 'patched';
}
