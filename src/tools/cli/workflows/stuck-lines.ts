// The question of a stuck run as `workflows show` prints it, with the key and each command on a line of its own.
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { answersOf } from '../../../workflow/storage/runs/stuck-answers.js';
import type { StuckStep } from '../../../workflow/storage/runs/stuck-commands.js';
import { commandOf, questionOf } from '../../../workflow/storage/runs/stuck-questions.js';

/** An outage can hold every item of a map. */
const MAX_QUESTIONS_SHOWN = 5;

export function describeQuestions(key: WorkflowKey, stuck: readonly StuckStep[]): string[] {
  const lines = stuck
    .slice(0, MAX_QUESTIONS_SHOWN)
    .flatMap((step) => [
      `question: ${questionOf(step)}`,
      ...(step.idempotencyKey === undefined ? [] : [`idempotency key: ${step.idempotencyKey}`]),
      ...answersOf(step).flatMap((answer) => [
        `answer: ${answer.label}. ${answer.consequence}`,
        `  ${commandOf(key, step, answer)}`,
      ]),
    ]);
  if (stuck.length <= 1) return lines;
  return [...lines, `The run waits at ${stuck.length} steps; "--all-steps" in place of the number marks them all.`];
}
