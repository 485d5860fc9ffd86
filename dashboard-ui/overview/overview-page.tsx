// The overview: problems first, then the table and the graph of handlers.
import type { JSX } from 'preact';
import type { Overview } from '../../src/tools/operations/monitor/types.js';
import { plural } from '../frame/format.js';
import { Card, Empty, Loaded, PageHeader } from '../frame/layout.js';
import { href, navigate, type PageProps } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { Attention } from './attention.js';
import { CoverageNote, shortSource } from './figures.js';
import { HandlerTable } from './handler-table.js';
import { Outbox } from './outbox.js';
import { Tables } from './tables.js';
import { Topology } from './topology.js';
import { Waiting } from './waiting.js';

export function OverviewPage({ query }: PageProps): JSX.Element {
  const poll = usePoll<Overview>('overview');
  return (
    <>
      <PageHeader title="Overview" />
      <Loaded poll={poll}>
        {(overview) => (
          <div class="stack">
            <Attention overview={overview} />
            {!overview.hasWorker && <CoverageNote {...overview} />}
            {overview.handlers.length > 0 ? (
              <Handlers overview={overview} query={query} />
            ) : (
              <Card>
                <Empty title="No handlers">Add handlers to the runtime or to pulsework.config.ts.</Empty>
              </Card>
            )}
            {overview.waiting.length > 0 && <Waiting rows={overview.waiting} />}
            {overview.tables && <Tables tables={overview.tables} scope={overview.workerScope} />}
            {overview.outbox && <Outbox outbox={overview.outbox} />}
            {overview.hasWorker && <CoverageNote {...overview} />}
          </div>
        )}
      </Loaded>
    </>
  );
}

function Handlers({ overview, query }: { readonly overview: Overview; readonly query: URLSearchParams }): JSX.Element {
  const filter = query.get('filter') ?? '';
  const own = overview.handlers.filter(({ workflow }) => workflow?.role !== 'events');
  const internal = overview.handlers.length - own.length;
  const showsAll = query.has('internal') || own.length === 0;
  const matches = (...texts: readonly string[]): boolean =>
    texts.some((text) => text.toLowerCase().includes(filter.trim().toLowerCase()));
  const handlers = (showsAll ? overview.handlers : own).filter(({ name, label, subscriptionName, sources, outputs }) =>
    matches(name, label, subscriptionName, ...[...sources, ...outputs].map(shortSource)),
  );
  // Each workflow has an event handler, so it is known even while its store does not answer.
  const workflows = overview.handlers
    .flatMap(({ workflow }) => (workflow?.role === 'events' ? workflow.name : []))
    .map((name) => ({ name, outputs: overview.workflows.find((each) => each.name === name)?.outputs ?? [] }))
    .filter(({ name, outputs }) => matches(name, ...outputs.map(shortSource)));
  const show = (text: string, all: boolean): void =>
    navigate(href([], { filter: text || undefined, internal: all ? '1' : undefined }), { replace: true });
  return (
    <>
      <div class="row handler-filter">
        <input
          type="search"
          aria-label="Filter by handler or topic"
          placeholder="Filter by handler or topic"
          value={filter}
          onInput={(event) => show(event.currentTarget.value, query.has('internal'))}
        />
        {internal > 0 && own.length > 0 && (
          <label class="row">
            <input type="checkbox" checked={showsAll} onChange={(event) => show(filter, event.currentTarget.checked)} />
            Show {plural(internal, 'workflow event handler')}
          </label>
        )}
      </div>
      {handlers.length + workflows.length === 0 ? (
        <Card>
          <Empty title="No handler matches">Change or clear the filter.</Empty>
        </Card>
      ) : (
        <>
          {handlers.length > 0 && <HandlerTable overview={{ ...overview, handlers }} />}
          <Topology overview={{ ...overview, handlers }} workflows={workflows} />
        </>
      )}
    </>
  );
}
