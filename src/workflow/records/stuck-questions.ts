// Words the question that a stuck run has for its operator, for the run's error and its log line.
import { formatCommand } from '../../core/base/command-line.js';
import { redactText, type Redact } from '../../core/outcome/redaction.js';
import type { JournalError } from '../../core/records/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { describeKey } from '../define/workflow-errors.js';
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

export function describeQuestion(key: WorkflowKey, step: StuckStep): string {
  const command = (action: string, ...operands: readonly string[]): string =>
    `"${formatCommand(`workflows ${action}`, [key.name, key.id, ...operands])}"`;
  const resume = command('resume');
  const markFailed = command('mark-failed', String(step.stepNumber));
  const markDone = command('mark-done', String(step.stepNumber));
  const askProvider = `Ask its provider about the idempotency key ${step.idempotencyKey}.`;
  const subject = describeSubject(step);
  switch (step.kind) {
    case 'held-step': {
      const late =
        step.late === undefined
          ? ''
          : ' An attempt has returned a value after its abort, which the history shows and which the compensation then receives.';
      return `Did ${subject} have its effect? ${askProvider} To try again with that key, run ${resume}. If it had none, run ${markFailed}.${late}`;
    }
    case 'unknown-effect': {
      const otherCount = step.effect?.otherCount ?? 0;
      const others = otherCount === 0 ? '' : ` The same holds for ${otherCount} more of the child's steps.`;
      const forward = step.canRetry ? ` To go forward with that key, run ${command('retry')}.` : '';
      return `Did ${subject} have its effect? The rollback waits for the answer. ${askProvider}${others}${forward} If it had none, run ${markFailed}. If you have undone it by hand, run ${markDone}.`;
    }
    case 'completed-child':
      return `Has the work of ${subject} been undone? The rollback waits, because it cannot run the compensations of a run that has ended. Undo the work by hand and run ${markDone}, or give flow.child() a "compensate" and run ${resume}.`;
    case 'failed-compensation':
      return `Has ${subject} been undone? Its compensation has the idempotency key ${step.idempotencyKey}. To try again with that key, run ${resume}. If you have undone it by hand, run ${markDone}.`;
  }
}

function describeSubject({ stepName, child, effect }: StuckStep): string {
  if (effect?.workflow !== undefined) {
    return `step ${JSON.stringify(effect.step)} of child ${describeKey(effect.workflow)}`;
  }
  return child === undefined ? `step ${JSON.stringify(stepName)}` : `child ${describeKey(child)}`;
}
