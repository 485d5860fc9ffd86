// Runs the turns of the workflow's code. A turn ends when the code can only wait, and the runner then decides whether
// the run goes on, closes or is blocked.
import { countLoadedBytes } from '../../core/base/loaded-bytes.js';
import type { EntryOfKind } from '../../core/formats/decoded-entry.js';
import type { Logger } from '../../ports/logger.js';
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { callWithKnownOrigin } from '../../system/determinism/promise-scope.js';
import { findFailureOutcome } from '../define/misplaced-outcomes.js';
import { deepCopyData } from '../define/plain-value.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import {
  NonFlowAwaitError,
  isCancellation,
  isProgrammingError,
  timedOutError,
  workflowCancelledError,
  workflowMethodError,
} from '../define/workflow-errors.js';
import type { AddedHandlerWait } from './added-handler-wait.js';
import type { Cancellation } from './cancellation.js';
import { describeCommand, type Command } from './command.js';
import type { CommandList } from './command-list.js';
import type { CommandSettler } from './command-settler.js';
import type { FailureCauses } from './failure-causes.js';
import { GuardedExecution, type GuardedHost } from './guarded-execution.js';
import type { JournalFormat } from './journal-format.js';
import type { Mistakes } from './mistakes.js';
import type { RunLifecycle } from './run-lifecycle.js';
import type { RunParts } from './run-parts.js';
import { isFailure, type RunEnding } from './run-state.js';
import type { CancellationScopes, WorkflowAsyncContext } from './flow/scopes.js';
import { TurnMonitor } from './turn-monitor.js';
import type { WorkflowLog } from './flow/workflow-log.js';

const HANDLER_ASYNC_CONTEXT: WorkflowAsyncContext = { isInSignalOrUpdateHandler: true };

interface RunnerHost extends GuardedHost {
  readonly workflow: RunnableWorkflow;
  readonly record: WorkflowKey;
  readonly bytes: number;
  readonly promises: PromiseScope;
  readonly scopes: CancellationScopes;
  readonly settler: CommandSettler;
  readonly log: WorkflowLog;
  readonly mistakes: Mistakes;
  readonly addedHandlerWait: AddedHandlerWait;
  readonly commands: readonly Command[];
  readonly open: readonly Command[];
  readonly isOver: boolean;
  readonly isSaga: boolean;
  problem: Error | undefined;
}

export interface CodeRunnerDependencies {
  readonly logger?: Logger | undefined;
  /** Resolves once the microtask queue is empty. */
  yieldToEventLoop(): Promise<void>;
}

export class CodeRunner {
  readonly #host: RunnerHost;
  readonly #deps: CodeRunnerDependencies;
  readonly #format: JournalFormat;
  readonly #commandList: CommandList;
  readonly #cancellation: Cancellation;
  readonly #lifecycle: RunLifecycle;
  readonly #failureCauses: FailureCauses;
  readonly #monitor: TurnMonitor;
  #countedBytes = 0;
  #isRunning = false;
  /** Set if the workflow's timeout caused its cancellation. */
  #timeoutError: Error | undefined;

  constructor(host: RunnerHost, parts: RunParts, deps: CodeRunnerDependencies) {
    this.#host = host;
    this.#deps = deps;
    this.#format = parts.format;
    this.#commandList = parts.commandList;
    this.#cancellation = parts.cancellation;
    this.#lifecycle = parts.lifecycle;
    this.#failureCauses = parts.failureCauses;
    this.#monitor = new TurnMonitor(host.record, deps.logger);
    host.promises.onPromise = () => this.countCall();
    const { judgeCall } = host.workflow;
    host.promises.guardedRun = judgeCall && new GuardedExecution(host, parts.format, judgeCall);
  }

  countCall(): void {
    if (this.#isRunning) this.#monitor.countCall();
  }

  /** True during a turn; false inside a step or after awaiting a non-flow promise. */
  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Runs the first turn. */
  start(callMethod: () => Promise<unknown>): Promise<void> {
    return this.runUntilWaiting(() => void callWithKnownOrigin(this.#runMethod, this, callMethod));
  }

  readonly #runMethod = async (callMethod: () => Promise<unknown>): Promise<void> => {
    try {
      const value = await callMethod();
      if (this.#commandList.isCodeCutOff) return;
      const { isPendingDelivery, hasPreventedContinueAsNew } = this.#cancellation;
      if (hasPreventedContinueAsNew || (isPendingDelivery && this.#format.has('cancellationPersists'))) {
        throw workflowCancelledError();
      }
      // Pending branches may still change the returned object.
      const result = this.#format.has('copiesResultOnReturn') ? deepCopyData(value) : value;
      void this.#lifecycle.close({
        kind: 'completed',
        value: result,
        ...(hasFailureOutcome(value) && { isFailureOutcome: true }),
      });
    } catch (error) {
      this.onThrown(error);
    }
  };

  /** Runs the turn that starts a signal or update handler. */
  runHandler(run: () => Promise<void>): Promise<void> {
    return this.runUntilWaiting(() => void this.#host.promises.withContext(HANDLER_ASYNC_CONTEXT, run));
  }

  /** Runs the method as far as it can go. It must then have ended or be waiting for an open command. */
  async runUntilWaiting(act: () => void = () => undefined): Promise<void> {
    countLoadedBytes(this.#host.bytes - this.#countedBytes);
    this.#countedBytes = this.#host.bytes;
    this.#isRunning = true;
    this.#monitor.beginTurn();
    this.#host.promises.run(act);
    await this.#deps.yieldToEventLoop();
    this.#isRunning = false;
    this.#host.log.flush();
    const intercepted = this.#cancellation.takeCommandsToReject();
    if (intercepted.length > 0) return this.runUntilWaiting(() => intercepted.forEach(rejectAsCancelled));
    const { isCodeCutOff } = this.#commandList;
    if (isCodeCutOff) this.#host.problem = undefined;
    else if (this.#format.has('bugBlocksAtOnce') && this.blockOnProgrammingError(true)) return;
    this.#lifecycle.releaseOpenCommands();
    const next = this.#nextAction();
    if (next !== undefined) return this.runUntilWaiting(next);
    if (this.#host.isOver || this.#host.open.length > 0 || isCodeCutOff) return;
    const refused = this.#cancellation.takeAwaitedRefusedWaits();
    if (refused.length > 0) {
      return this.runUntilWaiting(() => refused.forEach((wait) => wait.reject(workflowCancelledError())));
    }
    this.#host.problem = new NonFlowAwaitError(
      'WORKFLOW_DIVERGED',
      `the workflow method is awaiting a non-flow promise, or one that can never settle${this.#describeLastCommand()}; wrap other asynchronous work in flow.step()`,
    );
  }

  /** Runs a turn that may deliver the cancellation. */
  async runWithCancellation(act: () => void): Promise<void> {
    await this.runUntilWaiting(act);
    this.#cancellation.onCommandsRejected(this.#host.commands.length, this.#host.open);
  }

  /** Call in the turn of the entry, or before the method starts. */
  cancel(entry: EntryOfKind<'cancelled'>): void {
    const { timeoutMs, graceMs } = entry;
    const isRepeat = this.#cancellation.isRepeatable && graceMs === undefined;
    this.#cancellation.onEntry(entry);
    if (isRepeat) return this.#host.settler.cancelAgain();
    if (timeoutMs !== undefined) this.#timeoutError = timedOutError('the workflow', timeoutMs);
    this.#cancellation.request(this.#host.commands.length);
    if (graceMs !== undefined) this.#host.scopes.endCleanup();
    this.#host.scopes.workflowCancelled();
    this.#host.settler.cancelAll();
    if (graceMs !== undefined) this.#lifecycle.endGracePeriod(this.#timeoutError ?? workflowCancelledError());
  }

  /** The method or a signal handler threw. */
  onThrown(error: unknown): void {
    const ending = this.#endingFor(error);
    if (ending !== undefined) void this.#lifecycle.close(ending);
  }

  /** Fails the run, whatever its code catches or has returned. */
  fail(error: unknown): void {
    const ending = this.#endingFor(error);
    if (ending !== undefined) this.#lifecycle.fail(ending);
  }

  /** @returns undefined if the error blocks the run, or if the run is blocked or cut off already */
  #endingFor(error: unknown): RunEnding | undefined {
    if (this.#commandList.isCodeCutOff || this.#blockOnBug(error)) return undefined;
    if (this.#host.mistakes.blockOnThrown(error) || this.#host.problem !== undefined) return undefined;
    const causes = this.#failureCauses.commandIndexesOf(error);
    if (isCancellation(error)) return { kind: 'cancelled', error: this.#timeoutError ?? error, causes };
    return { kind: 'failed', error, causes };
  }

  /** A scope compensates before its caller can catch the error. @returns whether the error blocks the run instead */
  blockOnErrorOfScope(error: unknown): boolean {
    return this.#blockOnBug(error) || (this.#host.isSaga && this.#host.mistakes.blockOnThrown(error));
  }

  #blockOnBug(error: unknown): boolean {
    if (!isProgrammingError(error)) return false;
    this.#host.problem ??= workflowMethodError(error);
    return true;
  }

  /** Looks for a programming error that no code has awaited. @returns whether there is one */
  blockOnProgrammingError(includesRaceLosers: boolean): boolean {
    return this.#host.promises.unhandled(includesRaceLosers).some((error) => this.#blockOnBug(error));
  }

  #nextAction(): (() => void) | undefined {
    return (
      this.#host.settler.pointOfNoReturn.nextAction() ??
      this.#nextCancellationScopeAction() ??
      this.#host.addedHandlerWait.nextAction() ??
      this.#lifecycle.nextAction()
    );
  }

  #nextCancellationScopeAction(): (() => void) | undefined {
    if (this.#commandList.isCodeCutOff) return undefined;
    if (!this.#host.scopes.wasUsed || this.#host.problem !== undefined) return undefined;
    return this.#host.scopes.nextAction(isFailure(this.#lifecycle.state.ending));
  }

  #describeLastCommand(): string {
    const last = this.#host.commands.at(-1);
    return last === undefined ? '' : ` after ${describeCommand(last)}`;
  }
}

function rejectAsCancelled(command: Command): void {
  if (command.state === 'open') command.reject(workflowCancelledError());
}

/** A workflow may return `skip()` as its whole result, which hides no failure. */
function hasFailureOutcome(result: unknown): boolean {
  const outcome = findFailureOutcome(result);
  return outcome !== undefined && (outcome !== result || outcome.kind !== 'skip');
}
