// Previews `mark-done` and `mark-failed`, so that an operator answers only for the steps that they have seen.
import { redactText, type Redact } from '../../core/outcome/redaction.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { selectStuckSteps, type StepSelector } from '../../workflow/client/mark-steps.js';
import type { WorkflowHistory } from '../../workflow/client/workflow-handle.js';
import type { Mark, StuckStep } from '../../workflow/records/stuck-commands.js';
import { shortHash } from '../../workflow/values/run-values.js';

export const MARKS: readonly Mark[] = ['done', 'failed'];

export interface MarkRequest {
  readonly mark: Mark;
  readonly step: StepSelector;
}

export interface StuckStepSummary extends Pick<
  StuckStep,
  'kind' | 'stepName' | 'stepNumber' | 'idempotencyKey' | 'hasUnansweredRequest' | 'forwardRetry'
> {
  /** Set if this is about a child. */
  readonly childId: string | undefined;
  /** The step inside that child, or one of its descendants, that has the key. */
  readonly innerStep: string | undefined;
  /** The number of further steps inside that child whose effect is unknown. */
  readonly otherInnerSteps: number;
  /** An attempt of a held step has returned a value after its abort. */
  readonly hasLateResult: boolean;
}

export interface MarkPreview extends Pick<WorkflowRecord, 'name' | 'id' | 'createdMs' | 'run'> {
  readonly steps: readonly StuckStepSummary[];
  /** Identifies the run and the steps. The action is rejected if it would mark others. */
  readonly fingerprint: string;
}

/** @throws WorkflowError ILLEGAL_STATE, as the action would */
export function previewMark(history: WorkflowHistory, { mark, step }: MarkRequest, redact?: Redact): MarkPreview {
  const { name, id, createdMs, run } = history.record;
  const steps = selectStuckSteps(history, mark, step);
  return {
    name,
    id,
    createdMs,
    run,
    steps: steps.map((each) => summarizeStuckStep(each, redact)),
    fingerprint: shortHash(JSON.stringify([run, steps.map(({ kind, stepNumber }) => [kind, stepNumber])])),
  };
}

export function summarizeStuckStep(step: StuckStep, redact: Redact | undefined): StuckStepSummary {
  const { kind, stepName, stepNumber, idempotencyKey, hasUnansweredRequest, child, effect, late } = step;
  return {
    kind,
    stepName: redactText(stepName, redact),
    stepNumber,
    idempotencyKey: idempotencyKey && redactText(idempotencyKey, redact),
    hasUnansweredRequest,
    forwardRetry: step.forwardRetry,
    hasLateResult: late !== undefined,
    otherInnerSteps: effect?.otherCount ?? 0,
    childId: child?.id,
    innerStep: effect?.workflow && redactText(effect.step, redact),
  };
}
