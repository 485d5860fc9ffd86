// Words the question that a stuck run has for its operator, for the run's error and its log line.
import { formatCommand } from '../../../core/base/command-line.js';
import { redactText, type Redact } from '../../../core/outcome/redaction.js';
import type { JournalError } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { describeKey } from '../../define/workflow-errors.js';
import { answersOf, type StuckAnswer } from './stuck-answers.js';
import type { StuckStep } from './stuck-commands.js';

export const COMPLETED_CHILD_REMEDY: string =
  'undo the child by hand and mark it as done, or give flow.child() a "compensate" and resume the workflow';

/** The error of a stuck run: that of its first stuck step, with the question. */
export function stuckRunError(key: WorkflowKey, first: StuckStep, count: number, redact?: Redact): JournalError {
  const others =
    count > 1 ? ` The run waits at ${count} steps; "--all-steps" in place of the number marks them all.` : '';
  const question = redactText(describeQuestion(key, first), redact);
  return { ...first.error, message: `${first.error.message}. ${question}${others}` };
}

/** The question, the key and the answers on one line. */
export function describeQuestion(key: WorkflowKey, step: StuckStep): string {
  const answers = answersOf(step).map(
    (answer) => `${answer.label}: run "${commandOf(key, step, answer)}". ${answer.consequence}`,
  );
  const hint = step.idempotencyKey && `Ask its provider about the idempotency key ${step.idempotencyKey}.`;
  return [questionOf(step), hint, ...answers].filter(Boolean).join(' ');
}

export function questionOf(step: StuckStep): string {
  const subject = describeSubject(step);
  switch (step.kind) {
    case 'held-step': {
      const late =
        step.late === undefined
          ? ''
          : ' An attempt has returned a value after its abort, which the history shows and which the compensation receives if the step fails.';
      return `Did ${subject} have its effect?${late}`;
    }
    case 'unknown-effect': {
      const { otherCount = 0, hasFinished = false } = step.effect ?? {};
      const state = hasFinished ? 'It has finished, and the saga' : 'The saga';
      const others = otherCount === 0 ? '' : ` The same holds for ${otherCount} more of the child's steps.`;
      return `Did ${subject} have its effect? ${state} waits for the answer.${others}`;
    }
    case 'completed-child':
      return `Has the work of ${subject} been undone? The saga waits, because it cannot run that child's compensations.`;
    case 'failed-compensation':
      return `Has ${subject} been undone? Its compensation has failed.`;
  }
}

export function commandOf({ name, id }: WorkflowKey, step: StuckStep, { action, needsForce }: StuckAnswer): string {
  const isMark = action === 'mark-done' || action === 'mark-failed';
  const operands = isMark ? [name, id, String(step.stepNumber)] : [name, id];
  return formatCommand(`workflows ${action}${needsForce === true ? ' --force' : ''}`, operands);
}

function describeSubject({ stepName, child, effect }: StuckStep): string {
  if (effect?.workflow !== undefined) {
    return `step ${JSON.stringify(effect.step)} of child ${describeKey(effect.workflow)}`;
  }
  return child === undefined ? `step ${JSON.stringify(stepName)}` : `child ${describeKey(child)}`;
}
