// The Messages view: lists, finds, opens and publishes messages.
import type { VNode } from 'preact';
import type { MessageChoices } from '../../src/tools/dashboard/routes/messages.js';
import type { FindResult, MessageStory } from '../../src/tools/operations/messages/types.js';
import { Action } from '../frame/actions.js';
import { formatTime, plural, shortTopic } from '../frame/format.js';
import { Card, Empty, Field, Loaded, PageHeader, Time } from '../frame/layout.js';
import { href, type Page, type PageProps } from '../frame/router.js';
import { Table } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { FindForm } from './find-form.js';
import { MessagePage, workflowLink } from './message-page.js';
import { Notes, RetriesPage } from './repairs.js';
import { ReplayCard } from './replay-card.js';
import { ReplayAction } from './replay-dialogs.js';
import { ScanAge, useScan } from './scan.js';
import { HandlerName, retriesHref, useHandlerLabel } from '../frame/handler-name.js';
import { trimForm } from '../frame/trimmed-form.js';

export const pages: Page[] = [
  { path: '/messages', component: MessagesPage },
  { path: '/messages/retries/:handler', component: RetriesPage },
  { path: '/messages/:id', component: MessagePage },
];

function MessagesPage({ query }: PageProps): VNode {
  const { topics = [], handlers = [] } = usePoll<MessageChoices>('messages/choices').data ?? {};
  const poll = useScan<FindResult>('messages', query);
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
          run={(form, post) => post('messages/publish', Object.fromEntries(trimForm(form)))}
        >
          <Field label="Topic">
            <select name="topic">{options}</select>
          </Field>
          <Field label="Key">
            <input name="key" autocomplete="off" />
          </Field>
          <Field label="Payload" hint="One JSON value. Every subscription of the topic receives it.">
            <textarea name="payload" required rows={5} spellcheck={false} />
          </Field>
        </Action>
        <ReplayAction handlers={handlers} />
      </PageHeader>
      <ReplayCard />
      <FindForm query={query} topics={topics} onFind={poll.refresh} />
      <Loaded poll={poll}>{(result) => <MessageList result={result} age={<ScanAge poll={poll} />} />}</Loaded>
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

function MessageList({ result, age }: { readonly result: FindResult; readonly age: VNode }): VNode {
  const { messages, scanned, sinceMs, notes, workflows } = result;
  const labelOf = useHandlerLabel();
  const extent =
    sinceMs === 0 ? 'The newest messages' : `Scanned ${plural(scanned, 'message')} since ${formatTime(sinceMs)}`;
  const linkTo = ({ id, publishTimeMs }: MessageStory): string =>
    href(['messages', id], { sinceMs: publishTimeMs ?? sinceMs, untilMs: publishTimeMs && publishTimeMs + 1 });
  return (
    <>
      {workflows && <Card title="Workflows with this id">{workflows.map(workflowLink)}</Card>}
      <Card flush note={extent} actions={age}>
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
