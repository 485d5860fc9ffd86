// A step or a compensation, local or remote, and the state of its attempts.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { minutes, seconds } from '../../../core/base/options.js';
import { redeliveryDelayMs } from '../../../core/outcome/redelivery-policy.js';
import type {
  CommandEntry,
  EarlierEffects,
  JournalEntry,
  JournalError,
} from '../../../core/records/workflow-journal.js';
import { stepFailedError } from '../../define/recorded-error.js';
import {
  Command,
  type CancelAction,
  type CommandContext,
  type RunCloseAction,
  type ScopeStopAction,
} from '../command.js';
import type { ResolvedCompensation, StepSpec, StepWork } from '../command-specs.js';
import { SeededRandomValues } from '../../values/seeded-values.js';

/** Cap on the exponential backoff after interrupted attempts, which keeps a step from crashing all workers at once. */
const MAX_CRASH_BACKOFF_MS = minutes(10);
/** The requests of a remote step with more attempts left do not expire. */
const MAX_ATTEMPTS_WITH_EXPIRY = 100;

/** `interruptions` counts the consecutive earlier attempts that have no recorded result. */
export type StepAttempt =
  | { readonly kind: 'ready' | 'completed' | 'failed' }
  /** If this attempt is interrupted too, the next one starts at `nextMs`. */
  | { readonly kind: 'running'; readonly interruptions: number; readonly nextMs: number }
  | { readonly kind: 'sent'; readonly interruptions: number; readonly dueMs: number | undefined }
  /** A remote attempt has timed out, and no other follows. A result that arrives before `dueMs` is compensated. */
  | { readonly kind: 'overdue'; readonly dueMs: number }
  /** `isUnanswered` means that a handler may still be running the failed attempt. */
  | { readonly kind: 'backing-off'; readonly nextMs: number; readonly isUnanswered: boolean }
  /** A compensation failed permanently and needs manual intervention. */
  | { readonly kind: 'stuck'; readonly error: JournalError };

const READY: StepAttempt = { kind: 'ready' };
const COMPLETED: StepAttempt = { kind: 'completed' };
const FIRST_RUN: StepAttempt = { kind: 'running', interruptions: 0, nextMs: -Infinity };

export class StepCommand extends Command {
  readonly kind: 'step' | 'compensate';
  readonly step: StepSpec;
  attempt: StepAttempt = READY;
  /** When the latest attempt started. */
  startedMs: number | undefined;
  /** Failed attempts that count towards the retry limit. */
  failures = 0;
  /** Consecutive failures that do not count towards the retry limit. */
  uncountedFailures = 0;
  /** The workflow or scope was cancelled, so the step is not retried. */
  isCancelled = false;
  /** The stored result of the latest attempt that succeeded after its timeout. */
  late: { readonly value?: unknown } | undefined;
  /** An outage has moved the timeout of the current attempt, which happens only once. */
  isTimeoutExtended = false;
  /** In a retry, the progress that the step had made when it failed. */
  keptProgress: unknown;
  /** In a retry or fork, the transactions of earlier runs that may have done the step's work. */
  earlierEffects: EarlierEffects | undefined;
  /** Set if an interrupted attempt before the current one may have committed: when its record may expire. */
  interruptedRecordUntilMs: number | undefined;
  #recordedUntilMs: number | undefined;
  readonly #work: StepWork;
  #attempts = 0;
  #lastFailureMs = 0;
  #failuresBeforeAttempt = 0;
  /** When the last of the unanswered requests expires. */
  #requestsExpireMs = 0;

  constructor(at: number, name: string, work: StepWork, context: CommandContext) {
    super(at, name, context);
    this.kind = work.command;
    this.step = work.step;
    this.#work = work;
  }

  onCancel(): CancelAction {
    if (this.kind === 'compensate' || this.isCleanup) return 'await';
    this.#stopRetries();
    // A cancellation does not reach the handler, which may never reply.
    if (this.isSent && !this.#mayNeedUndo && this.context.has('stopsRemoteSteps')) return 'reject';
    return this.inDoubt || this.expectLateReply() ? 'await' : 'reject';
  }

  onScopeStop(isReused: boolean): ScopeStopAction {
    if (this.isCleanup) return 'await';
    this.#stopRetries();
    if (this.#mayNeedUndo && (this.inDoubt || isReused || this.expectLateReply())) return 'await';
    return isReused || this.attempt.kind === 'running' ? 'abandon' : 'reject';
  }

  onRunClose(isFailure: boolean): RunCloseAction {
    if (this.hasOutlivedBoundedScope) return 'withdraw';
    if (!isFailure || this.kind === 'compensate' || this.isCleanup || !this.context.has('failureStopsWork'))
      return 'await';
    return this.inDoubt || this.expectLateReply() ? 'await' : 'withdraw';
  }

  override get isCleanup(): boolean {
    return this.step.isCleanup === true;
  }

  override get endsWithGracePeriod(): boolean {
    return this.kind === 'step' && this.compensate === undefined;
  }

  entryFields(): Partial<CommandEntry> | undefined {
    const { undoes, isScoped } = this.#work;
    return this.kind === 'compensate' ? { undoes, ...(isScoped && { isScoped }) } : undefined;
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

  get #isUnanswered(): boolean {
    return this.attempt.kind === 'backing-off' && this.attempt.isUnanswered;
  }

  get #mayNeedUndo(): boolean {
    return this.compensate !== undefined || this.step.rerunsOnCancel === true;
  }

  onAttemptStarted(entry: Extract<JournalEntry, { kind: 'attempt' }>): void {
    const { attempt, atMs, sent, expiresMs = 0 } = entry;
    const { remote, timeoutMs } = this.step;
    const interruptions = 'interruptions' in this.attempt ? this.attempt.interruptions + 1 : 0;
    this.#requestsExpireMs = Math.max(expiresMs, this.#isUnanswered ? this.#requestsExpireMs : 0);
    this.interruptedRecordUntilMs =
      interruptions === 0 ? undefined : (this.interruptedRecordUntilMs ?? this.#recordedUntilMs);
    this.#recordedUntilMs = entry.recordedUntilMs;
    this.#attempts = attempt;
    this.#failuresBeforeAttempt = this.failures;
    this.startedMs = atMs;
    this.isTimeoutExtended = false;
    if (sent === true && remote !== undefined)
      this.attempt = { kind: 'sent', interruptions, dueMs: timeoutMs === undefined ? undefined : atMs + timeoutMs };
    else if (interruptions === 0) this.attempt = FIRST_RUN;
    else this.attempt = { kind: 'running', interruptions, nextMs: atMs + this.#crashBackoffMs(interruptions) };
  }

  onAttemptFailed({ atMs, nextMs, spent, error, late }: Extract<JournalEntry, { kind: 'attempt-failed' }>): void {
    this.attempt = {
      kind: 'backing-off',
      nextMs,
      isUnanswered: this.isSent && error.code === 'WORKFLOW_STEP_TIMED_OUT',
    };
    this.late = late ?? this.late;
    this.#lastFailureMs = atMs;
    if (spent) this.failures += 1;
    this.uncountedFailures = spent ? 0 : this.uncountedFailures + 1;
  }

  /** Returns how long the step goes on if no attempt is answered, or undefined if its request must never expire. */
  requestLifetimeMs(failures: number = this.failures): number | undefined {
    const { policy, timeoutMs } = this.step;
    const attempts = Math.max(1, policy.maxDeliveries - failures);
    if (this.kind === 'compensate' || this.isCleanup || timeoutMs === undefined || attempts > MAX_ATTEMPTS_WITH_EXPIRY)
      return undefined;
    let lifetimeMs = timeoutMs * (attempts + Number(this.compensatesLateReply));
    try {
      for (let next = 1; next < attempts; next++) lifetimeMs += redeliveryDelayMs(policy, failures + next, () => 0);
    } catch {
      // The step fails when it reaches this backoff.
    }
    return lifetimeMs;
  }

  /**
   * A handler may execute the request until it expires, so the step waits that long for a result to compensate. After
   * the last attempt, or if the request never expires, this is another `timeoutMs`.
   */
  onOverdue(timedOutMs: number): void {
    const { timeoutMs = 0 } = this.step;
    const lifetimeMs = this.requestLifetimeMs(this.#failuresBeforeAttempt) ?? 2 * timeoutMs;
    this.attempt = { kind: 'overdue', dueMs: Math.max(timedOutMs - timeoutMs + lifetimeMs, this.#requestsExpireMs) };
    this.isTimeoutExtended = false;
  }

  onTimeoutExtended(dueMs: number): void {
    if ('dueMs' in this.attempt) this.attempt = { ...this.attempt, dueMs };
    this.isTimeoutExtended = true;
  }

  /** Call when no further attempt may start. @returns whether the step now waits for the reply to its last attempt */
  expectLateReply(): boolean {
    if (!this.#isUnanswered || !this.compensatesLateReply) return false;
    this.onOverdue(this.#lastFailureMs);
    return true;
  }

  onCompleted(): void {
    this.attempt = COMPLETED;
  }

  onFailed(late: StepCommand['late']): void {
    this.attempt = { kind: 'failed' };
    this.late = late ?? this.late;
  }

  onStuck(error: JournalError): void {
    this.attempt = { kind: 'stuck', error };
  }

  /** Needs no journal entry, because a replay does not check when an attempt started. */
  endBackoff(nowMs: number): void {
    if (this.attempt.kind === 'backing-off') this.attempt = { ...this.attempt, nextMs: nowMs };
  }

  onResumed(): void {
    if (this.attempt.kind !== 'stuck') return;
    this.attempt = READY;
    this.failures = 0;
    // The step has found nothing there, or the operator has decided that it must run.
    this.earlierEffects = undefined;
  }

  #stopRetries(): void {
    this.isCancelled = this.step.rerunsOnCancel !== true && (!this.isSent || this.context.has('stopsRemoteSteps'));
  }

  /** The jitter is stable across replays, and separates steps that were interrupted together. */
  #crashBackoffMs(interruptions: number): number {
    const spread = new SeededRandomValues(`${this.context.record.seed}/${this.at}`).next(this.#attempts) / 2 ** 32;
    return Math.ceil((Math.min(MAX_CRASH_BACKOFF_MS, seconds(1) * 2 ** interruptions) * (1 + spread)) / 2);
  }
}

export function isStep(command: Command | undefined): command is StepCommand {
  return command instanceof StepCommand;
}
