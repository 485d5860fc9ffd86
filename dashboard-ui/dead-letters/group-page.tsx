// The letters of one kind of failure.
import type { VNode } from 'preact';
import type { LettersResponse } from '../../src/tools/dashboard/routes/dead-letters.js';
import { formatCount } from '../frame/format.js';
import { Badge, Card, Facts, Loaded, PageHeader, Time } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { Activity } from './activity.js';
import { ChangeButtons } from './change-dialogs.js';
import { LetterTable } from './letter-table.js';
import { NO_REASON, Search, Status, usePage } from './listing.js';
import { HandlerLink } from '../frame/handler-name.js';

export function GroupPage({ params, query }: PageProps): VNode {
  const id = params['group'] ?? '';
  const place = { path: ['dead-letters', 'groups', id], query };
  const search = query.get('search') || undefined;
  const poll = usePage<LettersResponse>('dead-letters/letters', { group: id, search }, place);
  const group = poll.data?.group;
  return (
    <>
      <PageHeader
        title="Dead letter group"
        subtitle={group && (group.reason || NO_REASON)}
        back={{ href: href(['dead-letters']), label: 'Dead letters' }}
        badge={group && <Badge tone="bad">{group.cause}</Badge>}
      >
        {group && <ChangeButtons target={{ group: id }} noun="group" />}
      </PageHeader>
      <Activity about={(change) => change.group === id} />
      {group && (
        <Card>
          <div class="columns">
            <Facts
              items={[
                ['Letters', formatCount(group.count)],
                ['Handler', group.handler && <HandlerLink name={group.handler} />],
                ['Topic', group.topic],
              ]}
            />
            <Facts
              items={[
                ['Fingerprint', <span class="mono">{group.fingerprint}</span>],
                ['First failed', <Time ms={group.firstFailedAtMs} />],
                ['Last failed', <Time ms={group.lastFailedAtMs} />],
              ]}
            />
          </div>
        </Card>
      )}
      <Search place={place} />
      {poll.data && <Status status={poll.data.status} />}
      <Loaded poll={poll}>{(page) => <LetterTable place={place} page={page} filter={{ group: id, search }} />}</Loaded>
    </>
  );
}
