// Lists workflows. The filters and the position are in the URL.
import type { VNode } from 'preact';
import type { ListedWorkflow, WorkflowList } from '../../src/tools/dashboard/routes/workflow-views.js';
import { formatDuration, plural } from '../frame/format.js';
import { Badge, Card, Empty, Loaded, Notice, PageHeader, Time } from '../frame/layout.js';
import { href, navigate, type PageProps } from '../frame/router.js';
import { WhenApplied, filtersOf, type Filters } from '../frame/search-form.js';
import { selectionColumn, useSelection, type Selection } from '../frame/selection.js';
import { useSession } from '../frame/session.js';
import { Table, type Column } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { BulkActions } from './bulk-actions.js';
import { FilterForm, readFilters } from './filters.js';
import { WorkflowLink } from './labels.js';
import { RunBadges } from './run-state.js';
import { StartAction } from './start-action.js';
import { StatusCounts } from './status-counts.js';
import { TypePauseAction } from './pause-actions.js';

const COLUMNS: readonly Column<ListedWorkflow>[] = [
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
  { header: 'Status', cell: statusCell },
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
  const names = useWorkflowNames();
  const filters = readFilters(query);
  const position = filtersOf({
    afterMs: query.get('afterMs'),
    afterName: query.get('afterName'),
    afterId: query.get('afterId'),
  });
  const list = usePoll<WorkflowList>('workflows', { ...filters, ...position });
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
        {names !== undefined && names.length > 0 && <StartAction names={names} chosen={filters['name']} />}
        {filters['name'] && <TypePauseAction name={filters['name']} />}
      </PageHeader>
      <FilterForm filters={filters} names={names ?? []} />
      <StatusCounts filters={filters} />
      <DepartedRows selection={selection} listed={listed} />
      {list.data?.stoppedAt && (
        <Notice tone="warn">The search has checked only some of the running workflows. Next page continues it.</Notice>
      )}
      <Card
        flush
        note={list.data && `${plural(list.data.rows.length, 'workflow')} on this page, newest first`}
        actions={
          <>
            <WhenApplied>
              {/* The key closes a dialog whose filters no longer apply. */}
              <BulkActions
                key={JSON.stringify(filters)}
                selected={selected}
                filters={filters}
                onDone={selection.clear}
              />
            </WhenApplied>
            <Pager filters={filters} list={list.data} isFirst={!query.has('afterMs')} />
          </>
        }
      >
        <Loaded poll={list}>
          {({ rows }) => (
            <div class="workflow-list">
              <Table
                label="Workflows"
                rows={rows}
                rowKey={keyOf}
                columns={readOnly ? COLUMNS : [selectionColumn(selection, rows, keyOf), ...COLUMNS]}
                empty={empty}
              />
            </div>
          )}
        </Loaded>
      </Card>
    </>
  );
}

function useWorkflowNames(): readonly string[] | undefined {
  return usePoll<{ readonly names: readonly string[] }>('workflows/names', {}, 10_000).data?.names;
}

interface DepartedProps {
  readonly selection: Selection;
  readonly listed: readonly ListedWorkflow[];
}

/** An action applies only to the selected rows that are in view. */
function DepartedRows({ selection: { keys }, listed }: DepartedProps): VNode | null {
  const count = keys.size - listed.filter((row) => keys.has(keyOf(row))).length;
  if (count === 0) return null;
  const subject = plural(count, 'selected workflow has', 'selected workflows have');
  return <Notice tone="warn">{`${subject} left this page, and will not be changed.`}</Notice>;
}

function statusCell(row: ListedWorkflow): VNode {
  return (
    <div class="workflow-badges">
      <RunBadges workflow={row} />
      {row.cancellation !== undefined && <Badge tone="info">cancellation pending</Badge>}
      {row.hasPendingResume && <Badge tone="info">resume pending</Badge>}
    </div>
  );
}

function keyOf({ name, id }: ListedWorkflow): string {
  return `${name}/${id}`;
}

function show(filters: Filters): void {
  navigate(href(['workflows'], filters));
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
