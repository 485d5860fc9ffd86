// Resumes a stuck or blocked workflow. The dialog names the work that runs again.
import type { VNode } from 'preact';
import type { StuckFacts, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { nameStuckStep } from '../../src/tools/operations/workflows/mark-texts.js';
import { Action } from '../frame/actions.js';
import { formatCount } from '../frame/format.js';
import { PauseDelay } from './run-state.js';

interface Props {
  readonly workflow: WorkflowView;
  /** For the button of an answer. */
  readonly label?: string | undefined;
}

export function ResumeAction({ workflow, label }: Props): VNode | null {
  const { name, id, state, status, stuck, isPaused } = workflow;
  const canResume = status === 'blocked' || (status === 'stuck' && stuck?.canResume !== false);
  if (!canResume || isPaused) return null;
  return (
    <Action
      label={label ?? 'Resume'}
      kind={label === undefined ? 'primary' : undefined}
      confirm={{ title: `Resume ${id}?`, label: 'Resume' }}
      run={(_, post) => post('workflows/resume', { name, id, state })}
      done="Resume requested"
    >
      <PauseDelay workflow={workflow} />
      <p>{describeResume(workflow)}</p>
      {stuck && stuck.count > 0 && <p>{listStuckSteps(stuck)}</p>}
    </Action>
  );
}

function describeResume({ status, cancellation, stuck }: WorkflowView): string {
  if (status === 'blocked') {
    return 'A worker tries the workflow with the deployed code. If that code is fixed, the workflow continues with its next step or compensation.';
  }
  if (cancellation !== undefined && stuck?.steps.some(({ kind }) => kind === 'held-step')) {
    return 'The failed step runs again with the same idempotency key. The workflow was cancelled, so it then undoes that step and the earlier ones, and ends.';
  }
  return 'The failed step or compensation runs again with the same idempotency key, and the workflow continues.';
}

function listStuckSteps({ steps, count }: StuckFacts): string {
  const others = count > steps.length ? ` and ${formatCount(count - steps.length)} more` : '';
  return `It waits at ${steps.map(nameStuckStep).join(', ')}${others}.`;
}
