// What waits, for what, and for how long, on the overview.
import type { JSX } from 'preact';
import type { WaitRow } from '../../src/tools/operations/monitor/types.js';
import { formatCount, formatDuration } from '../frame/format.js';
import { Card } from '../frame/layout.js';
import { href } from '../frame/router.js';
import { Table, type Column } from '../frame/table.js';

const REASONS: Readonly<Record<WaitRow['reason'], string>> = {
  handler: 'The handler',
  delay: 'A delay or retry',
  worker: 'A worker',
  limit: 'A limit',
  event: 'A step, sleep or signal',
};

const COLUMNS: readonly Column<WaitRow>[] = [
  {
    header: 'Work',
    cell: ({ kind, name, label }) => (
      <a href={kind === 'handler' ? href(['handlers', name]) : href(['workflows'], { name, status: 'running' })}>
        {label}
      </a>
    ),
  },
  { header: 'Waits for', cell: ({ reason }) => REASONS[reason] },
  {
    header: 'Count',
    numeric: true,
    cell: ({ count, isUpperBound }) => (count && isUpperBound ? '≤ ' : '') + formatCount(count || undefined),
  },
  {
    header: 'Oldest',
    numeric: true,
    cell: ({ isPaused, oldestMs }) => (isPaused ? 'Paused' : formatDuration(oldestMs)),
  },
];

export function Waiting({ rows }: { readonly rows: readonly WaitRow[] }): JSX.Element {
  return (
    <Card
      title="Waiting"
      note="Work waits from the moment when it could have run. A producer batch counts as one."
      flush
    >
      <div class="waiting">
        <Table label="Waiting" rows={rows} rowKey={({ name, reason }) => `${reason} ${name}`} columns={COLUMNS} />
      </div>
    </Card>
  );
}
