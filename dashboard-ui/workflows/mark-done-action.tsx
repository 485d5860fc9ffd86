// Records that a stuck compensation was done by hand.
import type { VNode } from 'preact';
import type { WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Notice } from '../frame/layout.js';

type Props = NonNullable<WorkflowView['stuckCompensations']>[number] & { readonly workflow: WorkflowView };

export function MarkDoneAction({ workflow, stepName, stepNumber, hasUnansweredRequest }: Props): VNode {
  const { name, id, createdMs, run, isPaused, stuckCompensations = [] } = workflow;
  const step = stuckCompensations.length > 1 ? `${stepName} (step ${stepNumber})` : stepName;
  return (
    <Action
      label={stuckCompensations.length > 1 ? `Mark as done: ${step}` : 'Mark as done'}
      kind="danger"
      confirm={{ title: `Mark the compensation of ${step} as done?`, label: 'Mark as done' }}
      run={() => post('workflows/mark-done', { name, id, createdMs, run, step: stepNumber })}
      done="Compensation marked as done"
    >
      <p>
        Confirm only if somebody has done its work by hand. No worker runs it again, and the rollback continues
        {isPaused && ' after the pause'}.
      </p>
      {hasUnansweredRequest && (
        <Notice tone="warn">
          This remote compensation has a request without a reply, and its handler can still run it. Make sure that the
          handler skips work that is done.
        </Notice>
      )}
    </Action>
  );
}
