// The size and state of each table, on the overview.
import type { JSX } from 'preact';
import type { TableFigures, WorkerScope } from '../../src/tools/operations/monitor/types.js';
import { formatBytes, formatCount, formatDuration, plural, shortTopic } from '../frame/format.js';
import { Badge, Card } from '../frame/layout.js';
import { Table, type Column } from '../frame/table.js';
import { SCOPES } from './figures.js';

const COLUMNS: readonly Column<TableFigures>[] = [
  { header: 'Topic', cell: ({ topic }) => <span title={topic}>{shortTopic(topic)}</span> },
  { header: 'State', cell: (table) => <State {...table} /> },
  { header: 'Keys', cell: ({ keys }) => formatCount(keys), numeric: true },
  { header: 'Invalid values', cell: ({ invalidKeys }) => formatCount(invalidKeys), numeric: true },
  { header: 'Size', cell: ({ bytes, maxBytes }) => `${formatBytes(bytes)} of ${formatBytes(maxBytes)}`, numeric: true },
  { header: 'Lag', cell: ({ lagMs }) => formatDuration(lagMs), numeric: true },
];

interface TablesProps {
  readonly tables: readonly TableFigures[];
  readonly scope: WorkerScope;
}

export function Tables({ tables, scope }: TablesProps): JSX.Element {
  return (
    <Card title="Tables" note={scope === 'workers' ? 'The highest figures of all workers' : SCOPES.worker} flush>
      <Table label="Tables" rows={tables} rowKey={({ topic }) => topic} columns={COLUMNS} />
    </Card>
  );
}

function State({ workers, staleWorkers }: TableFigures): JSX.Element {
  if (staleWorkers === 0) return <Badge tone="good">Current</Badge>;
  return <Badge tone="bad">Out of date{staleWorkers < workers && ` on ${plural(staleWorkers, 'worker')}`}</Badge>;
}
