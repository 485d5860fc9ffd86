// Lists workflows. The filters and the position are in the URL.
import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import type { WorkflowList, WorkflowRow } from '../../src/dashboard/routes/workflow-views.js';
import { formatDuration, plural } from '../frame/format.js';
import { Card, Empty, Field, Loaded, Notice, PageHeader, Time } from '../frame/layout.js';
import { href, navigate, type PageProps } from '../frame/router.js';
import { selectionColumn, useSelection } from '../frame/selection.js';
import { useSession } from '../frame/session.js';
import { Table, type Column } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { BulkActions } from './bulk-actions.js';
import { ATTRIBUTE, STATUS_TONES, StateBadge, WorkflowLink } from './labels.js';
import { StartAction } from './start-action.js';
import { StatusCounts } from './status-counts.js';
import { TypePauseAction } from './repair-controls.js';
import { TimeRangeFields, readFormWithRange } from '../frame/time-range.js';

type Filters = Readonly<Record<string, string | undefined>>;

const COLUMNS: readonly Column<WorkflowRow>[] = [
  {
    header: 'Id',
    cell: ({ name, id, detail, hasFailingStep }) => (
      <>
        <WorkflowLink name={name} id={id} />
        {detail && (
          <div
            class={`phone-detail ${hasFailingStep ? 'step-error' : 'muted'}`}
            aria-hidden="true"
            data-text={detail}
          />
        )}
      </>
    ),
  },
  { header: 'Status', cell: ({ status }) => <StateBadge state={status} /> },
  { header: 'Workflow', cell: ({ name }) => <span class="nowrap">{name}</span> },
  { header: 'Started', cell: ({ createdMs }) => <Time ms={createdMs} /> },
  { header: 'Duration', numeric: true, cell: (row) => formatDuration(row.endedMs && row.endedMs - row.createdMs) },
  {
    header: 'Detail',
    cell: ({ detail, hasFailingStep }) => (
      <div class={`workflow-detail ${hasFailingStep ? 'step-error' : 'muted'}`} title={detail}>
        {detail}
      </div>
    ),
  },
];

export function SearchPage({ query }: PageProps): VNode {
  const names = usePoll<readonly string[]>('workflows/names', {}, 10_000).data;
  const list = usePoll<WorkflowList>('workflows', query);
  const filters = Object.fromEntries([...query].filter(([key]) => !key.startsWith('after')));
  const { readOnly } = useSession();
  const selection = useSelection(query.toString());
  const listed = list.data?.rows ?? [];
  const selected = selection.keys.size === 0 ? undefined : listed.filter((row) => selection.keys.has(keyOf(row)));
  const empty =
    query.size > 0 ? (
      <Empty title="No workflows match">Ids and attributes must match exactly.</Empty>
    ) : (
      <Empty title="No workflows">
        {names?.length === 0 ? 'This application registers no workflows.' : 'Workflows appear here when they start.'}
      </Empty>
    );
  return (
    <>
      <PageHeader title="Workflows" subtitle="From the workflow store, across all workers">
        {names !== undefined && names.length > 0 && <StartAction names={names} />}
        {filters['name'] && <TypePauseAction name={filters['name']} />}
      </PageHeader>
      <SearchForm filters={filters} names={names ?? []} />
      <StatusCounts name={filters['name']} />
      {list.data?.stoppedAt && (
        <Notice tone="warn">The search has checked only some of the running workflows. Next page continues it.</Notice>
      )}
      <Card
        flush
        note={list.data && `${plural(list.data.rows.length, 'workflow')} on this page, newest first`}
        actions={
          <>
            <BulkActions selected={selected} filters={filters} onDone={selection.clear} />
            <Pager filters={filters} list={list.data} isFirst={!query.has('afterMs')} />
          </>
        }
      >
        <Loaded poll={list}>
          {({ rows }) => (
            <Table
              label="Workflows"
              rows={rows}
              rowKey={keyOf}
              columns={readOnly ? COLUMNS : [selectionColumn(selection, rows, keyOf), ...COLUMNS]}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}

function keyOf({ name, id }: WorkflowRow): string {
  return `${name}/${id}`;
}

function show(filters: Filters): void {
  navigate(href(['workflows'], filters));
}

function SearchForm({ filters, names }: { readonly filters: Filters; readonly names: readonly string[] }): VNode {
  const [id, setId] = useState('');
  const [attribute, setAttribute] = useState('');
  useLayoutEffect(() => setId(filters['id'] ?? ''), [filters['id']]);
  const submit = (event: Event): void => {
    event.preventDefault();
    const [key, value] = attribute.split(/=(.*)/);
    setAttribute('');
    const { sinceMs, untilMs } = readFormWithRange(new FormData(event.target as HTMLFormElement));
    show({
      ...filters,
      sinceMs: sinceMs?.toString(),
      untilMs: untilMs?.toString(),
      id: id.trim() || undefined,
      ...(key && { [ATTRIBUTE + key.trim()]: value?.trim() }),
    });
  };
  const choice = (key: string, options: readonly string[]): VNode => (
    <select
      value={filters[key] ?? ''}
      onChange={(event) => show({ ...filters, [key]: event.currentTarget.value || undefined })}
    >
      <option value="">All</option>
      {options.map((option) => (
        <option key={option}>{option}</option>
      ))}
    </select>
  );
  const attributes = Object.keys(filters).filter((key) => key.startsWith(ATTRIBUTE));
  return (
    <form class="toolbar workflow-search" role="search" onSubmit={submit}>
      <Field label="Id">
        <input value={id} placeholder="Exact id" onInput={(event) => setId(event.currentTarget.value)} />
      </Field>
      <Field label="Workflow">{choice('name', names)}</Field>
      <Field label="Status">{choice('status', Object.keys(STATUS_TONES))}</Field>
      <Field label="Attribute">
        <input
          value={attribute}
          placeholder="name=value"
          pattern="[^=]+=.*"
          title="name=value"
          onInput={(event) => setAttribute(event.currentTarget.value)}
        />
      </Field>
      <TimeRangeFields />
      <label class="row workflow-failing">
        <input
          type="checkbox"
          checked={filters['failing'] === 'true'}
          onChange={(event) => show({ ...filters, failing: event.currentTarget.checked ? 'true' : undefined })}
        />
        Has a failing step
      </label>
      <button type="submit" class="primary">
        Search
      </button>
      {attributes.map((key) => (
        <a key={key} class="button workflow-filter" href={href(['workflows'], { ...filters, [key]: undefined })}>
          <span class="visually-hidden">Remove </span>
          {key.slice(ATTRIBUTE.length)}={filters[key]} <span aria-hidden="true">×</span>
        </a>
      ))}
      {Object.keys(filters).length > 0 && (
        <a class="button" href={href(['workflows'])}>
          Clear
        </a>
      )}
    </form>
  );
}

interface PagerProps {
  readonly filters: Filters;
  readonly list: WorkflowList | undefined;
  readonly isFirst: boolean;
}

/** The buttons stay focusable while a page loads. */
function Pager({ filters, list, isFirst }: PagerProps): VNode {
  const last = list?.hasMore ? (list.stoppedAt ?? list.rows.at(-1)) : undefined;
  const next = last && { ...filters, afterMs: String(last.createdMs), afterName: last.name, afterId: last.id };
  return (
    <>
      <button type="button" aria-disabled={isFirst} onClick={() => show(filters)}>
        First page
      </button>
      <button type="button" aria-disabled={next === undefined} onClick={() => next && show(next)}>
        Next page
      </button>
    </>
  );
}
