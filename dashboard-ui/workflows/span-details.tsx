// The attempts, result and error of one timeline row.
import type { VNode } from 'preact';
import type { SpanView, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { formatDuration, formatTime } from '../frame/format.js';
import { Card, Facts, Loaded, Time } from '../frame/layout.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { ForkAction } from './fork-action.js';
import { StateBadge, WorkflowLink, kindText } from './labels.js';
import { RetryAction } from './retry-dialog.js';
import type { Row } from './timeline-chart.js';

interface Props {
  readonly workflow: WorkflowView;
  readonly run: number;
  readonly row: Row;
  readonly onClose: () => void;
}

const DUE_LABELS: Partial<Record<Row['kind'], string>> = {
  sleep: 'Wakes',
  signal: 'Times out',
  condition: 'Times out',
  callback: 'Times out',
};

const STARTING_POINTS: readonly Row['kind'][] = ['step', 'sleep', 'signal', 'condition', 'callback', 'child'];

export function SpanDetails({ workflow, run, row, onClose }: Props): VNode {
  const { index, kind, state, startMs, endMs, dueMs, childId } = row;
  // `endMs` is in the query so that the final result loads.
  const query = { name: workflow.name, id: workflow.id, run, index, endMs };
  const poll = usePoll<SpanView>('workflows/span', query, endMs === undefined ? 3_000 : Infinity);
  const heartbeatMs = poll.data?.heartbeatMs;
  // A completed workflow cannot be retried, so it runs again as a fork.
  const RunAgain = workflow.canRetry ? RetryAction : ForkAction;
  const hide = (
    <button type="button" class="link" onClick={onClose}>
      Hide
    </button>
  );
  return (
    <Card title={row.name} note={kindText(row)} actions={hide}>
      <Facts
        items={[
          ['State', <StateBadge state={state} />],
          ['Child', childId && <WorkflowLink name={row.name} id={childId} />],
          ['Started', formatTime(startMs)],
          ['Duration', state !== 'abandoned' && endMs && formatDuration(endMs - startMs)],
          [DUE_LABELS[kind] ?? 'Next attempt', endMs === undefined && dueMs && <Time ms={dueMs} />],
          ['Heartbeat', heartbeatMs && <Time ms={heartbeatMs} />],
        ]}
      />
      {STARTING_POINTS.includes(kind) && row.at !== undefined && workflow.endedMs !== undefined && (
        <RunAgain workflow={workflow} row={row} />
      )}
      <Loaded poll={poll}>
        {(span) => <Outcome span={span} resultLabel={kind === 'signal' ? 'Payload' : 'Result'} />}
      </Loaded>
    </Card>
  );
}

function Outcome({ span, resultLabel }: { readonly span: SpanView; readonly resultLabel: string }): VNode {
  const values = { Input: span.input, Progress: span.progress, [resultLabel]: span.result, Error: span.error };
  return (
    <>
      {span.attempts.length > 1 && (
        <ol class="span-attempts" aria-label="Attempts" tabIndex={0}>
          {span.attempts.toReversed().map(({ number, state, startMs, endMs, error }) => (
            <li key={number}>
              <div class="row">
                <strong>Attempt {number}</strong> <StateBadge state={state} />
                {endMs !== undefined && state !== 'interrupted' && (
                  <span class="muted">{formatDuration(endMs - startMs)}</span>
                )}
              </div>
              {error}
            </li>
          ))}
        </ol>
      )}
      {Object.entries(values).map(([label, value]) => value && <Value key={label} label={label} value={value} />)}
    </>
  );
}
