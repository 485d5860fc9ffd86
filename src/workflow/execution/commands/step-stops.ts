// Decides what a stop does to a step. A step that may have had an effect stays open to learn its result, from its
// current attempt, a rerun or a late reply. Nothing here changes the step: `StepCommand` applies the decision.
import type { CommandContext } from '../command.js';
import type { StepSpec } from '../command-specs.js';
import type { RuleAdoption } from '../../old-formats/rule-adoption.js';
import { rerunsByDefault } from '../step-defaults.js';
import type { StepFailures } from './step-failures.js';
import type { StepAttempt, StopState } from './step-states.js';

export type Stop =
  /** The workflow was cancelled or has timed out. */
  | 'cancellation'
  /** The step's scope was cancelled, has timed out or has failed. */
  | 'scope'
  /** The same in a retry or fork, if the earlier run was waiting for the step. */
  | 'reused-scope'
  /** The method has failed in another branch. */
  | 'failure';

type RuleName = 'sagaRule' | 'ruleAdoption';

/** What the decisions read. `StepCommand` describes each member. */
export interface StepAtStop {
  readonly step: StepSpec;
  readonly context: Pick<CommandContext, 'has'> & Readonly<Record<RuleName, Pick<RuleAdoption, 'applies'>>>;
  readonly stopState: StopState;
  readonly stopReason: Error | undefined;
  readonly endsAsCancelled: boolean;
  readonly attempt: StepAttempt;
  readonly attempts: number;
  readonly failures: StepFailures;
  readonly inDoubt: boolean;
  readonly isEffectUnknown: boolean;
  readonly hasResult: boolean;
  readonly isSent: boolean;
  readonly isUnanswered: boolean;
  readonly hasBegun: boolean;
  readonly isAskingAgain: boolean;
  readonly compensatesLateReply: boolean;
}

/** What must happen so that the step can learn its result. */
export interface Preparation {
  readonly attemptChange?: 'end-backoff' | 'resume' | 'make-overdue' | undefined;
  /** The decision differs from that of an older release, so the run must record that it follows this rule. */
  readonly adopts?: RuleName | undefined;
}

export interface StopDecision extends Preparation {
  /** `abandon` rejects the step's promise, but keeps the step open until its result is recorded. */
  readonly action: 'await' | 'abandon' | 'end';
  readonly state: StopState;
}

export interface FailureDecision extends Preparation {
  readonly action: 'retry' | 'await-reply' | 'end';
}

const NO_PREPARATION: Preparation = {};
const RETRY: FailureDecision = { action: 'retry' };

export function decideStop(step: StepAtStop, stop: Stop): StopDecision {
  const state = stateAfterStop(step, stop);
  const preparation = findWayToResult(step, state, stop);
  if (preparation === undefined) return { action: actionWithoutResult(step, stop), state };
  return { action: 'await', state, ...preparation };
}

/** A stop that has waited for an attempt takes effect when that attempt fails. */
export function decideAfterFailedAttempt(step: StepAtStop): FailureDecision {
  const isCancelled = step.stopState === 'cancelled' && step.context.has('cancellationPersists');
  const isStopped = isCancelled || step.endsAsCancelled || step.stopReason !== undefined;
  if (!isStopped || step.step.rerunsOnCancel === true || findRerun(step, step.stopState) !== undefined) return RETRY;
  const preparation = findLateReply(step);
  return preparation === undefined ? { action: 'end' } : { action: 'await-reply', ...preparation };
}

function stateAfterStop(step: StepAtStop, stop: Stop): StopState {
  const { stopState, context } = step;
  if (stopState === 'awaited-by-saga') return stopState;
  const isNeededBySaga = rerunsByDefault(step.step) && stopState !== 'cancelled' && step.isEffectUnknown;
  if (isNeededBySaga && context.sagaRule.applies) return 'awaited-by-saga';
  if (step.step.rerunsOnCancel === true) return 'rerunning';
  // The end of the run withdraws the step between its attempts.
  if (stop === 'failure') return stopState;
  return isOutOfReach(step) ? 'unstopped' : 'cancelled';
}

/** Returns undefined if the step does not need its result, or has no way to learn it. */
function findWayToResult(step: StepAtStop, state: StopState, stop: Stop): Preparation | undefined {
  const isNewState = state !== step.stopState;
  if (isNewState && state === 'awaited-by-saga') {
    // A deferral must not hide a stopped run for days. A held step stays held, because its provider may have forgotten
    // the key by now.
    return { adopts: 'sagaRule', attemptChange: step.failures.lastKind === 'deferral' ? 'end-backoff' : undefined };
  }
  if (step.step.compensate === undefined && step.step.rerunsOnCancel !== true) return undefined;
  const rerun = findRerun(step, state);
  if (isNewState && rerun !== undefined && isSafeToResume(step.attempt)) return { ...rerun, attemptChange: 'resume' };
  if (stop === 'reused-scope' || step.inDoubt) return NO_PREPARATION;
  return rerun ?? findLateReply(step);
}

function findRerun({ isEffectUnknown, hasResult, context }: StepAtStop, state: StopState): Preparation | undefined {
  if (!isEffectUnknown) return undefined;
  switch (state) {
    case 'unstopped':
    case 'cancelled':
      return undefined;
    case 'awaited-by-saga':
      return NO_PREPARATION;
    case 'rerunning': {
      // Before the saga rules, the value of an aborted attempt counted as a result.
      const rule = hasResult ? 'sagaRule' : 'ruleAdoption';
      return context[rule].applies ? { adopts: rule } : undefined;
    }
  }
}

/** For a step between its attempts, whose request a handler may still answer. */
function findLateReply(step: StepAtStop): Preparation | undefined {
  // A retry has yet to repeat the request that a handler had begun.
  if (step.attempts === 0) return step.hasBegun ? NO_PREPARATION : undefined;
  if (!step.isUnanswered || !step.compensatesLateReply) return undefined;
  return step.isAskingAgain && step.hasBegun ? NO_PREPARATION : { attemptChange: 'make-overdue' };
}

/** For a step whose result no saga needs. A running attempt is still recorded. */
function actionWithoutResult(step: StepAtStop, stop: Stop): StopDecision['action'] {
  const isRunningLocally = step.attempt.kind === 'running';
  switch (stop) {
    case 'cancellation':
      // A cancellation does not reach the handler of a remote step, which may never reply.
      return isRunningLocally || isOutOfReach(step) ? 'await' : 'end';
    case 'scope':
      return isRunningLocally ? 'abandon' : 'end';
    case 'reused-scope':
      return 'abandon';
    case 'failure':
      return step.inDoubt ? 'await' : 'end';
  }
}

/** In older formats, a remote step that waits for its reply ignores a cancellation. */
function isOutOfReach({ isSent, context }: StepAtStop): boolean {
  return isSent && !context.has('stopsRemoteSteps');
}

function isSafeToResume(attempt: StepAttempt): boolean {
  return attempt.kind === 'stuck' && attempt.error.code !== 'STORE_COMMIT_UNKNOWN';
}
