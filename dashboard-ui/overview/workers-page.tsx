// The list of all workers that report their status.
import type { JSX } from 'preact';
import type { WorkerList, WorkerRow } from '../../src/tools/operations/monitor/types.js';
import { formatCount, formatRate, plural } from '../frame/format.js';
import { Badge, Card, Empty, Loaded, Notice, PageHeader, Time } from '../frame/layout.js';
import { Table, type Column } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { failureRate, runRate } from './figures.js';

const COLUMNS: readonly Column<WorkerRow>[] = [
  { header: 'Worker', cell: ({ id }) => <span class="mono nowrap">{id}</span> },
  { header: 'State', cell: (row) => <State {...row} /> },
  { header: 'Version', cell: ({ version }) => version ?? '–' },
  { header: 'Pulsework', cell: ({ pulseworkVersion }) => pulseworkVersion },
  { header: 'Started', cell: ({ startedMs }) => <Time ms={startedMs} /> },
  { header: 'Last report', cell: ({ reportedMs }) => <Time ms={reportedMs} /> },
  { header: 'Handlers', cell: ({ handlers }) => formatCount(handlers), numeric: true },
  { header: 'Runs', cell: (row) => formatRate(runRate(row)), numeric: true },
  { header: 'Failures', cell: (row) => formatRate(failureRate(row)), numeric: true },
];

export function WorkersPage(): JSX.Element {
  const poll = usePoll<WorkerList>('workers');
  return (
    <>
      <PageHeader title="Workers" />
      <Loaded poll={poll}>{(list) => <Workers {...list} />}</Loaded>
    </>
  );
}

function Workers({ workerScope, isLoading, error, workers }: WorkerList): JSX.Element {
  if (workerScope === 'worker') {
    return (
      <Card>
        <Empty title="The workers do not report their status">
          Add <code>status: true</code> to the config to see and control all workers.
        </Empty>
      </Card>
    );
  }
  return (
    <div class="stack">
      {error !== undefined && (
        <Notice tone="bad" title="Cannot read the status of the workers, so this list is outdated">
          {error}
        </Notice>
      )}
      <Card title={isLoading ? 'Reading the reports…' : plural(workers.length, 'worker')} flush>
        <Table
          label="Workers"
          rows={workers}
          rowKey={({ id }) => id}
          columns={COLUMNS}
          empty={isLoading ? null : <Empty title="No workers">No worker has reported in the last 5 minutes.</Empty>}
        />
      </Card>
    </div>
  );
}

function State({ state, problem }: WorkerRow): JSX.Element {
  if (state === 'missing') return <Badge tone="bad">Missing</Badge>;
  if (problem === undefined) {
    return state === 'running' ? <Badge tone="good">Running</Badge> : <Badge tone="warn">Draining</Badge>;
  }
  return (
    <>
      <Badge tone="bad">Degraded</Badge>
      <div class="failure-reason muted">{problem}</div>
    </>
  );
}
