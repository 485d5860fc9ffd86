// Pauses a workflow or its type. The end of a pause can move money, so it asks first.
import type { VNode } from 'preact';
import type { TypePause } from '../../src/tools/dashboard/routes/workflow-changes.js';
import type { WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { Badge } from '../frame/layout.js';
import { usePoll } from '../frame/use-poll.js';
import { PauseDelay } from './run-state.js';

export function PauseAction({ workflow }: { readonly workflow: WorkflowView }): VNode {
  const { name, id, state, isPaused } = workflow;
  if (!isPaused) {
    const pause = (_: FormData, post: Post): Promise<unknown> => post('workflows/pause', { name, id, state });
    return <Action label="Pause" run={pause} done="Pause requested" />;
  }
  return (
    <Action
      label="Unpause"
      confirm={{ title: `Unpause ${id}?` }}
      run={(_, post) => post('workflows/unpause', { name, id, state })}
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
  const { isPaused, state = '' } = usePoll<TypePause>('workflows/type', { name }).data ?? {};
  return isPaused ? (
    <>
      <Badge tone="warn">Paused</Badge>
      <Action
        key={state}
        label="Unpause this type"
        confirm={{ title: `Unpause all ${name} workflows?` }}
        run={(_, post) => post('workflows/resume-type', { name, state })}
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
      run={(_, post) => post('workflows/pause-type', { name, state })}
    >
      <p>Running steps finish. Signals and new workflows wait.</p>
    </Action>
  );
}
