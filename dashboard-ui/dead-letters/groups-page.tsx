// All dead letters, grouped by fingerprint.
import type { VNode } from 'preact';
import type { LettersResponse } from '../../src/tools/dashboard/routes/dead-letters.js';
import type { GroupPage, LetterGroup } from '../../src/tools/operations/dead-letters/browsing/types.js';
import { formatCount, plural, shortTopic } from '../frame/format.js';
import { Badge, Card, Loaded, PageHeader, Time } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { SearchChoice, WhenApplied } from '../frame/search-form.js';
import { Table } from '../frame/table.js';
import { Activity } from './activity.js';
import { ChangeButtons } from './change-dialogs.js';
import { LetterTable } from './letter-table.js';
import { NO_REASON, Nothing, Pager, Search, Status, usePage, type Place } from './listing.js';
import { HandlerName, useHandlerLabel } from '../frame/handler-name.js';

export function GroupsPage({ query }: PageProps): VNode {
  const place = { path: ['dead-letters'], query };
  const handler = query.get('handler') || undefined;
  const search = query.get('search') || undefined;
  // During a search, the page number belongs to the letters.
  const placeOfGroups = search === undefined ? place : { ...place, query: new URLSearchParams() };
  const groups = usePage<GroupPage>('dead-letters/groups', { handler }, placeOfGroups);
  const found = usePage<LettersResponse>(search && 'dead-letters/letters', { handler, search }, place);
  const labelOf = useHandlerLabel();
  return (
    <>
      <PageHeader title="Dead letters" subtitle="Messages that failed permanently, from all workers." />
      <Activity />
      <Search place={place}>
        <SearchChoice
          label="Handler"
          name="handler"
          value={handler}
          options={groups.data?.handlers ?? []}
          all="All handlers"
          textOf={labelOf}
        />
      </Search>
      {groups.data && <Status status={groups.data.status} />}
      {search === undefined ? (
        <Loaded poll={groups}>{(page) => <GroupTable place={place} page={page} handler={handler} />}</Loaded>
      ) : (
        <Loaded poll={found}>{(page) => <LetterTable place={place} page={page} filter={{ handler, search }} />}</Loaded>
      )}
    </>
  );
}

function GroupTable({
  place,
  page,
  handler: chosen,
}: {
  place: Place;
  page: GroupPage;
  handler: string | undefined;
}): VNode {
  return (
    <Card
      title="Failures"
      note={page.total > 0 ? `${plural(page.letters, 'letter')} in ${plural(page.total, 'group')}` : undefined}
      actions={
        chosen &&
        page.total > 0 && (
          <WhenApplied>
            <ChangeButtons target={{ handler: chosen }} noun="all" />
          </WhenApplied>
        )
      }
      flush
    >
      <Table
        label="Groups"
        rows={page.items}
        rowKey={({ id }) => id}
        columns={[
          { header: 'Letters', numeric: true, cell: ({ count }) => <strong>{formatCount(count)}</strong> },
          { header: 'Failure', cell: failureCell },
          {
            header: 'Handler',
            cell: ({ handler, topic }) => (
              <>
                <HandlerName name={handler ?? '–'} />
                <div class="muted nowrap letters-detail">{shortTopic(topic)}</div>
              </>
            ),
          },
          { header: 'Cause', cell: ({ cause }) => <Badge tone="bad">{cause}</Badge> },
          { header: 'Last failed', cell: ({ lastFailedAtMs }) => <Time ms={lastFailedAtMs} /> },
        ]}
        empty={
          <Nothing status={page.status} title={page.total > 0 ? 'This page is empty' : 'No dead letters'}>
            A message appears here when its handler rejects it or runs out of attempts.
          </Nothing>
        }
      />
      <Pager place={place} total={page.total} />
    </Card>
  );
}

function failureCell({ id, reason, fingerprint }: LetterGroup): VNode {
  return (
    <div class="letters-reason">
      <a href={href(['dead-letters', 'groups', id])}>{reason || NO_REASON}</a>
      <div class="muted mono letters-detail">{fingerprint}</div>
    </div>
  );
}
