// Previews `mark-done` and `mark-failed`, so that an operator answers only for the steps that they have seen.
import { redactText, type Redact } from '../../../core/outcome/redaction.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { selectStuckSteps, type StepSelector } from '../../../workflow/client/repair/mark-steps.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import type { Mark, StuckStep } from '../../../workflow/storage/runs/stuck-commands.js';
import { readStuckSteps } from './forward-retry.js';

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
  readonly state: string;
  readonly steps: readonly StuckStepSummary[];
}

/** @throws WorkflowError ILLEGAL_STATE, as the action would */
export async function previewMark(
  client: WorkflowClient,
  record: WorkflowRecord,
  { mark, step }: MarkRequest,
  redact: Redact | undefined,
): Promise<MarkPreview> {
  const { name, id, createdMs, run } = record;
  const state = await client.stateOf(record);
  const history = await client.history(name, id);
  const numbers = new Set(selectStuckSteps(history, mark, step).map(({ at }) => at));
  const steps = (await readStuckSteps(client, history)).filter(({ at }) => numbers.has(at));
  return { name, id, createdMs, run, state, steps: steps.map((each) => summarizeStuckStep(each, redact)) };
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
