// Pauses a workflow or its type. The end of a pause can move money, so it asks first.
import type { VNode } from 'preact';
import type { WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Badge } from '../frame/layout.js';
import { usePoll } from '../frame/use-poll.js';
import { PauseDelay } from './run-state.js';

export function PauseAction({ workflow }: { readonly workflow: WorkflowView }): VNode {
  const { name, id, status, createdMs, isPaused } = workflow;
  if (!isPaused) {
    const pause = (): Promise<unknown> => post('workflows/pause', { name, id, createdMs });
    return <Action key="pause" label="Pause" run={pause} done="Pause requested" />;
  }
  return (
    <Action
      key={`unpause ${status}`}
      label="Unpause"
      confirm={{ title: `Unpause ${id}?` }}
      run={() => post('workflows/unpause', { name, id, status, createdMs })}
      done="Unpause requested"
    >
      <PauseDelay workflow={{ ...workflow, isPaused: false }} />
      <p>{describeUnpause(workflow)}</p>
    </Action>
  );
}

function describeUnpause({ status, hasPendingResume, cancellation }: WorkflowView): string {
  if (status === 'stuck' && hasPendingResume) {
    return 'A resume is pending, so the failed step or compensation runs again, and the workflow continues.';
  }
  if (cancellation === 'unread') return 'A cancellation is pending, so the workflow may compensate its steps.';
  if (status === 'stuck') return 'The workflow stays stuck until you answer its question.';
  return 'The workflow continues with its next step or compensation.';
}

export function TypePauseAction({ name }: { readonly name: string }): VNode {
  const isPaused = usePoll<{ readonly isPaused: boolean }>('workflows/type', { name }).data?.isPaused;
  return isPaused ? (
    <>
      <Badge tone="warn">Paused</Badge>
      <Action
        label="Unpause this type"
        confirm={{ title: `Unpause all ${name} workflows?` }}
        run={() => post('workflows/resume-type', { name })}
      >
        <p>
          The workflows continue with their steps and compensations. The starts, signals, resumes and cancellations that
          have waited take effect. A workflow with a pause of its own stays paused.
        </p>
      </Action>
    </>
  ) : (
    <Action
      label="Pause this type"
      confirm={{ title: `Pause all ${name} workflows?` }}
      run={() => post('workflows/pause-type', { name })}
    >
      <p>Running steps finish. Signals and new workflows wait.</p>
    </Action>
  );
}
