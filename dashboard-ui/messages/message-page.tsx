// One message: its payload, and what each handler has done with it.
import type { VNode } from 'preact';
import type { MessageChoices, MessageResponse, ShownMessage } from '../../src/tools/dashboard/routes/messages.js';
import { shortTopic } from '../frame/format.js';
import { HandlerLink } from '../frame/handler-name.js';
import { Card, Empty, Facts, Loaded, PageHeader, Time } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { Table } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { Notes } from './repairs.js';
import { ScanAge, useScan } from './scan.js';

export function MessagePage({ params: { id = '' }, query }: PageProps): VNode {
  const poll = useScan<MessageResponse>('messages/show', { ...Object.fromEntries(query), term: id });
  return (
    <>
      <PageHeader title={`Message ${id}`} back={{ href: href(['messages']), label: 'Messages' }}>
        <ScanAge poll={poll} />
      </PageHeader>
      <Loaded poll={poll}>
        {({ messages, notes }) => (
          <>
            {messages.length === 0 && (
              <Empty title="The message was not found">
                {query.has('sinceMs') && (
                  <a href={href(['messages', id], { untilMs: query.get('untilMs') })}>Search the 24 hours before</a>
                )}
              </Empty>
            )}
            {messages.map((story) => (
              <Story key={`${story.topic} ${story.id}`} story={story} />
            ))}
            <Notes notes={notes} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Story({ story }: { readonly story: ShownMessage }): VNode {
  const { traceId, workflows } = story;
  const traceUrl = usePoll<MessageChoices>('messages/choices').data?.traceUrl;
  return (
    <Card title={shortTopic(story.topic)}>
      <Facts
        items={[
          ['Key', story.key],
          ['Published', <Time ms={story.publishTimeMs} />],
          [
            'Trace',
            traceId && traceUrl ? (
              <a href={traceUrl.replaceAll('{traceId}', traceId)} rel="noreferrer">
                {traceId}
              </a>
            ) : (
              traceId
            ),
          ],
          ['Workflows', workflows.length > 0 && workflows.map(workflowLink)],
          ...Object.entries(story.properties),
        ]}
      />
      <Table
        label="Handlers"
        rows={story.handlers}
        rowKey={({ handler }) => handler}
        columns={[
          { header: 'Handler', cell: ({ handler }) => <HandlerLink name={handler} /> },
          {
            header: 'State',
            cell: ({ state, deadLetterId }) =>
              deadLetterId ? <a href={href(['dead-letters', 'letters', deadLetterId])}>{state}</a> : state,
          },
          { header: 'Detail', cell: ({ detail }) => detail },
        ]}
      />
      <Value label="Payload" value={story.payload} />
    </Card>
  );
}

export function workflowLink({ name, id, status }: ShownMessage['workflows'][number]): VNode {
  return (
    <div>
      <a href={href(['workflows', name, id])}>{`${name} ${id}: ${status}`}</a>
    </div>
  );
}
