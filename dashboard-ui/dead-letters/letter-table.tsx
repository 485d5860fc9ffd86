// A page of letters, with the buttons that redrive or purge the selected letters or all matches.
import type { VNode } from 'preact';
import type { LetterFilter, LetterRow, Page } from '../../src/tools/operations/dead-letters/browsing/types.js';
import { formatCount } from '../frame/format.js';
import { Card, Time } from '../frame/layout.js';
import { href } from '../frame/router.js';
import { WhenApplied } from '../frame/search-form.js';
import { selectionColumn, useSelection } from '../frame/selection.js';
import { useSession } from '../frame/session.js';
import { Table } from '../frame/table.js';
import { ChangeButtons } from './change-dialogs.js';
import { NO_REASON, Nothing, Pager, type Place } from './listing.js';
import { HandlerName } from '../frame/handler-name.js';

interface Props {
  readonly place: Place;
  readonly page: Page<LetterRow>;
  readonly filter: LetterFilter;
}

export function LetterTable({ place, page, filter }: Props): VNode {
  const { readOnly } = useSession();
  const selection = useSelection(JSON.stringify(filter));
  const ids = [...selection.keys];
  const actions =
    ids.length > 0 ? (
      <ChangeButtons
        target={{ ids, group: filter.group }}
        noun={`${formatCount(ids.length)} selected`}
        onConfirmed={selection.clear}
      />
    ) : (
      filter.search !== undefined &&
      page.total > 0 && (
        <WhenApplied>
          <ChangeButtons target={filter} noun="all matches" />
        </WhenApplied>
      )
    );
  return (
    <Card title="Letters" note={`${formatCount(page.total)} in topic order`} actions={actions} flush>
      <Table
        label="Letter list"
        rows={page.items}
        rowKey={({ id }) => id}
        columns={[
          ...(readOnly ? [] : [selectionColumn(selection, page.items, ({ id }) => id)]),
          {
            header: 'Id',
            cell: ({ id }) => (
              <a class="mono nowrap" href={href(['dead-letters', 'letters', id])}>
                {id}
              </a>
            ),
          },
          { header: 'Key', cell: ({ key }) => <span class="mono">{key ?? '–'}</span> },
          { header: 'Reason', cell: ({ reason }) => <div class="letters-reason">{reason || NO_REASON}</div> },
          { header: 'Handler', cell: ({ handler }) => <HandlerName name={handler ?? '–'} /> },
          { header: 'Failed', cell: ({ failedAtMs }) => <Time ms={failedAtMs} /> },
        ]}
        empty={
          <Nothing status={page.status} title="No matching letters">
            They may have been redriven or purged.
          </Nothing>
        }
      />
      <Pager place={place} total={page.total} />
    </Card>
  );
}
