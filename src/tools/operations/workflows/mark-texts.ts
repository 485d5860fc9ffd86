// What the CLI and the dashboard say before they mark a step. The browser loads this file, so it imports only types
// and texts.
import { markAnswerOf } from '../../../workflow/storage/runs/stuck-answers.js';
import type { Mark } from '../../../workflow/storage/runs/stuck-commands.js';
import type { StuckStepSummary } from './marks.js';

const CONDITION_BY_MARK: Readonly<Record<Mark, string>> = {
  done: 'Confirm only if somebody has undone this work by hand, because no worker will.',
  failed: 'Confirm only if the provider has no record of this work, because nothing will undo it.',
};

/** Says when the mark is right, and what follows from it. */
export function describeMark(mark: Mark, steps: readonly Pick<StuckStepSummary, 'kind'>[]): string {
  const consequences = new Set(steps.flatMap(({ kind }) => markAnswerOf(kind, mark)?.consequence ?? []));
  return [CONDITION_BY_MARK[mark], ...consequences].join(' ');
}

export function warningsAboutMark(steps: readonly StuckStepSummary[]): string[] {
  const warnings = [
    steps.some(({ hasUnansweredRequest }) => hasUnansweredRequest) &&
      'A remote step or compensation has a request without a reply, and its handler can still run it. Check with its service first.',
    steps.some(({ hasLateResult }) => hasLateResult) &&
      'A step has returned a value after its abort, so it probably had its effect. Its compensation will receive that value.',
    steps.some(({ forwardRetry }) => forwardRetry !== undefined) &&
      'If the step had its effect and the order should stand, do not mark it. Retry the workflow instead.',
    steps.some(({ otherInnerSteps }) => otherInnerSteps > 0) &&
      'A child has more steps with an unknown effect than are listed, and the mark covers them too. Read its history first.',
  ];
  return warnings.filter((warning) => warning !== false);
}

export function nameStuckStep({ kind, stepName, childId, innerStep }: StuckStepSummary): string {
  const name = JSON.stringify(stepName);
  if (kind === 'failed-compensation') return `the compensation of ${name}`;
  if (childId === undefined) return `the step ${name}`;
  const child = `the child ${name} ${JSON.stringify(childId)}`;
  return innerStep === undefined ? child : `the step ${JSON.stringify(innerStep)} inside ${child}`;
}
