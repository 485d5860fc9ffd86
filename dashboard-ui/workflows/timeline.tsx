// The timeline of a workflow, with its filters and the details of the selected row.
import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { SpanRow, TimelineView, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { formatCount, plural } from '../frame/format.js';
import { Card, Empty, Loaded } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { kindText } from './labels.js';
import { SpanDetails } from './span-details.js';
import { SCALES, TimelineChart, type Scale } from './timeline-chart.js';

const SUBSETS = {
  'All rows': () => true,
  Problems: ({ state, attemptCount }) =>
    attemptCount > 1 || ['failed', 'stuck', 'blocked', 'retrying', 'timed out'].includes(state),
  Pending: ({ endMs }) => endMs === undefined,
} satisfies Record<string, (span: SpanRow) => boolean>;

type Subset = keyof typeof SUBSETS;

/** A long journal takes longer to read, so it is polled less often. */
function intervalMs({ endedMs, spans }: TimelineView): number {
  return endedMs === undefined ? Math.max(2_000, spans.length) : Infinity;
}

interface Props {
  readonly workflow: WorkflowView;
  readonly query: URLSearchParams;
}

export function Timeline({ workflow, query }: Props): VNode {
  const { name, id, run, endedMs } = workflow;
  const poll = usePoll<TimelineView>('workflows/timeline', { name, id }, intervalMs);
  const { data } = poll;
  const isOutdated = data !== undefined && (data.run !== run || data.endedMs !== endedMs);
  useEffect(() => {
    if (isOutdated) poll.refresh();
  }, [isOutdated, run, endedMs]);

  const [text, setText] = useState('');
  const [subset, setSubset] = useState<Subset>('All rows');
  const [scale, setScale] = useState<Scale>('Whole run');
  const all = useMemo(() => data?.spans.map((span, index) => ({ ...span, index })) ?? [], [data]);
  const rows = useMemo(() => all.filter((row) => SUBSETS[subset](row) && mentions(row, text)), [all, subset, text]);
  const selected = Number(query.get('run')) === data?.run ? all[Number(query.get('row'))] : undefined;
  const select = (row: number | undefined): void =>
    navigate(href(['workflows', name, id], row === undefined ? {} : { run: data?.run, row }), { replace: true });
  const controls = (
    <>
      <input
        type="search"
        aria-label="Filter rows"
        placeholder="Filter rows"
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
      />
      <Choice label="Rows" options={Object.keys(SUBSETS) as Subset[]} value={subset} onChange={setSubset} />
      <Choice label="Time scale" options={SCALES} value={scale} onChange={setScale} />
    </>
  );
  const count = `${rows.length < all.length ? `${formatCount(rows.length)} of ` : ''}${plural(all.length, 'row')}`;
  return (
    <>
      <Card flush title="Timeline" note={data && count} actions={controls}>
        <Loaded poll={poll}>
          {(timeline) =>
            rows.length === 0 ? (
              <Empty title={all.length === 0 ? 'No steps in this run' : 'No rows match'} />
            ) : (
              <TimelineChart
                key={`${subset} ${text}`}
                timeline={timeline}
                rows={rows}
                scale={scale}
                selected={selected}
                onSelect={select}
              />
            )
          }
        </Loaded>
      </Card>
      {data && selected && (
        <SpanDetails
          key={selected.index}
          workflow={workflow}
          run={data.run}
          row={selected}
          onClose={() => select(undefined)}
        />
      )}
    </>
  );
}

function mentions(span: SpanRow, text: string): boolean {
  return `${kindText(span)} ${span.name} ${span.childId ?? ''}`.toLowerCase().includes(text.trim().toLowerCase());
}

interface ChoiceProps<T> {
  readonly label: string;
  readonly options: readonly T[];
  readonly value: T;
  readonly onChange: (value: T) => void;
}

function Choice<T extends string>({ label, options, value, onChange }: ChoiceProps<T>): VNode {
  return (
    <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value as T)}>
      {options.map((option) => (
        <option key={option}>{option}</option>
      ))}
    </select>
  );
}
