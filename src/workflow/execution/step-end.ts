// Maps the end of a step attempt to a journal entry. The activation applies the entry.
import { PulseworkError, describeThrown, isError, toError } from '../../core/base/errors.js';
import { errorMessage } from '../../core/outcome/failure-report.js';
import { isOutcome, outcomeProblem, type Outcome } from '../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY, redeliveryDelayMs } from '../../core/outcome/redelivery-policy.js';
import { MIN_OUTAGE_PROBE_DELAY_MS, outageProbeDelayMs } from '../../core/outcome/settlement.js';
import { toRedactedJournalError, type JournalEntry, type LateResult } from '../../core/formats/workflow-journal.js';
import { findRefusedValue, markRefusedValue } from '../../core/base/refused-value.js';
import {
  describeMistakenDelay,
  describeMistakenTimes,
  withoutMistakenProbeDelay,
} from '../../core/handler/mistaken-time.js';
import type { OutgoingRow } from '../../ports/workflow/workflow-store.js';
import { findOutageCause } from '../../handlers/base/publish-failure.js';
import { describeCommand } from './command.js';
import type { StepCommand } from './commands/step.js';
import { withStalledResult } from './late-results.js';
import { needsResultToUndo } from './step-defaults.js';
import { rejectNestedOutcome, toStoredValue } from '../define/plain-value.js';
import { toJournalError } from '../define/recorded-error.js';
import { workflowCancelledError } from '../define/workflow-errors.js';
import { findLostGetters } from '../define/lost-getters.js';
import { defaultRetryDelayMs, findOutageRule } from './step-retries.js';

export interface ReturnedResult {
  readonly value: unknown;
  readonly messages?: readonly OutgoingRow[] | undefined;
  /** Why a message cannot be sent. The result must then not be recorded. */
  readonly refusal?: Error | undefined;
}

/** `interrupted` means that the attempt was aborted and returned no result, so its effects are unknown. */
export type AttemptEnd =
  /** `isShared` marks the result of a transaction that the original of this fork has committed. */
  | (ReturnedResult & {
      readonly kind: 'returned';
      readonly isShared?: true | undefined;
      readonly hasReadSignal?: boolean;
    })
  | { readonly kind: 'threw'; readonly error: unknown }
  | {
      readonly kind: 'timed-out';
      readonly error: Error;
      readonly late?: ReturnedResult | undefined;
      /** The worker stalled beyond its lease during the attempt. */
      readonly wasStalled?: boolean;
      readonly hasReadSignal?: boolean;
    }
  /** `flow` was called outside workflow code during the attempt, so its result may lack the work of that call. */
  | { readonly kind: 'misused-flow' }
  /** A transactional step may have committed, so even a cancellation must wait for the next attempt. */
  | { readonly kind: 'in-doubt' }
  /** The same, but the effect store can no longer tell. */
  | { readonly kind: 'unverifiable'; readonly error: Error }
  | { readonly kind: 'interrupted' };

type TimedOutEnd = Extract<AttemptEnd, { kind: 'timed-out' }>;

const RETRYING_OUTCOMES: readonly Outcome['kind'][] = ['retry', 'retry-after', 'defer', 'dependency-down'];

export interface TimeAndRandom {
  readonly nowMs: number;
  readonly random: () => number;
}

/**
 * Returns the attempt's journal entry, or undefined if the attempt stays in doubt.
 * @throws WorkflowError WORKFLOW_VALUE_INVALID if the result cannot be stored
 */
export function buildAttemptEndEntry(
  command: StepCommand,
  end: AttemptEnd,
  environment: TimeAndRandom,
): JournalEntry | undefined {
  const { nowMs: atMs } = environment;
  switch (end.kind) {
    case 'misused-flow':
    case 'in-doubt':
      return undefined;
    case 'unverifiable':
      return { kind: 'stuck', at: command.at, atMs, error: toJournalError(end.error, command.context.redact) };
    case 'interrupted':
      return command.isCancelled
        ? permanentFailureEntry(command, command.stopReason ?? workflowCancelledError(), atMs)
        : undefined;
    case 'timed-out':
      return timedOutEntry(command, end, environment);
    case 'threw':
      return thrownErrorEntry(command, end.error, environment);
    case 'returned':
      if (isOutcome(end.value)) return toOutcomeEntry(command, end.value, environment);
      return isResultOnlyForUndo(command, end.hasReadSignal)
        ? undoneResultEntry(command, toRecordedResult(command, end), atMs)
        : completedEntry(command, end, atMs);
  }
}

function thrownErrorEntry(command: StepCommand, error: unknown, environment: TimeAndRandom): JournalEntry {
  if (findOutageCause(error) !== undefined) return outageEntry(command, toError(error), undefined, environment);
  const rule = findOutageRule(command, error, environment.nowMs);
  if (rule === undefined) return attemptFailedEntry(command, error, environment, undefined);
  return { ...outageEntry(command, toError(error), rule.retryAfterMs, environment), dependency: rule.dependency };
}

function outageEntry(
  command: StepCommand,
  error: Error,
  retryAfterMs: number | undefined,
  environment: TimeAndRandom,
): Extract<JournalEntry, { kind: 'attempt-failed' }> {
  const waitMs = outageProbeDelayMs(retryAfterMs ?? MIN_OUTAGE_PROBE_DELAY_MS, command.failures.uncounted);
  return buildUncountedRetryEntry(command, error, environment, environment.nowMs + waitMs);
}

function timedOutEntry(command: StepCommand, end: TimedOutEnd, environment: TimeAndRandom): JournalEntry {
  const { step } = command;
  const { late, wasStalled, hasReadSignal } = end;
  if (late === undefined || isOutcome(late.value) || step.compensate === undefined) {
    return timeoutFailureEntry(command, end, environment, false);
  }
  // A stall may have ended the step's own timers.
  const isAborted = hasReadSignal === true || wasStalled === true;
  const entry = timeoutFailureEntry(command, end, environment, !isAborted && step.rerunsOnCancel !== true);
  // The step may have returned the error of its abort, which must neither block the run nor replace a real result.
  if (isAborted && (!isStorable(command, late) || command.hasWholeResult)) return entry;
  const result = toRecordedResult(command, late);
  if (wasStalled === true && step.rerunsOnCancel === true) return withStalledResult(entry, command, result);
  const fields = { late: isAborted ? { ...result, isAborted } : result };
  return { ...entry, ...fields };
}

/** @param hasResult whether the attempt has returned a result that makes a hold needless */
function timeoutFailureEntry(
  command: StepCommand,
  { error, wasStalled }: TimedOutEnd,
  environment: TimeAndRandom,
  hasResult: boolean,
): JournalEntry {
  // Like a crash, a stall uses no attempt. The second in a row does, because the step may be the cause.
  if (wasStalled === true && command.failures.lastKind !== 'uncounted-timeout') {
    return buildUncountedRetryEntry(command, error, environment, environment.nowMs);
  }
  if (hasResult && isLastAttempt(command)) return exhaustedStepEntry(command, error, environment.nowMs, true);
  return attemptFailedEntry(command, error, environment, undefined);
}

function isLastAttempt({ failures, step }: StepCommand): boolean {
  return failures.counted + 1 >= step.policy.maxDeliveries;
}

/**
 * Whether a result serves only to undo the step. The code would have received the cancellation if the step had not been
 * awaited, and it must still do so, or its cleanup would be rejected in the step's place.
 */
export function isResultOnlyForUndo(command: StepCommand, hasReadSignal: boolean = false): boolean {
  if (command.word === 'impossible') return false;
  return command.endsAsCancelled && (hasReadSignal || command.attempts !== command.stoppedAttempt);
}

/** The step is compensated, and then rejects with the cancellation. */
export function undoneResultEntry(command: StepCommand, late: LateResult, atMs: number): JournalEntry {
  const fields = { late };
  return { ...permanentFailureEntry(command, workflowCancelledError(), atMs), ...fields };
}

function isStorable(command: StepCommand, returned: ReturnedResult): boolean {
  try {
    toStoredResult(command, returned);
    return true;
  } catch {
    return false;
  }
}

function completedEntry(
  command: StepCommand,
  end: Extract<AttemptEnd, { kind: 'returned' }>,
  atMs: number,
): JournalEntry {
  const { isShared: shared } = end;
  return { kind: 'completed', at: command.at, atMs, ...toRecordedResult(command, end), ...(shared && { shared }) };
}

function toRecordedResult(command: StepCommand, returned: ReturnedResult): Pick<LateResult, 'value' | 'lostGetters'> {
  const result = toStoredResult(command, returned);
  const lostGetters = result.value === undefined ? undefined : findLostGetters(returned.value);
  return { ...result, ...(lostGetters && { lostGetters }) };
}

/** @throws WORKFLOW_VALUE_INVALID if the value cannot be stored, or one of its messages cannot be sent */
export function toStoredResult(command: StepCommand, { value, refusal }: ReturnedResult): { readonly value?: unknown } {
  if (refusal !== undefined) {
    const { message } = toRedactedJournalError(refusal, command.context.redact);
    const problem = `${describeCommand(command)} returned a message that cannot be sent: ${message}`;
    const error = new PulseworkError('WORKFLOW_VALUE_INVALID', problem);
    throw findRefusedValue(refusal) === undefined ? error : markRefusedValue(error);
  }
  if (command.kind === 'compensate') rejectNestedOutcome(value, `the result of ${describeCommand(command)}`);
  if (value === undefined || command.kind === 'compensate') return {};
  return { value: toStoredValue(value, `the result of ${describeCommand(command)}`) };
}

function toOutcomeEntry(command: StepCommand, given: Outcome, environment: TimeAndRandom): JournalEntry {
  const problem = outcomeProblem(given);
  if (problem !== undefined) {
    const error = new PulseworkError('WORKFLOW_VALUE_INVALID', problem);
    // The delay may come from a response, so the next attempt can succeed. As in a handler, only this attempt fails.
    return RETRYING_OUTCOMES.includes(given.kind)
      ? attemptFailedEntry(command, error, environment, undefined)
      : exhaustedStepEntry(command, error, environment.nowMs);
  }
  const clock = { now: () => environment.nowMs };
  const mistake = describeMistakenDelay(given, clock);
  if (mistake !== undefined) return mistakenDelayEntry(command, mistake, environment);
  const outcome = withoutMistakenProbeDelay(given, clock);
  switch (outcome.kind) {
    case 'retry':
      return attemptFailedEntry(command, failureOf(outcome), environment, undefined, outcome.backoff);
    case 'retry-after':
      return attemptFailedEntry(command, failureOf(outcome), environment, outcome.delayMs);
    case 'poison':
      return refusalEntry(command, failureOf(outcome), environment.nowMs);
    case 'defer': {
      // A stopped run must not poll for ever.
      if (command.isAwaitedBySaga) return attemptFailedEntry(command, failureOf(outcome), environment, undefined);
      const { until } = outcome;
      const nextMs = until instanceof Date ? until.getTime() : environment.nowMs + until;
      const entry = buildUncountedRetryEntry(command, failureOf(outcome), environment, nextMs);
      return { ...entry, error: { name: entry.error.name, message: entry.error.message }, isDeferred: true };
    }
    case 'dependency-down':
      return outageEntry(command, failureOf(outcome), outcome.retryAfterMs, environment);
    case 'success':
    case 'skip':
    case 'fatal': {
      const rule = `${describeCommand(command)} returned ${outcome.kind}(), which only message handlers may return; return a value, or success(), retry(), retryAfter(), defer(), poison() or dependencyDown()`;
      return exhaustedStepEntry(command, new PulseworkError('WORKFLOW_VALUE_INVALID', rule), environment.nowMs);
    }
  }
}

function mistakenDelayEntry(command: StepCommand, mistake: string, environment: TimeAndRandom): JournalEntry {
  const error = markRefusedValue(new PulseworkError('WORKFLOW_VALUE_INVALID', mistake));
  return attemptFailedEntry(command, error, environment, undefined);
}

function failureOf({ failure }: Exclude<Outcome, { kind: 'success' }>): Error {
  return failure.error ?? new Error(failure.reason);
}

/** Counts a failed attempt, and fails the step permanently if it was the last one. */
export function attemptFailedEntry(
  command: StepCommand,
  error: unknown,
  { nowMs, random }: TimeAndRandom,
  delayMs: number | undefined,
  backoff = command.step.policy.backoff,
): JournalEntry {
  const failures = command.failures.counted + 1;
  const { policy } = command.step;
  if (isLastAttempt(command)) return exhaustedStepEntry(command, error, nowMs);
  // The reply to a remote step may carry a timestamp as its delay.
  const mistake = describeMistakenTimes({ retry: delayMs }, nowMs);
  if (mistake !== undefined) {
    return mistakenDelayEntry(command, `${toError(error).message}; ${mistake}`, { nowMs, random });
  }
  let waitMs = delayMs;
  let shown = toError(error);
  try {
    waitMs ??=
      backoff === DEFAULT_REDELIVERY_POLICY.backoff
        ? defaultRetryDelayMs(command, failures)
        : redeliveryDelayMs({ ...policy, backoff }, failures, random);
  } catch (policyError) {
    // As in a handler, a backoff that fails gives way to the default one.
    waitMs = defaultRetryDelayMs(command, failures);
    const message = `${errorMessage(shown)}; the default backoff is used, because ${toError(policyError).message}`;
    shown = new PulseworkError('POLICY_FAILED', message, { cause: shown });
  }
  const { at, attempts: attempt } = command;
  const next = { nextMs: nowMs + waitMs, error: toJournalError(shown, command.context.redact) };
  return { kind: 'attempt-failed', at, attempt, atMs: nowMs, spent: true, ...next };
}

/**
 * Ends a step that gets no further attempt, although one may have had its effect.
 * @param hasResult whether an attempt has returned a late result, which the failure compensates
 */
export function exhaustedStepEntry(
  command: StepCommand,
  error: unknown,
  atMs: number,
  hasResult: boolean = command.hasWholeResult,
): JournalEntry {
  const entry = permanentFailureEntry(command, error, atMs);
  if (entry.kind !== 'failed') return entry;
  if (holdsByChoice(command, error) || (!hasResult && holdsForResult(command))) return { ...entry, kind: 'stuck' };
  const { at, name, step, context, onExhausted } = command;
  const isDeclaredHarmless = step.word === 'unnecessary' || onExhausted === 'fail';
  if (hasResult || isStopped(command) || isDeclaredHarmless || step.effects !== undefined) return entry;
  return { ...entry, unknownEffect: { step: name, idempotencyKey: context.idempotencyKeyOf(at) } };
}

/** Such a step holds the run only while the code waits for its result. */
function holdsByChoice(command: StepCommand, error: unknown): boolean {
  const { context, isCleanup, onExhausted } = command;
  // The code receives a pending cancellation only after its cleanup.
  const canContinue = isCleanup ? context.isMethodRunning : context.acceptsUpdates;
  return canContinue && !isStopped(command) && (onExhausted === 'hold' || findRefusedValue(error) !== undefined);
}

/** Whether the run cannot go on without the step's result, because it could not undo the step. */
function holdsForResult(command: StepCommand): boolean {
  const { context, step, isRerunning, isCleanup, onExhausted } = command;
  if (isRerunning && step.rerunsOnCancel === true) return true;
  if (onExhausted === 'fail' || !needsResultToUndo(step)) return false;
  return isRerunning || isCleanup || (!isStopped(command) && context.isMethodRunning);
}

function isStopped({ isCancelled, stopReason }: StepCommand): boolean {
  return isCancelled || stopReason !== undefined;
}

/** Schedules a retry that does not count as an attempt, because the step was not at fault. */
function buildUncountedRetryEntry(
  command: StepCommand,
  error: Error,
  { nowMs }: TimeAndRandom,
  nextMs: number,
): Extract<JournalEntry, { kind: 'attempt-failed' }> {
  const { at, attempts: attempt } = command;
  return {
    kind: 'attempt-failed',
    at,
    attempt,
    atMs: nowMs,
    spent: false,
    nextMs,
    error: toJournalError(error, command.context.redact),
  };
}

/** Fails a step that has said that it will never do its work, so a retry cannot repeat an effect. */
export function refusalEntry(command: StepCommand, error: unknown, atMs: number): JournalEntry {
  const entry = permanentFailureEntry(command, error, atMs);
  return entry.kind === 'failed' ? { ...entry, isRefusal: true } : entry;
}

/** Fails a step permanently. A compensation becomes stuck instead, because skipping it would leave partial work. */
export function permanentFailureEntry(
  { at, kind, context: { redact } }: StepCommand,
  error: unknown,
  atMs: number,
): JournalEntry {
  const shown = toJournalError(isError(error) ? error : new Error(describeThrown(error), { cause: error }), redact);
  return { kind: kind === 'compensate' ? 'stuck' : 'failed', at, atMs, error: shown };
}
