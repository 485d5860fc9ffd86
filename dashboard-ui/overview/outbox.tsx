// The backlog of the outbox, on the overview.
import type { JSX } from 'preact';
import type { PENDING_ROW_COUNT_LIMIT } from '../../src/core/formats/outbox-record.js';
import type { OutboxFigures } from '../../src/tools/operations/monitor/types.js';
import { formatCount, formatDuration } from '../frame/format.js';
import { Card } from '../frame/layout.js';
import { Table, type Column } from '../frame/table.js';

const COUNT_LIMIT: typeof PENDING_ROW_COUNT_LIMIT = 100_000;

const COLUMNS: readonly Column<OutboxFigures>[] = [
  {
    header: 'Waiting',
    cell: ({ backlog }) => formatCount(backlog?.waiting) + (backlog?.waiting === COUNT_LIMIT ? '+' : ''),
  },
  { header: 'Oldest', cell: ({ backlog }) => formatDuration(backlog?.oldestAgeMs) },
  { header: 'Rejected', cell: ({ backlog }) => formatCount(backlog?.refused) },
];

export function Outbox({ outbox }: { readonly outbox: OutboxFigures }): JSX.Element {
  const unread = outbox.readError ?? outbox.skipped;
  const note = unread === undefined ? 'From the database' : `From the relay. The table was not read: ${unread}`;
  return (
    <Card title="Outbox" note={note} flush>
      <Table label="Outbox" rows={[outbox]} rowKey={() => 'outbox'} columns={COLUMNS} empty={null} />
    </Card>
  );
}
