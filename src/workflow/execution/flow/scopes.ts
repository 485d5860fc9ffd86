// Starts, cancels and ends the scopes of one execution. Everything here follows from the results in the journal, so
// a replay needs no entries of its own for scopes.
import { toError } from '../../../core/base/errors.js';
import type { JournalNote } from '../../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../../ports/workflow/nondeterminism-detector.js';
import type { ScopeOptions } from '../../define/definition.js';
import { WorkflowError, isTimeout, scopeCancelledError, timedOutError } from '../../define/workflow-errors.js';
import { CancellationScope } from '../cancellation-scope.js';
import type { Command } from '../command.js';
import type { SleepWork, WorkflowCommandSpec } from '../command-specs.js';
import type { JournalFormat } from '../journal-format.js';

/** Further calls in an ended scope never settle, which stops a loop that catches the rejection and calls again. */
export const MAX_REJECTED_CALLS_PER_TURN = 1_000;

/** What workflow code inherits from its caller, across `await`. */
export interface WorkflowAsyncContext {
  readonly scope?: CancellationScope | undefined;
  /** The code belongs to a signal or update handler. */
  readonly isInSignalOrUpdateHandler?: boolean | undefined;
  /** Identifies one run of a signal handler. */
  readonly signalCall?: { readonly name: string } | undefined;
}

export function currentAsyncContext(promises: PromiseScope): WorkflowAsyncContext | undefined {
  return promises.context as WorkflowAsyncContext | undefined;
}

/** The part of an execution that scopes use. */
export interface ScopeHost extends Pick<JournalFormat, 'has'> {
  readonly promises: PromiseScope;
  readonly open: () => readonly Command[];
  readonly issue: (name: string, work: WorkflowCommandSpec) => Command;
  readonly stop: (command: Command, reason: Error) => void;
  /** Ends a command that must not outlast a grace period. */
  readonly drop: (command: Command, reason: Error) => void;
  /** Returns the action that issues the scope's next compensation, if one is left. */
  readonly nextCompensation: (scope: CancellationScope) => (() => void) | undefined;
  /** Whether the scope's compensations wait for work beside it, which may pass the point of no return. */
  readonly awaitsOtherWork: (scope: CancellationScope) => boolean;
  /** @returns whether the error is a mistake in the code, which must not fail the scope */
  readonly blockOnBug: (error: unknown) => boolean;
  readonly onReturned: (name: string, value: unknown) => void;
  readonly onDeadline: (error: Error, deadline: Command) => void;
  readonly onCleanupStarted: (scope: CancellationScope) => void;
  /** Called in the turn in which a scope rejects, or a cleanup scope returns. */
  readonly onSettling: (scope: CancellationScope, error: unknown) => void;
  /** Called before the scope's caller receives the error. */
  readonly onFailed: (scope: CancellationScope, error: unknown) => void;
}

export class CancellationScopes {
  wasUsed = false;
  readonly #host: ScopeHost;
  /** Running and failing scopes, oldest first. */
  readonly #openScopes: Set<CancellationScope> = new Set();
  readonly #rejectedCallsInTurn: Map<CancellationScope, number> = new Map();
  readonly #scopeEndNotes: JournalNote[] = [];
  #recordedNoteCount = 0;

  constructor(host: ScopeHost) {
    this.#host = host;
  }

  /** The scope of the code that is running. */
  get current(): CancellationScope | undefined {
    return this.wasUsed ? currentAsyncContext(this.#host.promises)?.scope : undefined;
  }

  start(name: string, run: () => unknown, { timeoutMs, graceMs, onCancel }: ScopeOptions): CancellationScope {
    const { promises } = this.#host;
    const scope = new CancellationScope(name, this.current);
    this.wasUsed = true;
    scope.isCleanup = onCancel === 'finish' && scope.acceptsCleanup;
    if (onCancel === 'finish') this.#host.onCleanupStarted(scope);
    const rejection = this.rejectionOfCallIn(scope);
    if (rejection !== undefined) {
      scope.phase = 'failed';
      scope.result = Promise.withResolvers();
      scope.result.reject(rejection);
      return scope;
    }
    scope.isBounded = graceMs !== undefined && this.#host.has('boundsDeadlines');
    // Nothing starts in a failing scope, so that scope must not wait for this one.
    if (scope.acceptsCommands) this.#openScopes.add(scope);
    const context: WorkflowAsyncContext = { ...currentAsyncContext(promises), scope };
    const body = promises.withContext(context, async () => {
      if (timeoutMs !== undefined) this.#setDeadline(scope, timeoutMs, scope.isBounded ? graceMs : undefined);
      const value = await run();
      this.#host.onReturned(name, value);
      return value;
    });
    void promises.race([body], () => {
      scope.result = Promise.withResolvers();
      body.then(
        (value) => this.#onScopeReturned(scope, value),
        (error: unknown) => (this.#host.blockOnBug(error) ? undefined : this.#beginFailing(scope, error)),
      );
      return scope.result.promise;
    });
    return scope;
  }

  /** Takes effect at the end of the turn, so that it also reaches the operations that this turn issues. */
  cancel(scope: CancellationScope, reason: Error = scopeCancelledError(scope.name)): void {
    if (scope.phase !== 'running' || scope.reason !== undefined) return;
    scope.reason = scope.undelivered = reason;
    const hasTimedOut = scope.timeout !== undefined;
    this.#scopeEndNotes.push({ kind: 'scope', name: scope.name, outcome: hasTimedOut ? 'timed out' : 'cancelled' });
    if (!scope.isBounded) cancelScopeTimeout(scope);
  }

  /** Returns the error for a flow call in `scope`, if that scope has ended. */
  rejectionOfCallIn(scope: CancellationScope | undefined): Error | undefined {
    const ended = scope?.endedScope;
    if (ended === undefined || !this.#host.has('rejectsInEndedScope')) return undefined;
    const rejectedCalls = this.#rejectedCallsInTurn.get(ended) ?? 0;
    if (rejectedCalls === MAX_REJECTED_CALLS_PER_TURN) return undefined;
    this.#rejectedCallsInTurn.set(ended, rejectedCalls + 1);
    const message = `scope ${JSON.stringify(ended.name)} has ended, so its code cannot start anything`;
    return new WorkflowError('WORKFLOW_SCOPE_CANCELLED', message, { cause: ended.reason ?? ended.thrown });
  }

  /** The scopes whose functions still run after their deadlines, with no grace period to end them. */
  get overdue(): readonly CancellationScope[] {
    return [...this.#openScopes].filter(
      ({ phase, timeout }) => phase === 'running' && timeout?.hasGracePeriod === false,
    );
  }

  workflowCancelled(): void {
    for (const scope of this.#openScopes) scope.owesCancellation = scope.parent?.isWithinCleanup !== true;
  }

  /** A grace period is over, so the cleanup scopes in it protect nothing any more. @param outer @default the workflow */
  endCleanup(outer?: CancellationScope): void {
    for (const scope of this.#cleanupIn(outer)) scope.isCleanup = false;
  }

  /**
   * Call at the end of a turn. Returns what must happen next, in a turn of its own.
   * @param hasRunFailed only cleanup goes on then, and the run compensates the steps of the other scopes itself
   */
  nextAction(hasRunFailed: boolean): (() => void) | undefined {
    const scopes = hasRunFailed ? [...this.#openScopes].filter((each) => each.isWithinCleanup) : this.#openScopes;
    if (!hasRunFailed) this.#rejectedCallsInTurn.clear();
    for (const scope of scopes) if (scope.undelivered !== undefined) return () => this.#deliverCancellation(scope);
    for (const scope of scopes) {
      if ((scope.phase === 'running' && scope.reason === undefined) || this.#hasOpenScopesOrCommands(scope)) continue;
      if (this.#host.awaitsOtherWork(scope)) continue;
      // A function that is still running waits for something outside the scope, and the cancellation cannot reject that.
      scope.phase = 'failing';
      cancelScopeTimeout(scope);
      return this.#host.nextCompensation(scope) ?? (() => this.#rejectScopePromise(scope));
    }
    return undefined;
  }

  /**
   * After the method has ended, a deadline stays only while it limits work that the run waits for. A failed run cancels
   * no scopes, so only the end of a grace period limits its work.
   */
  withdrawIdleDeadlines(hasRunFailed: boolean): void {
    for (const scope of this.#openScopes) {
      if (scope.isWithinCleanup) continue;
      const limitsWork = hasRunFailed
        ? scope.isBounded && this.#endingWithGracePeriod(scope).length + this.#cleanupIn(scope).length > 0
        : this.#hasOpenCommands(scope);
      if (!limitsWork) cancelScopeTimeout(scope);
    }
  }

  noteRecorded(): void {
    this.#recordedNoteCount += 1;
  }

  /** The notes for the timeline that are not in the journal yet. */
  get newNotes(): readonly JournalNote[] {
    return this.#scopeEndNotes.slice(this.#recordedNoteCount);
  }

  #cleanupIn(outer: CancellationScope | undefined): readonly CancellationScope[] {
    return [...this.#openScopes].filter(({ isCleanup, parent }) => isCleanup && (outer?.contains(parent) ?? true));
  }

  #hasOpenScopesOrCommands(scope: CancellationScope): boolean {
    for (const other of this.#openScopes) if (scope.contains(other.parent)) return true;
    return this.#hasOpenCommands(scope);
  }

  #hasOpenCommands(scope: CancellationScope): boolean {
    return this.#host.open().some((each) => scope.contains(each.scope) && !each.isDeadline && !each.isAbandoned);
  }

  #setDeadline(scope: CancellationScope, timeoutMs: number, graceMs: number | undefined): void {
    // The journal says how much of the grace period is left, so a deploy may add or change `graceMs`.
    const expire = (graceLeftMs: number | undefined): void => {
      const error = timedOutError(`scope ${JSON.stringify(scope.name)}`, timeoutMs);
      scope.timeout = { atMs: deadline.dueMs ?? 0, timeoutMs, hasGracePeriod: graceLeftMs !== undefined };
      scope.isBounded = graceLeftMs !== undefined;
      this.#host.onDeadline(error, deadline);
      this.cancel(scope, error);
      const end = (): void => this.#endGracePeriod(scope, error);
      if (graceLeftMs === 0) end();
      else if (graceLeftMs !== undefined) {
        this.#setTimer(scope, 'grace period', { until: graceLeftMs, expire: end, endsGracePeriod: true });
      }
    };
    const deadline = this.#setTimer(scope, 'deadline', { until: timeoutMs, expire, graceMs });
  }

  #setTimer(scope: CancellationScope, what: string, timer: Omit<SleepWork, 'command'>): Command {
    const command = this.#host.issue(`${what} of ${scope.name}`, { command: 'sleep', ...timer });
    command.scope = scope;
    scope.deadline = command;
    return command;
  }

  #endGracePeriod(scope: CancellationScope, timeoutError: Error): void {
    const reason = scope.reason ?? timeoutError;
    scope.isGracePeriodOver = true;
    if (this.#cleanupIn(scope).length > 0) scope.undelivered = reason;
    this.endCleanup(scope);
    this.#beginFailing(scope, reason);
    for (const command of this.#endingWithGracePeriod(scope)) this.#host.drop(command, reason);
  }

  #endingWithGracePeriod(scope: CancellationScope): readonly Command[] {
    return this.#host.open().filter((command) => scope.contains(command.scope) && command.endsWithGracePeriod);
  }

  #onScopeReturned(scope: CancellationScope, value: unknown): void {
    if (scope.reason !== undefined) return this.#beginFailing(scope, scope.reason);
    scope.phase = 'completed';
    cancelScopeTimeout(scope);
    this.#openScopes.delete(scope);
    if (scope.isCleanup) this.#onCleanupReturned(scope);
    if (scope.deferredReason === undefined) scope.result.resolve(value);
    else scope.result.reject(scope.deferredReason);
  }

  /** The stops that the scope has held back now reach the code that awaits it, and the work that it has left open. */
  #onCleanupReturned(scope: CancellationScope): void {
    scope.isCleanup = false;
    this.#host.onSettling(scope, scope.deferredReason);
    const reason = scope.deferredReason ?? this.rejectionOfCallIn(scope);
    if (reason !== undefined) this.#stopWork(scope, reason);
  }

  #beginFailing(scope: CancellationScope, error: unknown): void {
    if (scope.phase !== 'running') return;
    scope.phase = 'failing';
    scope.thrown = error;
    scope.undelivered = scope.reason ?? scopeCancelledError(scope.name);
    if (!scope.isBounded) cancelScopeTimeout(scope);
  }

  #deliverCancellation(scope: CancellationScope): void {
    const reason = toError(scope.undelivered);
    scope.undelivered = undefined;
    this.#stopWork(scope, reason);
  }

  #stopWork(scope: CancellationScope, reason: Error): void {
    for (const nested of this.#openScopes) {
      if (!scope.reaches(nested.parent)) continue;
      if (nested.isCleanup) {
        nested.deferredReason ??= this.#reasonForNested(nested, reason);
        continue;
      }
      nested.reason = this.#reasonForNested(nested, reason);
      nested.undelivered = undefined;
      if (!nested.isBounded) cancelScopeTimeout(nested);
    }
    for (const command of this.#host.open()) {
      if (scope.reaches(command.scope) && command.kind !== 'compensate' && !command.isDeadline) {
        this.#host.stop(command, reason);
      }
    }
  }

  /** Code that handles the timeout of a nested scope must not take an outer deadline for it. */
  #reasonForNested({ name }: CancellationScope, reason: Error): Error {
    if (!isTimeout(reason) || !this.#host.has('ownsDeadlineErrors')) return reason;
    const message = `scope ${JSON.stringify(name)} was cancelled, because ${reason.message}`;
    return new WorkflowError('WORKFLOW_SCOPE_CANCELLED', message, { cause: reason });
  }

  #rejectScopePromise(scope: CancellationScope): void {
    const error = scope.deferredReason ?? scope.reason ?? scope.thrown;
    scope.isCleanup = false;
    scope.phase = 'failed';
    cancelScopeTimeout(scope);
    this.#openScopes.delete(scope);
    this.#host.onSettling(scope, error);
    this.#host.onFailed(scope, error);
    scope.result.reject(error);
  }
}

function cancelScopeTimeout({ deadline }: CancellationScope): void {
  if (deadline?.state === 'open') deadline.state = 'withdrawn';
}
