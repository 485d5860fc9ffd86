// A step or a compensation, local or remote, and the state of its attempts.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { exponentialDelayMs } from '../../../core/base/exponential-delay.js';
import { minutes, seconds } from '../../../core/base/options.js';
import type { EntryOfKind } from '../../../core/formats/decoded-entry.js';
import type {
  CommandEntry,
  CompensationWord,
  EarlierEffects,
  HeldMessage,
  JournalEntry,
  JournalError,
  LateResult,
} from '../../../core/formats/workflow-journal.js';
import { stepFailedError } from '../../define/recorded-error.js';
import { Command, type CommandContext } from '../command.js';
import type { QuestionSpec, ResolvedCompensation, StepSpec, StepWork } from '../command-specs.js';
import { onExhaustedOf, rerunsByDefault, withStepDefaults } from '../step-defaults.js';
import { RemoteRequests } from './remote-requests.js';
import { SeededRandomValues } from '../../values/seeded-values.js';

/** Cap on the exponential backoff after interrupted attempts, which keeps a step from crashing all workers at once. */
const MAX_CRASH_BACKOFF_MS = minutes(10);

/** The failure of an attempt that matches one of the workflow's `outage` rules. */
export interface AwaitedOutage {
  readonly dependency: string;
  readonly failedMs: number;
  readonly error: JournalError;
}

/** `interruptions` counts the consecutive earlier attempts that have no recorded result. */
export type StepAttempt =
  | { readonly kind: 'ready' | 'completed' | 'failed' }
  /** If this attempt is interrupted too, the next one starts at `nextMs`. */
  | { readonly kind: 'running'; readonly interruptions: number; readonly nextMs: number }
  | { readonly kind: 'sent'; readonly interruptions: number; readonly dueMs: number | undefined }
  /**
   * A remote attempt has timed out, and was the last or its step is stopped. A result that arrives before `dueMs` is
   * compensated. `retryMs` is the end of the backoff, if an attempt is left.
   */
  | { readonly kind: 'overdue'; readonly dueMs: number; readonly retryMs: number | undefined }
  /** `isUnanswered` means that a handler may still be running the failed attempt. */
  | {
      readonly kind: 'backing-off';
      readonly nextMs: number;
      readonly isUnanswered: boolean;
      readonly outage?: AwaitedOutage | undefined;
    }
  /** The step, compensation or question needs manual intervention. */
  | { readonly kind: 'stuck'; readonly error: JournalError };

const READY: StepAttempt = { kind: 'ready' };
const COMPLETED: StepAttempt = { kind: 'completed' };
const NO_MESSAGES: readonly HeldMessage[] = [];
const FIRST_RUN: StepAttempt = { kind: 'running', interruptions: 0, nextMs: -Infinity };

export class StepCommand extends Command {
  readonly kind: 'step' | 'compensate';
  readonly step: StepSpec;
  attempt: StepAttempt = READY;
  /** When the latest attempt started. */
  startedMs: number | undefined;
  /** Failed attempts that count towards the retry limit. */
  failures = 0;
  /** The error of the latest such attempt. */
  lastError: JournalError | undefined;
  /** Consecutive failures that do not count towards the retry limit. */
  uncountedFailures = 0;
  followsUncountedTimeout = false;
  /** When the first attempt since the start or the latest resume failed. */
  failingSinceMs: number | undefined;
  /** The workflow or scope was cancelled, so the step is not retried. */
  isCancelled = false;
  /** The same for a step with `compensate` or `onCancel: 'rerun'`, which goes on until it knows its result. */
  isRerunning = false;
  /** A stopped remote step has waited in vain for a handler that has begun, and goes on with its remaining attempts. */
  isAskingAgain = false;
  /** The stored result of the latest attempt that succeeded after its timeout. */
  late: LateResult | undefined;
  /** The same for an attempt that has stalled. It prevents no rerun, and changes no replay. */
  doubtful: { readonly value?: unknown } | undefined;
  /** The messages of the latest late or doubtful result, until they are published or a later attempt completes. */
  heldMessages: readonly HeldMessage[] = NO_MESSAGES;
  publishedMessageIds: Set<string> | undefined;
  /** An outage has moved the timeout of the current attempt, which happens only once. */
  isTimeoutExtended = false;
  /** In a retry, the progress that the step had made when it failed. */
  keptProgress: unknown;
  /** In a retry or fork, the transactions of earlier runs that may have done the step's work. */
  earlierEffects: EarlierEffects | undefined;
  /** Set if an interrupted attempt before the current one may have committed: when its record may expire. */
  interruptedRecordUntilMs: number | undefined;
  /** The attempt that was under way when the step was stopped, if any. */
  stoppedAttempt: number | undefined;
  /** An operator has done the work, so no code does. */
  isDoneByHand = false;
  /** Another question has been answered since this one was recorded as stuck. */
  isNextQuestion = false;
  #isDeferred = false;
  #recordedUntilMs: number | undefined;
  readonly #work: StepWork;
  #attempts = 0;
  #lastFailureMs = 0;
  #requests: RemoteRequests | undefined;

  constructor(at: number, name: string, work: StepWork, context: CommandContext) {
    super(at, name, context);
    this.kind = work.command;
    this.step = withStepDefaults(work, context.workflow.options);
    this.#work = work;
  }

  override get isCleanup(): boolean {
    return this.step.isCleanup === true || super.isCleanup;
  }

  override get endsWithGracePeriod(): boolean {
    return this.kind === 'step' && this.compensate === undefined;
  }

  entryFields(): Partial<CommandEntry> | undefined {
    if (this.kind === 'step') return undefined;
    const { undoes, isScoped, question } = this.#work;
    const fields = { ...(undoes !== undefined && { undoes }), ...(isScoped && { isScoped }) };
    if (question === undefined) return fields;
    const { error: _error, isAnsweredByCode: _isAnsweredByCode, ...recorded } = question;
    return { ...fields, question: recorded };
  }

  /** Set on a `compensate` command that runs no code, and waits for an operator. */
  get question(): QuestionSpec | undefined {
    return this.#work.question;
  }

  /** For a compensation, the number of its step or child. */
  get undoes(): number | undefined {
    return this.#work.undoes;
  }

  /** Undefined if the code has made no choice. */
  get onExhausted(): StepSpec['onExhausted'] {
    return onExhaustedOf(this.step, this.context.workflow.options);
  }

  toFailure(error: JournalError): Error {
    return stepFailedError(this.name, error);
  }

  override get attempts(): number {
    return this.#attempts;
  }

  /** Only remote attempts have one. `StepRun` times out local ones. */
  override get dueMs(): number | undefined {
    return this.attempt.kind === 'sent' || this.attempt.kind === 'overdue' ? this.attempt.dueMs : undefined;
  }

  override get compensate(): ResolvedCompensation | undefined {
    return this.step.compensate;
  }

  override get word(): CompensationWord | undefined {
    return this.step.word;
  }

  /** Whether the code has left open what a rollback does with this step. */
  get isUndeclared(): boolean {
    const { compensate, word, mapRole } = this.step;
    return this.kind === 'step' && compensate === undefined && word === undefined && mapRole?.kind !== 'start';
  }

  /** Whether the step's effect would be undone or be unwanted. Past the point of no return, only a scope rolls back. */
  get isRollbackPending(): boolean {
    return (
      this.stopReason !== undefined || ((this.isRerunning || this.isCancelled) && !this.context.hasIrreversibleWork)
    );
  }

  override get resultSchema(): StandardSchemaV1 | undefined {
    return this.step.remote?.result;
  }

  /** Earliest time of the next attempt, unless the step waits for a reply. */
  get nextMs(): number {
    return this.attempt.kind === 'running' || this.attempt.kind === 'backing-off' ? this.attempt.nextMs : -Infinity;
  }

  /** An attempt started, but its result is not recorded. */
  get inDoubt(): boolean {
    return this.attempt.kind === 'running' || this.isSent;
  }

  /** Whether a remote attempt is waiting for its reply, at most until `dueMs`. */
  get isSent(): boolean {
    return this.attempt.kind === 'sent' || this.attempt.kind === 'overdue';
  }

  /** Whether an attempt has succeeded, in time or late. */
  get hasResult(): boolean {
    return this.attempt.kind === 'completed' || this.late !== undefined;
  }

  /** Like `hasResult`, but the value of an aborted attempt does not count. */
  get hasWholeResult(): boolean {
    return this.attempt.kind === 'completed' || (this.late !== undefined && this.late.isAborted !== true);
  }

  /** The scope has promised an end and abandoned the step, which may ignore its signal or crash the worker. */
  get hasOutlivedBoundedScope(): boolean {
    return this.isAbandoned && this.scope?.isWithinBound === true;
  }

  get isUnscopedCompensation(): boolean {
    return this.kind === 'compensate' && this.#work.isScoped !== true;
  }

  get compensatesLateReply(): boolean {
    return this.step.remote !== undefined && this.compensate !== undefined && this.context.has('stopsRemoteSteps');
  }

  /** Only a remote step has any. */
  get requests(): RemoteRequests {
    return (this.#requests ??= new RemoteRequests(this));
  }

  /** Whether a handler has begun a request and has not answered it, also before a termination. */
  get hasBegun(): boolean {
    return this.keptKey?.hasBegun === true || (this.#requests?.begunAttempts.size ?? 0) > 0;
  }

  /** Whether the step waits for a retry, although a handler may still execute its request. */
  get isUnanswered(): boolean {
    return this.attempt.kind === 'backing-off' && this.attempt.isUnanswered;
  }

  onAttemptStarted(entry: Extract<JournalEntry, { kind: 'attempt' }>): void {
    const { attempt, atMs, sent } = entry;
    const interruptions = 'interruptions' in this.attempt ? this.attempt.interruptions + 1 : 0;
    if (interruptions > 0) this.followsUncountedTimeout = false;
    this.interruptedRecordUntilMs =
      interruptions === 0 ? undefined : (this.interruptedRecordUntilMs ?? this.#recordedUntilMs);
    this.#recordedUntilMs = entry.recordedUntilMs;
    this.#attempts = attempt;
    this.startedMs = atMs;
    this.isTimeoutExtended = false;
    if (sent === true && this.step.remote !== undefined) {
      this.requests.onSent(entry, this.isSent || this.isUnanswered);
      this.attempt = { kind: 'sent', interruptions, dueMs: this.requests.attemptDueMs(atMs) };
    } else if (interruptions === 0) this.attempt = FIRST_RUN;
    else this.attempt = { kind: 'running', interruptions, nextMs: atMs + this.#crashBackoffMs(interruptions) };
  }

  onAttemptFailed(entry: Extract<JournalEntry, { kind: 'attempt-failed' }>): void {
    const { atMs, nextMs, spent, error, late, doubtful, dependency } = entry;
    this.attempt = {
      kind: 'backing-off',
      nextMs,
      isUnanswered: this.isSent && error.code === 'WORKFLOW_STEP_TIMED_OUT',
      outage: dependency === undefined ? undefined : { dependency, failedMs: atMs, error },
    };
    if (!this.isUnanswered) this.#requests?.begunAttempts.delete(this.#attempts);
    this.late = late ?? this.late;
    this.doubtful = doubtful ?? this.doubtful;
    this.#lastFailureMs = atMs;
    this.#isDeferred = entry.isDeferred === true;
    this.failingSinceMs = this.#isDeferred ? undefined : (this.failingSinceMs ?? atMs);
    if (spent) this.lastError = error;
    if (spent) this.failures += 1;
    this.uncountedFailures = spent ? 0 : this.uncountedFailures + 1;
    this.followsUncountedTimeout = !spent && error.code === 'WORKFLOW_STEP_TIMED_OUT';
  }

  onOverdue(timedOutMs: number, retryMs?: number): void {
    this.attempt = { kind: 'overdue', dueMs: this.requests.lastReplyMs(timedOutMs), retryMs };
    this.isTimeoutExtended = false;
  }

  onAskingAgain(): void {
    if (this.attempt.kind !== 'overdue') return;
    this.attempt = { kind: 'backing-off', nextMs: this.attempt.retryMs ?? 0, isUnanswered: true };
    this.isAskingAgain = true;
  }

  onTimeoutExtended(dueMs: number): void {
    if ('dueMs' in this.attempt) this.attempt = { ...this.attempt, dueMs };
    this.isTimeoutExtended = true;
  }

  /** Call when the step is stopped between attempts. @returns whether it stays open for the reply to its request */
  expectLateReply(): boolean {
    // A retry has yet to repeat the request that a handler had begun.
    if (this.#attempts === 0) return this.hasBegun;
    if (!this.isUnanswered || !this.compensatesLateReply) return false;
    if (!this.isAskingAgain || !this.hasBegun) this.onOverdue(this.#lastFailureMs, this.nextMs);
    return true;
  }

  onCompleted({ isDoneByHand }: Extract<JournalEntry, { kind: 'completed' }>): void {
    this.attempt = COMPLETED;
    this.heldMessages = NO_MESSAGES;
    this.isDoneByHand = isDoneByHand === true;
  }

  onMessagesRecorded({ published, held }: EntryOfKind<'messages'>): void {
    this.heldMessages = held;
    for (const { messageId } of published) (this.publishedMessageIds ??= new Set()).add(messageId);
  }

  onFailed(late: StepCommand['late']): void {
    this.attempt = { kind: 'failed' };
    this.late = late ?? this.late;
  }

  onStuck({ error, late }: Extract<JournalEntry, { kind: 'stuck' }>): void {
    this.attempt = { kind: 'stuck', error };
    this.lastError = error;
    this.isNextQuestion = false;
    // See `lateResultBeforeHold` for all other steps.
    if (this.isAwaitedBySaga) this.late = late ?? this.late;
  }

  /** Needs no journal entry, because a replay does not check when an attempt started. */
  endBackoff(nowMs: number): void {
    if (this.attempt.kind === 'backing-off') this.attempt = { ...this.attempt, nextMs: nowMs, outage: undefined };
  }

  /** Needs no journal entry either. */
  extendBackoff(nextMs: number): void {
    if (this.attempt.kind === 'backing-off') this.attempt = { ...this.attempt, nextMs };
  }

  onResumed(): void {
    if (this.attempt.kind !== 'stuck') return;
    this.attempt = READY;
    this.failures = 0;
    this.failingSinceMs = undefined;
    this.followsUncountedTimeout = false;
    // The step has found nothing there, or the operator has decided that it must run.
    this.earlierEffects = undefined;
  }

  /** A cancellation or the step's scope has stopped it. */
  onStopped(): void {
    if (this.awaitResultByDefault()) return;
    const isFirstStop = !this.isRerunning;
    this.isRerunning = this.step.rerunsOnCancel === true;
    this.isCancelled = !this.isRerunning && (!this.isSent || this.context.has('stopsRemoteSteps'));
    const isHeld = this.attempt.kind === 'stuck' && this.attempt.error.code !== 'STORE_COMMIT_UNKNOWN';
    if (isHeld && isFirstStop && this.expectRerun()) this.onResumed();
  }

  /**
   * Call when the step is stopped. A held step stays held, because its provider may have forgotten the key by now.
   * @returns whether it goes on because of its `compensate`
   */
  awaitResultByDefault(): boolean {
    if (this.isAwaitedBySaga) return true;
    const needsResult = rerunsByDefault(this.step) && !this.isCancelled && this.#isEffectUnknown;
    if (!needsResult || !this.context.sagaRule.adopt()) return false;
    this.isAwaitedBySaga = true;
    this.isRerunning = true;
    if (this.inDoubt) this.stoppedAttempt = this.#attempts;
    // A deferral must not hide a stopped run for days.
    if (this.#isDeferred) this.endBackoff(0);
    return true;
  }

  /** Call between attempts. @returns whether the stopped step runs again, because an attempt may have had its effect */
  expectRerun(): boolean {
    if (!this.isRerunning || !this.#isEffectUnknown) return false;
    if (this.isAwaitedBySaga) return true;
    // Before the saga rules, the value of an aborted attempt counted as a result.
    return (this.hasResult ? this.context.sagaRule : this.context.settlingRule).adopt();
  }

  /** A number in [0, 1) that differs between steps and rounds, and is the same on every worker. */
  spreadOf(round: number): number {
    return new SeededRandomValues(`${this.context.record.seed}/${this.at}`).next(round) / 2 ** 32;
  }

  get #isEffectUnknown(): boolean {
    return (this.#attempts > 0 || this.keptKey !== undefined) && !this.hasWholeResult;
  }

  /** The jitter is stable across replays, and separates steps that were interrupted together. */
  #crashBackoffMs(interruptions: number): number {
    const spread = this.spreadOf(this.#attempts);
    return Math.ceil((exponentialDelayMs(interruptions, seconds(1), MAX_CRASH_BACKOFF_MS) * (1 + spread)) / 2);
  }
}

export function isStep(command: Command | undefined): command is StepCommand {
  return command instanceof StepCommand;
}
