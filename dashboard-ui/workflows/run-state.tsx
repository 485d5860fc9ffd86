// The badges and notices that say what a workflow waits for, including its pauses and pending requests.
import type { VNode } from 'preact';
import type { RelatedView, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { formatCount } from '../frame/format.js';
import { Badge, Notice } from '../frame/layout.js';
import { href } from '../frame/router.js';
import { StateBadge, TONES } from './labels.js';

interface Props {
  readonly workflow: WorkflowView;
}

const HEADLINES: Partial<Record<WorkflowView['status'], string>> = {
  failed: 'The workflow failed',
  stuck: 'The workflow waits for an operator',
  blocked: 'The workflow is blocked until you deploy a fix',
};

export function RunBadges({
  workflow,
}: {
  readonly workflow: Pick<WorkflowView, 'status' | 'endedMs' | 'isPaused' | 'isTypePaused'>;
}): VNode {
  const { status, endedMs, isPaused, isTypePaused } = workflow;
  return (
    <>
      <StateBadge state={status} />
      {isPaused && <Badge tone="warn">paused</Badge>}
      {isTypePaused && endedMs === undefined && <Badge tone="warn">type paused</Badge>}
    </>
  );
}

export function RunNotices({ workflow, queue }: Props & Pick<RelatedView, 'queue'>): VNode {
  const { status, detail, endedMs, hasFailingStep } = workflow;
  return (
    <>
      {endedMs === undefined && <PauseNotices workflow={workflow} />}
      <PendingRequests workflow={workflow} />
      {HEADLINES[status] && (
        <Notice tone={TONES[status]} title={HEADLINES[status]}>
          {detail}
        </Notice>
      )}
      {hasFailingStep && (
        <Notice tone="warn" title="A step is failing">
          {detail}
        </Notice>
      )}
      {status === 'running' && queue && (
        <Notice tone="info" title="The workflow is queued">
          {`It waits for ${queue.limit}, with about ${formatCount(queue.ahead)} ahead.`}
        </Notice>
      )}
    </>
  );
}

function PauseNotices({ workflow: { name, status, isPaused, isTypePaused } }: Props): VNode {
  return (
    <>
      {isPaused && (
        <Notice tone="warn" title="The workflow is paused">
          No step or compensation starts until you unpause it.
          {status !== 'running' && ' It cannot be resumed or retried during the pause.'}
        </Notice>
      )}
      {isTypePaused && (
        <Notice tone="warn" title={`All ${name} workflows are paused`}>
          No step or compensation starts while the type is paused.{' '}
          <a href={href(['workflows'], { name })}>Unpause it in the list</a>.
        </Notice>
      )}
    </>
  );
}

function PendingRequests({ workflow }: Props): VNode {
  const { status, cancellation, hasPendingResume } = workflow;
  const pauseEnd = describeEndOfPause(workflow);
  const cancellationWait = pauseEnd ?? describeEndOfWait(workflow);
  return (
    <>
      {cancellation === 'unread' && (
        <Notice tone="info" title="A cancellation is pending">
          It waits until {cancellationWait ?? 'the workflow reads it. Compensation that has begun finishes first'}.
        </Notice>
      )}
      {cancellation === 'read' && (
        <Notice tone="info" title="The workflow was cancelled or has timed out">
          {cancellationWait ? `It cannot end until ${cancellationWait}.` : 'It ends when its code has finished.'}
        </Notice>
      )}
      {hasPendingResume && (
        <Notice tone="info" title="A resume is pending">
          It waits until {pauseEnd ?? (status === 'blocked' ? 'a worker has the fix' : 'a worker reads it')}.
        </Notice>
      )}
    </>
  );
}

/** For the dialog of a request that a pause delays. */
export function PauseDelay({ workflow }: Props): VNode | null {
  const pauseEnd = describeEndOfPause(workflow);
  return pauseEnd === undefined ? null : <Notice tone="warn">{`This request waits until ${pauseEnd}.`}</Notice>;
}

function describeEndOfPause({ isPaused, isTypePaused }: WorkflowView): string | undefined {
  if (isPaused) return isTypePaused ? 'the workflow and its type are unpaused' : 'the workflow is unpaused';
  return isTypePaused ? 'the type is unpaused' : undefined;
}

function describeEndOfWait({ status }: WorkflowView): string | undefined {
  if (status === 'stuck') return 'you answer the question below';
  return status === 'blocked' ? 'you deploy a fix' : undefined;
}
