// Resumes a stuck or blocked workflow. The dialog names the work that runs again.
import type { VNode } from 'preact';
import type { StuckFacts, WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { nameStuckStep } from '../../src/operations/workflows/mark-texts.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { formatCount } from '../frame/format.js';
import { PauseDelay } from './run-state.js';

export function ResumeAction({ workflow }: { readonly workflow: WorkflowView }): VNode | null {
  const { name, id, status, createdMs, run, stuck, isPaused } = workflow;
  const canResume = status === 'blocked' || (status === 'stuck' && stuck?.canResume !== false);
  if (!canResume || isPaused) return null;
  return (
    <Action
      // The key closes an open dialog whose meaning has changed.
      key={[status, run, ...(stuck?.steps.map(({ stepNumber }) => stepNumber) ?? [])].join(' ')}
      label="Resume"
      kind="primary"
      confirm={{ title: `Resume ${id}?` }}
      run={() => post('workflows/resume', { name, id, status, createdMs, run })}
      done="Resume requested"
    >
      <PauseDelay workflow={workflow} />
      <p>
        {status === 'blocked'
          ? 'A worker tries the workflow with the deployed code. If that code is fixed, the workflow continues with its next step or compensation.'
          : 'The failed step or compensation runs again with the same idempotency key, and the workflow continues.'}
      </p>
      {stuck && stuck.count > 0 && <p>{listStuckSteps(stuck)}</p>}
    </Action>
  );
}

function listStuckSteps({ steps, count }: StuckFacts): string {
  const others = count > steps.length ? ` and ${formatCount(count - steps.length)} more` : '';
  return `It waits at ${steps.map(nameStuckStep).join(', ')}${others}.`;
}
