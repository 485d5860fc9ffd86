// The badges, links and names that the workflow pages share.
import type { VNode } from 'preact';
import type { SpanRow, WorkflowRow, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { Badge, Notice, type Tone } from '../frame/layout.js';
import { href } from '../frame/router.js';

type State = WorkflowRow['status'] | SpanRow['state'] | SpanRow['attempts'][number]['state'];

export const STATUS_TONES: Readonly<Record<WorkflowRow['status'], Tone>> = {
  running: 'info',
  blocked: 'warn',
  stuck: 'warn',
  completed: 'good',
  failed: 'bad',
  cancelled: 'neutral',
  terminated: 'neutral',
};

export const TONES: Readonly<Record<State, Tone>> = {
  ...STATUS_TONES,
  waiting: 'info',
  retrying: 'warn',
  kept: 'neutral',
  'done by hand': 'neutral',
  'timed out': 'warn',
  abandoned: 'neutral',
  interrupted: 'warn',
};

/** Starts the name of a search parameter for an attribute. */
export const ATTRIBUTE = 'attribute.';

export function kindText({ kind }: SpanRow): string {
  return kind === 'compensate' ? 'compensation' : kind;
}

export function StateBadge({ state }: { readonly state: State }): VNode {
  return <Badge tone={TONES[state]}>{state}</Badge>;
}

export function WorkflowLink({ name, id }: { readonly name: string; readonly id: string }): VNode {
  return (
    <a class="workflow-link" href={href(['workflows', name, id])} title={id}>
      {id}
    </a>
  );
}

/** For the dialogs that retry a workflow. */
export function ParentWarning({ parent }: Pick<WorkflowView, 'parent'>): VNode | null {
  if (parent === undefined) return null;
  return (
    <Notice tone="warn" title="This is a child workflow">
      Its parent will not use or compensate the new result. To run both again, retry the parent,{' '}
      <WorkflowLink name={parent.name} id={parent.id} />.
    </Notice>
  );
}
