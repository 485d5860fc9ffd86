// The tables of the handler view.
import type { JSX } from 'preact';
import type { WithWorkerId, HandlerDetail, WorkerScope } from '../../src/tools/operations/monitor/types.js';
import type { BlockedKeyRow, TruncatedList, MessageReference } from '../../src/handlers/status/report-types.js';
import { Action } from '../frame/actions.js';
import { formatCount, formatDuration, plural } from '../frame/format.js';
import { Badge, Card, Empty, Time } from '../frame/layout.js';
import { useSession } from '../frame/session.js';
import { Table } from '../frame/table.js';
import { SCOPES } from './figures.js';
import { sendCommand } from './handler-controls.js';
import { retriesHref } from '../frame/handler-name.js';

const MESSAGE = {
  header: 'Message',
  cell: ({ topic, messageId, worker }: WithWorkerId<MessageReference>) => (
    <div class="mono nowrap" title={topic}>
      {messageId}
      {worker !== undefined && <div class="muted">{worker}</div>}
    </div>
  ),
};
const ERROR = {
  header: 'Error',
  cell: ({ reason }: { readonly reason: string }) =>
    reason === '' ? <span class="muted">Removed after an hour</span> : <div class="failure-reason">{reason}</div>,
};
const KEY = {
  header: 'Key',
  cell: ({ key }: { readonly key: string | undefined }) => <div class="mono message-key">{key ?? '–'}</div>,
};

function idOf({ topic, messageId, worker = '' }: WithWorkerId<MessageReference>): string {
  return `${topic} ${messageId} ${worker}`;
}

function noteOf({ total, rows }: TruncatedList<unknown>, scope: WorkerScope): string {
  return total > rows.length ? `${SCOPES[scope]}, first ${rows.length} of ${formatCount(total)}` : SCOPES[scope];
}

export function BlockedKeys(detail: HandlerDetail): JSX.Element | null {
  const { blockedKeys, policy, hasWorker } = detail;
  const { readOnly } = useSession();
  if (blockedKeys.total === 0 && !(hasWorker && policy.onDeadLetter === 'block-key')) return null;
  const actions = { header: 'Actions', cell: (row: BlockedKeyRow) => <KeyActions row={row} detail={detail} /> };
  return (
    <Card title="Blocked keys" note={noteOf(blockedKeys, detail.workerScope)} flush>
      <Table<BlockedKeyRow>
        label="Blocked keys"
        rows={blockedKeys.rows}
        rowKey={idOf}
        columns={[
          KEY,
          ERROR,
          MESSAGE,
          { header: 'Queued in worker', cell: ({ waiting }) => formatCount(waiting), numeric: true },
          ...(readOnly ? [] : [actions]),
        ]}
        empty={<Empty title="No blocked keys">A message that fails permanently blocks its key.</Empty>}
      />
    </Card>
  );
}

function KeyActions({ row, detail }: { readonly row: BlockedKeyRow; readonly detail: HandlerDetail }): JSX.Element {
  const body = { handler: detail.name, topic: row.topic, messageId: row.messageId };
  const { deadLetter } = detail.policy;
  return (
    <div class="key-actions">
      <Action
        label="Release"
        run={(_, post) => sendCommand(post, 'release', body, 'Released the key.')}
        confirm={{ title: 'Release this key?' }}
      >
        {KEY.cell(row)}
        <p>
          {row.stillRunning
            ? 'The key continues although a timed-out run is still in progress. That run may finish after later messages.'
            : 'The failed message runs again with its attempts reset. If it fails permanently, the key is blocked again.'}
        </p>
      </Action>
      {!row.stillRunning && deadLetter !== 'block' && (
        <Action
          label="Skip"
          kind="danger"
          run={(_, post) => sendCommand(post, 'skip', body, 'Skipped the message.')}
          confirm={{ title: 'Skip the failed message?' }}
        >
          {KEY.cell(row)}
          <p>
            {deadLetter === 'publish'
              ? 'The message moves to the dead letter topic.'
              : 'The message is discarded and cannot be recovered.'}{' '}
            Later messages of the key run without it.
          </p>
        </Action>
      )}
    </div>
  );
}

export function RecentFailures({ recentFailures, workerScope }: HandlerDetail): JSX.Element {
  return (
    <Card title="Recent failures" note={SCOPES[workerScope]} flush>
      <Table
        label="Recent failures"
        rows={recentFailures}
        rowKey={(row) => `${idOf(row)} ${row.atMs} ${row.attempt}`}
        columns={[
          { header: 'Time', cell: ({ atMs }) => <Time ms={atMs} /> },
          {
            header: 'Outcome',
            cell: ({ outcome }) => <Badge tone={outcome === 'failed' ? 'bad' : 'warn'}>{outcome}</Badge>,
          },
          ERROR,
          KEY,
          MESSAGE,
          { header: 'Attempt', cell: ({ attempt }) => attempt, numeric: true },
        ]}
        empty={
          <Empty title="No failures">
            No run has failed since {workerScope === 'worker' ? 'this worker' : 'the workers'} started.
          </Empty>
        }
      />
    </Card>
  );
}

export function WaitingRetries(detail: HandlerDetail): JSX.Element {
  const { waitingRetries, subscription, hasWorker, workerScope, retryTopics } = detail;
  const onTopic = subscription?.retryBacklog;
  const total = waitingRetries.total + (onTopic ?? 0);
  const link = total > 0 && <a href={retriesHref(detail.name)}>{plural(total, 'waiting retry', 'waiting retries')}</a>;
  if (waitingRetries.total === 0 && (retryTopics.length > 0 || (onTopic ?? 0) > 0)) {
    return (
      <Card title="Waiting retries" actions={link} note={SCOPES.subscription}>
        <Empty
          title={onTopic === undefined ? 'Count not available' : `${plural(onTopic, 'message')} on the retry topic`}
        >
          The broker delivers each retry when its delay ends.
        </Empty>
      </Card>
    );
  }
  const due = (ms: number): string => (ms === 0 ? 'now' : `in ${formatDuration(Math.ceil(ms / 1_000) * 1_000)}`);
  const shared =
    onTopic === undefined ? '' : `. The retry topic holds ${formatCount(onTopic)} for the whole subscription.`;
  return (
    <Card
      title="Waiting retries"
      actions={link}
      note={hasWorker ? noteOf(waitingRetries, workerScope) + shared : undefined}
      flush
    >
      <Table
        label="Waiting retries"
        rows={waitingRetries.rows}
        rowKey={idOf}
        columns={[
          MESSAGE,
          { header: 'Failed attempts', cell: ({ failures }) => failures, numeric: true },
          { header: 'Due', cell: ({ dueInMs }) => due(dueInMs), numeric: true },
        ]}
        empty={
          hasWorker ? (
            <Empty title="No waiting retries">A failed message waits here until its next attempt.</Empty>
          ) : (
            <Empty title="Not available here">Retries wait in the workers, and count as unacknowledged.</Empty>
          )
        }
      />
    </Card>
  );
}

export function Consumers({ subscription }: HandlerDetail): JSX.Element | null {
  const consumers = subscription?.consumers;
  if (consumers === undefined) return null;
  return (
    <Card title="Consumers" note={SCOPES.subscription} flush>
      <Table
        label="Consumers"
        rows={consumers}
        rowKey={(row) => String(consumers.indexOf(row))}
        columns={[
          {
            header: 'Name',
            cell: ({ name, isBlocked }) => (
              <>
                {name} {isBlocked && <Badge tone="bad">Blocked</Badge>}
              </>
            ),
          },
          { header: 'Partitions', cell: ({ partitions }) => formatCount(partitions), numeric: true },
          { header: 'Unacknowledged', cell: ({ unacked }) => formatCount(unacked), numeric: true },
        ]}
        empty={<Empty title="No consumers">Start a worker that runs this handler.</Empty>}
      />
    </Card>
  );
}
