// Fails, stops and withdraws the commands of a run, and issues their compensations. `stop-rules.ts` says what a stop
// means for each command, and this class does that.
import type { LateResult } from '../../core/formats/workflow-journal.js';
import { watchLostGetters } from '../define/lost-getters.js';
import { fromStoredValue } from '../define/plain-value.js';
import { isCancellation, isTimeout, workflowCancelledError } from '../define/workflow-errors.js';
import type { Cancellation } from './cancellation.js';
import type { CancellationScope } from './cancellation-scope.js';
import type { Command, OvertakingCause } from './command.js';
import type { StepSpec, WorkflowCommandSpec } from './command-specs.js';
import { isChild, type ChildCommand } from './commands/child.js';
import { isStep, type StepCommand } from './commands/step.js';
import {
  Compensations,
  toCompensationStepSpec,
  type CompensationsHost,
  type RollbackWork,
} from './sagas/compensations.js';
import type { EarlierRun } from './retries/earlier-run.js';
import type { Mistakes } from './mistakes.js';
import { actionOnCancel, actionOnRunClose, actionOnScopeStop } from './sagas/stop-rules.js';
import {
  PointOfNoReturn,
  extentOfStop,
  type PointOfNoReturnHost,
  type StopExtent,
} from './sagas/point-of-no-return.js';

interface SettlerHost extends CompensationsHost, PointOfNoReturnHost {
  readonly mistakes: Mistakes;
  readonly nowMs: number;
  readonly resultsFromEarlierRun: EarlierRun | undefined;
  issue(name: string, work: WorkflowCommandSpec): Command;
  /** Returns the numbers of the commands that an error comes from. */
  causesOf(error: unknown): readonly number[];
}

export class CommandSettler {
  readonly compensations: Compensations;
  readonly pointOfNoReturn: PointOfNoReturn;
  /** Children stopped since the last entry. They must be sent a cancel event. */
  readonly childrenToCancel: ChildCommand[] = [];
  /** Steps stopped since the last entry. Their running attempts must be aborted. */
  readonly stepsToAbort: StepCommand[] = [];
  /** The open commands that the latest cancellation has rejected. */
  lastCancelled: Command[] = [];
  readonly #host: SettlerHost;
  readonly #cancellation: Cancellation;

  constructor(host: SettlerHost, cancellation: Cancellation) {
    this.#host = host;
    this.#cancellation = cancellation;
    this.compensations = new Compensations(host);
    this.pointOfNoReturn = new PointOfNoReturn(host);
  }

  /** Compensates a late success first, because the method may catch the error and assume that nothing happened. */
  fail(command: Command, error: Error): void {
    this.#cancellation.onCommandSettling(command, error);
    const { compensate } = command;
    const late = isStep(command) ? command.late : undefined;
    if (late === undefined) return command.reject(error);
    if (compensate === undefined || compensate.neverRuns === true) {
      this.compensations.add(command, undefined);
      return command.reject(error);
    }
    command.settleBeforeRejection();
    const step = toCompensationStepSpec(compensate, this.#valueOf(command, late));
    const isStopped = command.stopReason !== undefined || isCancellation(error);
    if (!isStopped) return this.#undoLateResult(command, step, error);
    this.pointOfNoReturn.whenDecided([extentOfStop(command.scope, error)], (isPassed) =>
      isPassed ? command.reject(error) : this.#undoLateResult(command, step, error),
    );
  }

  #undoLateResult(command: Command, step: StepSpec, error: Error): void {
    const compensation = this.#host.issue(command.name, { command: 'compensate', step, undoes: command.at });
    compensation.scope = command.scope;
    if (command.owesCancellation && !isCancellation(error)) compensation.oweCancellation();
    void compensation.promise.then(() => command.reject(error));
  }

  /** Whether the compensations of a stopped scope wait for work beside it. */
  awaitsOtherWork(scope: CancellationScope): boolean {
    if (!this.compensations.hasWorkLeftIn(scope)) return false;
    return this.pointOfNoReturn.findUndecidedIn(extentOfStop(scope, scope.reason ?? scope.thrown)).length > 0;
  }

  /** Whether a failed scope keeps work that its caller would take for undone. */
  keepsWorkOf(scope: CancellationScope): boolean {
    if (this.pointOfNoReturn.isPassedIn(scope)) return true;
    const extent = extentOfStop(scope, scope.reason ?? scope.thrown);
    return this.pointOfNoReturn.isPassedIn(extent) && this.compensations.hasWorkLeftIn(scope);
  }

  /** Rejects pending waits once. A running step is aborted, and its result is recorded first. */
  cancelAll(): void {
    this.lastCancelled = [];
    for (const command of this.#host.open) {
      const action = actionOnCancel(command);
      if (action === 'ignore') continue;
      this.#noteStop(command, this.#cancellation.hasTimedOut ? 'timeout' : 'cancellation');
      this.#cancelChild(command, 'workflow');
      if (action === 'await') this.#cancellation.deferUntilSettled(command);
      if (action !== 'reject') continue;
      if (isStep(command) && !command.isSent) this.#cancellation.rejections.add(command);
      this.lastCancelled.push(command);
      this.#cancellation.isPendingDelivery = false;
      this.fail(command, workflowCancelledError());
    }
  }

  cancelAgain(): void {
    this.lastCancelled = [...this.waitsToCancelAgain];
    for (const wait of this.lastCancelled) wait.reject(workflowCancelledError());
  }

  /**
   * The waits that a repeated cancellation rejects. There are none while any work is open, because that work is cleanup,
   * and the rejection of a wait beside it could end the run.
   */
  get waitsToCancelAgain(): readonly Command[] {
    const open = this.#host.open.filter(({ isDeadline, isAbandoned }) => !isDeadline && !isAbandoned);
    return open.every(({ kind, isCleanup }) => !isCleanup && (kind === 'sleep' || kind === 'signal')) ? open : [];
  }

  /**
   * Call for a turn that the journal has passed. A retry's journal has entries before its first turn is recorded, so the
   * children of that turn still need their cancellation.
   */
  forgetSentCancellations(recordedCommandCount: number): void {
    if (this.childrenToCancel.length === 0) return;
    const unsent = this.childrenToCancel.splice(0).filter(({ at }) => at >= recordedCommandCount);
    for (const child of unsent) this.childrenToCancel.push(child);
  }

  /** Stops a command of a cancelled or failed scope. */
  stopInScope(command: Command, reason: Error): void {
    if (command.stopReason !== undefined) return;
    this.#noteStop(command, command.scope?.reason === undefined ? 'failure' : causeOfStop(reason));
    command.onScopeStopped(reason);
    this.#abortStep(command);
    this.#cancelChild(command, extentOfStop(command.scope, reason));
    // A retry or fork waits for each result that the earlier run waited for, so that it issues the same commands.
    const action = actionOnScopeStop(command, this.#host.resultsFromEarlierRun?.wasRunning(command) === true);
    if (action === 'abandon') command.abandon(reason);
    else if (action === 'reject') this.fail(command, reason);
  }

  /** Ends a step without waiting for its attempt. */
  drop(command: Command, reason: Error): void {
    if (command.stopReason === undefined) this.#noteStop(command, causeOfStop(reason));
    if (isChild(command)) this.compensations.addChildWithoutReport(command);
    const firstReason = command.onScopeStopped(reason);
    this.#abortStep(command);
    this.fail(command, firstReason);
  }

  /** Stops waiting for the commands that the end of the run does not need. */
  releaseOnRunClose(isFailure: boolean): void {
    for (const command of this.#host.open) {
      // The cleanup code of a scope that has just lost a race must still run.
      if (!isFailure && command.scope?.hasUndeliveredCancellation === true) continue;
      if (isFailure) this.#noteStop(command, 'failure');
      const action = actionOnRunClose(
        command,
        isFailure,
        this.#host.resultsFromEarlierRun?.owesResult?.(command) === true,
      );
      if (action === 'await') continue;
      this.#cancelChild(command, 'workflow');
      if (action === 'cancel') continue;
      command.withdraw();
      this.#abortStep(command);
      if (isStep(command) && command.late !== undefined) {
        this.compensations.add(command, this.#valueOf(command, command.late));
      }
    }
  }

  /**
   * Returns the action that issues the next compensation or questions, if any are left. Its promise resolves at their end.
   * @param error what began the rollback
   * @param scope @default the whole workflow
   */
  nextCompensation(error: unknown, scope?: CancellationScope): (() => Promise<unknown>) | undefined {
    if (this.pointOfNoReturn.isPassedIn(extentOfStop(scope, error))) return undefined;
    const [first, ...others] = this.compensations.takeNext(scope);
    if (first === undefined) return undefined;
    const causes = first.work.question?.kind === 'unknown-effect' ? this.#host.causesOf(error) : [];
    const issue = (next: RollbackWork): Promise<unknown> => this.#issueInRollback(next, causes, scope).promise;
    return () => (others.length === 0 ? issue(first) : Promise.all([first, ...others].map(issue)));
  }

  #issueInRollback(
    { subject, work }: RollbackWork,
    causes: readonly number[],
    scope: CancellationScope | undefined,
  ): Command {
    const command = this.#host.issue(subject.name, {
      ...work,
      ...(scope && { isScoped: true }),
      ...(work.question && causes.length > 0 && { question: { ...work.question, causes } }),
    });
    command.scope = scope ?? command.scope;
    return command;
  }

  #valueOf(command: Command, late: LateResult): unknown {
    const value = fromStoredValue(late.value);
    if (late.lostGetters === undefined) return value;
    watchLostGetters(value, late.lostGetters, (name) => this.#host.mistakes.onLostMemberRead(command, name));
    return value;
  }

  /** @param cause `failure` is that of another branch */
  #noteStop(command: Command, cause: OvertakingCause | 'failure'): void {
    if (command.isCleanup) return;
    if (cause !== 'failure') command.onOvertaken(cause);
    if (isStep(command) && command.kind === 'step') this.compensations.unknownEffects.onStopped(command);
  }

  #abortStep(command: Command): void {
    if (isStep(command) && command.inDoubt) this.stepsToAbort.push(command);
  }

  /** A cancelled child undoes its steps, so it must not be cancelled past its saga's point of no return. */
  #cancelChild(command: Command, extent: StopExtent): void {
    if (!isChild(command) || command.isWait) return;
    const cancelUnless = (isPassed: boolean): void => {
      if (isPassed || command.cancelledMs !== undefined) return;
      command.cancelledMs = this.#host.nowMs;
      this.childrenToCancel.push(command);
    };
    if (command.isPartOfSaga) this.pointOfNoReturn.whenDecided([extent], cancelUnless, isStep);
    else cancelUnless(false);
  }
}

function causeOfStop(reason: Error): OvertakingCause {
  return isTimeout(reason) ? 'timeout' : 'cancellation';
}
