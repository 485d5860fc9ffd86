// The Messages view: lists, finds, opens and publishes messages.
import type { VNode } from 'preact';
import type { MessageChoices } from '../../src/dashboard/routes/messages.js';
import type { FindResult, MessageStory } from '../../src/operations/messages/types.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { formatTime, plural, shortTopic } from '../frame/format.js';
import { Card, Empty, Facts, Field, Loaded, PageHeader, Time } from '../frame/layout.js';
import { href, type Page, type PageProps } from '../frame/router.js';
import { Table } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { FindForm } from './find-form.js';
import { Notes, RetriesPage, SCAN_INTERVAL_MS } from './repairs.js';
import { ReplayAction, ReplayProgress } from './replay.js';
import { HandlerLink, HandlerName, retriesHref, useHandlerLabel } from '../frame/handler-name.js';

export const pages: Page[] = [
  { path: '/messages', component: MessagesPage },
  { path: '/messages/retries/:handler', component: RetriesPage },
  { path: '/messages/:id', component: MessagePage },
];

function MessagesPage({ query }: PageProps): VNode {
  const { topics = [], handlers = [] } = usePoll<MessageChoices>('messages/choices').data ?? {};
  const poll = usePoll<FindResult>('messages', query, SCAN_INTERVAL_MS);
  const options = topics.map((topic) => (
    <option key={topic} value={topic}>
      {shortTopic(topic)}
    </option>
  ));
  return (
    <>
      <PageHeader title="Messages">
        <Action
          label="Publish a message"
          confirm={{ title: 'Publish a message', label: 'Publish' }}
          done="Message published"
          run={(form) => post('messages/publish', Object.fromEntries(form))}
        >
          <Field label="Topic">
            <select name="topic">{options}</select>
          </Field>
          <Field label="Key">
            <input name="key" autocomplete="off" />
          </Field>
          <Field label="Payload" hint="JSON. Every subscription of the topic receives it.">
            <textarea name="payload" required rows={5} spellcheck={false} />
          </Field>
        </Action>
        <ReplayAction handlers={handlers} />
      </PageHeader>
      <ReplayProgress />
      <FindForm query={query} topics={topics} onFind={poll.refresh} />
      <Loaded poll={poll}>{(result) => <MessageList {...result} />}</Loaded>
      <Card title="Waiting retries">
        <div class="row">
          {handlers.map((name) => (
            <a key={name} class="button" href={retriesHref(name)}>
              <HandlerName name={name} />
            </a>
          ))}
        </div>
      </Card>
    </>
  );
}

function MessageList({ messages, scanned, sinceMs, notes, workflows }: FindResult): VNode {
  const labelOf = useHandlerLabel();
  const extent =
    sinceMs === 0 ? 'The newest messages' : `Scanned ${plural(scanned, 'message')} since ${formatTime(sinceMs)}`;
  const linkTo = ({ id, publishTimeMs }: MessageStory): string =>
    href(['messages', id], { sinceMs: publishTimeMs ?? sinceMs, untilMs: publishTimeMs && publishTimeMs + 1 });
  return (
    <>
      {workflows && <Card title="Workflows with this id">{workflows.map(workflowLink)}</Card>}
      <Card flush note={extent}>
        <Table
          label="Messages"
          rows={messages}
          rowKey={({ topic, id }) => `${topic} ${id}`}
          empty={<Empty title="No messages match" />}
          columns={[
            { header: 'Id', cell: (story) => <a href={linkTo(story)}>{story.id}</a> },
            { header: 'Topic', cell: ({ topic }) => shortTopic(topic) },
            { header: 'Key', cell: ({ key }) => key },
            { header: 'Published', cell: ({ publishTimeMs }) => <Time ms={publishTimeMs} /> },
            {
              header: 'Handlers',
              cell: ({ handlers }) => handlers.map(({ handler, state }) => `${labelOf(handler)}: ${state}`).join(' · '),
            },
          ]}
        />
      </Card>
      <Notes notes={notes} />
    </>
  );
}

function MessagePage({ params: { id = '' }, query }: PageProps): VNode {
  const poll = usePoll<FindResult>('messages', { ...Object.fromEntries(query), term: id }, SCAN_INTERVAL_MS);
  return (
    <>
      <PageHeader title={`Message ${id}`} back={{ href: href(['messages']), label: 'Messages' }} />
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
              <Story key={story.id} story={story} />
            ))}
            <Notes notes={notes} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Story({ story }: { readonly story: MessageStory }): VNode {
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
      <div class="value" role="group" aria-label="Payload">
        <pre tabIndex={0}>{story.payload}</pre>
      </div>
    </Card>
  );
}

function workflowLink({ name, id, status }: MessageStory['workflows'][number]): VNode {
  return (
    <div>
      <a href={href(['workflows', name, id])}>{`${name} ${id}: ${status}`}</a>
    </div>
  );
}
