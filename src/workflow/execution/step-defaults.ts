// What a step does unless its options say otherwise.
import type { CommandEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowOptions } from '../define/definition.js';
import type { StepSpec, StepWork } from './command-specs.js';

/** About an hour with the default backoff, so that an ordinary outage needs no operator. */
const ATTEMPTS_BEFORE_OPERATOR = 16;

export type StepDefaults = Pick<WorkflowOptions, 'onStepExhausted' | 'stepTimeoutMs' | 'outage'>;

export function withStepDefaults({ command, step }: StepWork, defaults: StepDefaults): StepSpec {
  const timed = withDefaultTimeout(step, defaults.stepTimeoutMs);
  const canBeUndone = step.compensate !== undefined && onExhaustedOf(step, defaults) !== 'fail';
  if (step.hasOwnLimit === true || (command !== 'compensate' && !canBeUndone)) return timed;
  return { ...timed, policy: { ...step.policy, maxDeliveries: ATTEMPTS_BEFORE_OPERATOR } };
}

/** Undefined if the code has made no choice. */
export function onExhaustedOf(step: StepSpec, defaults: StepDefaults): StepSpec['onExhausted'] {
  return step.onExhausted ?? (step.word === 'impossible' ? undefined : defaults.onStepExhausted);
}

/** Whether a step without a result may leave work that its compensation should undo. A transaction leaves none. */
export function needsResultToUndo({ compensate, effects }: StepSpec): boolean {
  return compensate !== undefined && effects === undefined;
}

export function rerunsByDefault(step: StepSpec): boolean {
  return step.onCancel === undefined && needsResultToUndo(step);
}

/** A step keeps the `onCancel: 'rerun'` that it began with, so that a deploy can leave that option to `compensate`. */
export function withRecordedRerun(step: StepSpec, { rerunsOnCancel }: CommandEntry): StepSpec {
  return rerunsOnCancel === true && rerunsByDefault(step) ? { ...step, onCancel: 'rerun', rerunsOnCancel } : step;
}

/** The same for `onCancel: 'finish'` and `'impossible'`. Do not call it in a cleanup scope, which marks all its steps. */
export function withRecordedFinish(step: StepSpec, { isCleanup }: CommandEntry): StepSpec {
  if (isCleanup !== true || step.word !== 'impossible' || step.onCancel !== undefined) return step;
  return { ...step, onCancel: 'finish', rerunsOnCancel: true, isCleanup };
}

/** A remote step gets no default, because its timeout also covers the time in a backlog. */
function withDefaultTimeout(step: StepSpec, defaultMs: number | undefined): StepSpec {
  if (defaultMs === undefined || step.remote !== undefined) return step;
  if (step.timeoutMs !== undefined || step.heartbeatTimeoutMs !== undefined) return step;
  const timeoutMs = Math.max(defaultMs, step.minDefaultTimeoutMs ?? 0);
  return timeoutMs === Infinity ? step : { ...step, timeoutMs };
}
