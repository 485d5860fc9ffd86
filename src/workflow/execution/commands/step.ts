// A step or a compensation, local or remote. Only its methods move it between the states of `step-states.ts`.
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
import { onExhaustedOf, withStepDefaults } from '../step-defaults.js';
import { RemoteRequests } from './remote-requests.js';
import { NO_FAILURES, withFailure, withNewAttempts, withoutLastTimeout, type StepFailures } from './step-failures.js';
import type { StepAttempt, StopState } from './step-states.js';
import {
  decideAfterFailedAttempt,
  decideStop,
  type FailureDecision,
  type Preparation,
  type Stop,
  type StopDecision,
} from './step-stops.js';
import { SeededRandomValues } from '../../values/seeded-values.js';

/** Cap on the exponential backoff after interrupted attempts, which keeps a step from crashing all workers at once. */
const MAX_CRASH_BACKOFF_MS = minutes(10);

const READY: StepAttempt = { kind: 'ready' };
const COMPLETED: StepAttempt = { kind: 'completed', isDoneByHand: false };
const DONE_BY_HAND: StepAttempt = { kind: 'completed', isDoneByHand: true };
const NO_MESSAGES: readonly HeldMessage[] = [];
const FIRST_RUN: StepAttempt = { kind: 'running', interruptions: 0, nextMs: -Infinity };

export class StepCommand extends Command {
  readonly kind: 'step' | 'compensate';
  readonly step: StepSpec;
  readonly #work: StepWork;
  #attempt: StepAttempt = READY;
  #attempts = 0;
  #startedMs: number | undefined;
  #failures: StepFailures = NO_FAILURES;
  #stopState: StopState = 'unstopped';
  #stoppedAttempt: number | undefined;
  #late: LateResult | undefined;
  #doubtful: { readonly value?: unknown } | undefined;
  #heldMessages: readonly HeldMessage[] = NO_MESSAGES;
  #publishedMessageIds: Set<string> | undefined;
  #keptProgress: unknown;
  #earlierEffects: EarlierEffects | undefined;
  #recordedUntilMs: number | undefined;
  #interruptedRecordUntilMs: number | undefined;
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

  get attempt(): StepAttempt {
    return this.#attempt;
  }

  override get attempts(): number {
    return this.#attempts;
  }

  /** When the latest attempt started. */
  get startedMs(): number | undefined {
    return this.#startedMs;
  }

  get failures(): StepFailures {
    return this.#failures;
  }

  get stopState(): StopState {
    return this.#stopState;
  }

  /** The workflow or scope was cancelled, so the step is not retried. */
  get isCancelled(): boolean {
    return this.#stopState === 'cancelled';
  }

  /** The step was stopped, but goes on until it knows its result. */
  get isRerunning(): boolean {
    return this.#stopState === 'rerunning' || this.#stopState === 'awaited-by-saga';
  }

  override get isAwaitedBySaga(): boolean {
    return this.#stopState === 'awaited-by-saga';
  }

  /** The attempt that was under way when a saga began to wait for the step, if any. */
  get stoppedAttempt(): number | undefined {
    return this.#stoppedAttempt;
  }

  /** The stored result of the latest attempt that succeeded after its timeout. */
  get late(): LateResult | undefined {
    return this.#late;
  }

  /** The same for an attempt that has stalled. It prevents no rerun, and changes no replay. */
  get doubtful(): { readonly value?: unknown } | undefined {
    return this.#doubtful;
  }

  /** The messages of the latest late or doubtful result, until they are published or a later attempt completes. */
  get heldMessages(): readonly HeldMessage[] {
    return this.#heldMessages;
  }

  get publishedMessageIds(): ReadonlySet<string> | undefined {
    return this.#publishedMessageIds;
  }

  get keptProgress(): unknown {
    return this.#keptProgress;
  }

  /** The transactions of earlier runs that may have done the step's work. */
  get earlierEffects(): EarlierEffects | undefined {
    return this.#earlierEffects;
  }

  /** Set if an interrupted attempt before the current one may have committed: when its record may expire. */
  get interruptedRecordUntilMs(): number | undefined {
    return this.#interruptedRecordUntilMs;
  }

  get isDoneByHand(): boolean {
    return this.attempt.kind === 'completed' && this.attempt.isDoneByHand;
  }

  get isTimeoutExtended(): boolean {
    return 'isExtended' in this.attempt && this.attempt.isExtended;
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
    return this.stopReason !== undefined || (this.#stopState !== 'unstopped' && !this.context.hasIrreversibleWork);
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

  /** Whether an attempt, in this run or before a termination, may have had an effect without a whole result. */
  get isEffectUnknown(): boolean {
    return (this.#attempts > 0 || this.keptKey !== undefined) && !this.hasWholeResult;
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

  /** A stopped remote step has waited in vain for a handler that has begun, and goes on with its remaining attempts. */
  get isAskingAgain(): boolean {
    return this.#requests?.isAskingAgain === true;
  }

  /** Whether the step waits for a retry, although a handler may still execute its request. */
  get isUnanswered(): boolean {
    return this.attempt.kind === 'backing-off' && this.attempt.isUnanswered;
  }

  /** In a retry, the step goes on with the progress that it had made when it failed. */
  keepProgress(progress: unknown): void {
    this.#keptProgress = progress;
  }

  /** In a retry or fork, the step must first look for the work of earlier runs. */
  expectEarlierEffects(effects: EarlierEffects | undefined): void {
    this.#earlierEffects = effects;
  }

  onAttemptStarted(entry: Extract<JournalEntry, { kind: 'attempt' }>): void {
    const { attempt, atMs, sent } = entry;
    const interruptions = 'interruptions' in this.#attempt ? this.#attempt.interruptions + 1 : 0;
    if (interruptions > 0) this.#failures = withoutLastTimeout(this.#failures);
    this.#interruptedRecordUntilMs =
      interruptions === 0 ? undefined : (this.#interruptedRecordUntilMs ?? this.#recordedUntilMs);
    this.#recordedUntilMs = entry.recordedUntilMs;
    this.#attempts = attempt;
    this.#startedMs = atMs;
    if (sent === true && this.step.remote !== undefined) {
      this.requests.onSent(entry, this.isSent || this.isUnanswered);
      this.#attempt = { kind: 'sent', interruptions, dueMs: this.requests.attemptDueMs(atMs), isExtended: false };
    } else if (interruptions === 0) this.#attempt = FIRST_RUN;
    else this.#attempt = { kind: 'running', interruptions, nextMs: atMs + this.#crashBackoffMs(interruptions) };
  }

  onAttemptFailed(entry: Extract<JournalEntry, { kind: 'attempt-failed' }>): void {
    const { atMs, nextMs, error, late, doubtful, dependency } = entry;
    this.#attempt = {
      kind: 'backing-off',
      nextMs,
      isUnanswered: this.isSent && error.code === 'WORKFLOW_STEP_TIMED_OUT',
      outage: dependency === undefined ? undefined : { dependency, failedMs: atMs, error },
    };
    if (!this.isUnanswered) this.#requests?.begunAttempts.delete(this.#attempts);
    this.#late = late ?? this.#late;
    this.#doubtful = doubtful ?? this.#doubtful;
    this.#failures = withFailure(this.#failures, entry);
  }

  onOverdue(timedOutMs: number, retryMs?: number): void {
    this.#attempt = { kind: 'overdue', dueMs: this.requests.lastReplyMs(timedOutMs), retryMs, isExtended: false };
  }

  onAskingAgain(): void {
    if (this.#attempt.kind !== 'overdue') return;
    this.#attempt = { kind: 'backing-off', nextMs: this.#attempt.retryMs ?? 0, isUnanswered: true };
    this.requests.onAskingAgain();
  }

  onTimeoutExtended(dueMs: number): void {
    if ('dueMs' in this.#attempt) this.#attempt = { ...this.#attempt, dueMs, isExtended: true };
  }

  onCompleted({ isDoneByHand }: Extract<JournalEntry, { kind: 'completed' }>): void {
    this.#attempt = isDoneByHand === true ? DONE_BY_HAND : COMPLETED;
    this.#heldMessages = NO_MESSAGES;
  }

  onMessagesRecorded({ published, held }: EntryOfKind<'messages'>): void {
    this.#heldMessages = held;
    for (const { messageId } of published) (this.#publishedMessageIds ??= new Set()).add(messageId);
  }

  onFailed(late: LateResult | undefined): void {
    this.#attempt = { kind: 'failed' };
    this.#late = late ?? this.#late;
  }

  onStuck({ error, late }: Extract<JournalEntry, { kind: 'stuck' }>): void {
    this.#attempt = { kind: 'stuck', error, isNextQuestion: false };
    this.#failures = { ...this.#failures, lastError: error };
    // See `lateResultBeforeHold` for all other steps.
    if (this.isAwaitedBySaga) this.#late = late ?? this.#late;
  }

  onOtherQuestionAnswered(): void {
    if (this.#attempt.kind === 'stuck') this.#attempt = { ...this.#attempt, isNextQuestion: true };
  }

  /** Needs no journal entry, because a replay does not check when an attempt started. */
  endBackoff(nowMs: number): void {
    if (this.#attempt.kind === 'backing-off') this.#attempt = { ...this.#attempt, nextMs: nowMs, outage: undefined };
  }

  /** Needs no journal entry either. */
  extendBackoff(nextMs: number): void {
    if (this.#attempt.kind === 'backing-off') this.#attempt = { ...this.#attempt, nextMs };
  }

  onResumed(): void {
    if (this.#attempt.kind !== 'stuck') return;
    this.#attempt = READY;
    this.#failures = withNewAttempts(this.#failures);
    // The step has found nothing there, or the operator has decided that it must run.
    this.#earlierEffects = undefined;
  }

  /** @returns what the caller must do with the step */
  stop(stop: Stop): StopDecision['action'] {
    const decision = decideStop(this, stop);
    if (decision.state === 'awaited-by-saga') this.awaitForSaga();
    else this.#stopState = decision.state;
    this.#prepare(decision);
    return decision.action;
  }

  /** Call after `onAttemptFailed`. @returns what the caller must do with the step */
  applyEarlierStop(): FailureDecision['action'] {
    const decision = decideAfterFailedAttempt(this);
    this.#prepare(decision);
    return decision.action;
  }

  awaitForSaga(): void {
    if (this.isAwaitedBySaga) return;
    this.#stopState = 'awaited-by-saga';
    if (this.inDoubt) this.#stoppedAttempt = this.#attempts;
  }

  /** A number in [0, 1) that differs between steps and rounds, and is the same on every worker. */
  spreadOf(round: number): number {
    return new SeededRandomValues(`${this.context.record.seed}/${this.at}`).next(round) / 2 ** 32;
  }

  #prepare({ adopts, attemptChange }: Preparation): void {
    if (adopts !== undefined) this.context[adopts].adopt();
    switch (attemptChange) {
      case 'end-backoff':
        return this.endBackoff(0);
      case 'resume':
        return this.onResumed();
      case 'make-overdue':
        return this.onOverdue(this.#failures.lastMs, this.nextMs);
      case undefined:
        return undefined;
    }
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
