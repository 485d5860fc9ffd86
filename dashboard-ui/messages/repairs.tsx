// The retries that wait for a handler.
import type { VNode } from 'preact';
import type { RetriesResult } from '../../src/tools/operations/messages/types.js';
import { Action, toast } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { formatTime, plural } from '../frame/format.js';
import { Card, Loaded, Notice, PageHeader } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { Table } from '../frame/table.js';
import { useHandlerLabel } from '../frame/handler-name.js';
import { ScanAge, useScan } from './scan.js';

export function Notes({ notes }: { readonly notes: readonly string[] }): VNode | null {
  return notes.length === 0 ? null : (
    <Notice tone="warn">
      {notes.map((note) => (
        <div key={note}>{note}</div>
      ))}
    </Notice>
  );
}

export function RetriesPage({ params: { handler = '' } }: PageProps): VNode {
  const poll = useScan<RetriesResult>('retries', { handler });
  const run = async (post: Post, id?: string): Promise<void> => {
    const { total, notes, isComplete } = await post<RetriesResult>('retries/run', { handler, id });
    toast([`${plural(total, 'retry is', 'retries are')} due now.`, ...notes].join(' '), isComplete ? 'good' : 'bad');
  };
  return (
    <>
      <PageHeader
        title={`Waiting retries of ${useHandlerLabel()(handler)}`}
        back={{ href: href(['messages']), label: 'Messages' }}
      >
        <Action label="Run all now" confirm={{ title: 'Run all waiting retries now?' }} run={(_, post) => run(post)}>
          <p>Each failure counts as an attempt.</p>
        </Action>
      </PageHeader>
      <Loaded poll={poll}>
        {({ total, retries, notes }) => (
          <>
            <Card flush note={`${plural(total, 'retry is', 'retries are')} waiting`} actions={<ScanAge poll={poll} />}>
              <Table
                label="Waiting retries"
                rows={retries}
                rowKey={({ id }) => id}
                empty=""
                columns={[
                  { header: 'Message', cell: ({ id }) => <a href={href(['messages', id])}>{id}</a> },
                  { header: 'Waits in', cell: ({ waitsIn }) => waitsIn },
                  { header: 'Failures', cell: ({ failures }) => failures, numeric: true },
                  { header: 'Due', cell: ({ dueMs }) => (dueMs === 0 ? 'now' : formatTime(dueMs)) },
                  {
                    header: '',
                    cell: ({ id }) => (
                      <Action
                        label="Run now"
                        confirm={{ title: `Run the retry of ${id} now?` }}
                        run={(_, post) => run(post, id)}
                      >
                        <p>A failure counts as an attempt.</p>
                      </Action>
                    ),
                  },
                ]}
              />
            </Card>
            <Notes notes={notes} />
          </>
        )}
      </Loaded>
    </>
  );
}
