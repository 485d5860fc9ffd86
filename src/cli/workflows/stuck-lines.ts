// The question of a stuck run as `workflows show` prints it, with the key and each command on a line of its own.
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import { answersOf } from '../../workflow/records/stuck-answers.js';
import { stuckStepsOf, type StuckStep } from '../../workflow/records/stuck-commands.js';
import { commandOf, questionOf } from '../../workflow/records/stuck-questions.js';

/** An outage can hold every item of a map. */
const MAX_QUESTIONS_SHOWN = 5;

/** @param hasUnreadCancellation a retry then needs `--force`, which the history does not show */
export function describeQuestions(
  run: Pick<WorkflowSnapshot, 'record' | 'journal'>,
  hasUnreadCancellation: boolean,
): string[] {
  const stuck = stuckStepsOf(run).map((step): StuckStep =>
    hasUnreadCancellation && step.forwardRetry !== undefined ? { ...step, forwardRetry: 'forced' } : step,
  );
  const lines = stuck
    .slice(0, MAX_QUESTIONS_SHOWN)
    .flatMap((step) => [
      `question: ${questionOf(step)}`,
      ...(step.idempotencyKey === undefined ? [] : [`idempotency key: ${step.idempotencyKey}`]),
      ...answersOf(step).flatMap((answer) => [
        `answer: ${answer.label}. ${answer.consequence}`,
        `  ${commandOf(run.record, step, answer)}`,
      ]),
    ]);
  if (stuck.length <= 1) return lines;
  return [...lines, `The run waits at ${stuck.length} steps; "--all-steps" in place of the number marks them all.`];
}
