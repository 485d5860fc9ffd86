// Draws spans as bars on a time axis. Only the rows near the viewport are in the document.
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { SpanRow, TimelineView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { formatDuration, formatTime, plural } from '../frame/format.js';
import { TONES, kindText } from './labels.js';

export const SCALES = ['Whole run', 'Zoom to visible rows', 'Zoom to selected row'] as const;
export type Scale = (typeof SCALES)[number];

export interface Row extends SpanRow {
  /** The position among all spans of the run. */
  readonly index: number;
}

interface Axis {
  readonly fromMs: number;
  readonly lengthMs: number;
  /** Where pending spans end. */
  readonly nowMs: number;
}

interface ChartProps {
  readonly timeline: TimelineView;
  readonly rows: readonly Row[];
  readonly scale: Scale;
  readonly selected: Row | undefined;
  readonly onSelect: (index: number | undefined) => void;
}

const ROW_HEIGHT = 32;
const VISIBLE_ROWS = 15;
const EXTRA_ROWS = 15;
const MOVES: Readonly<Record<string, number>> = {
  ArrowDown: 1,
  ArrowUp: -1,
  PageDown: VISIBLE_ROWS,
  PageUp: -VISIBLE_ROWS,
  End: Infinity,
  Home: -Infinity,
};

export function TimelineChart({ timeline, rows, scale, selected, onSelect }: ChartProps): VNode {
  const list = useRef<HTMLDivElement>(null);
  const [scrolledRows, setScrolledRows] = useState(0);
  const top = clamp(scrolledRows, 0, rows.length - VISIBLE_ROWS);
  const first = Math.max(0, top - EXTRA_ROWS);
  const drawn = rows.slice(first, top + VISIBLE_ROWS + EXTRA_ROWS);
  const position = selected === undefined ? -1 : rows.indexOf(selected);
  const zoomed = scale === 'Zoom to selected row' && selected ? [selected] : rows.slice(top, top + VISIBLE_ROWS);
  const axis = axisOf(timeline, scale === 'Whole run' ? [{ startMs: timeline.runStartedMs }] : zoomed);

  useLayoutEffect(() => {
    if (list.current === null || position < 0) return;
    const { scrollTop, clientHeight } = list.current;
    list.current.scrollTop = clamp(scrollTop, (position + 1) * ROW_HEIGHT - clientHeight, position * ROW_HEIGHT);
  }, [selected?.index]);
  const onKeyDown = (event: KeyboardEvent): void => {
    const move = MOVES[event.key];
    if (event.key === 'Escape') onSelect(undefined);
    if (move === undefined) return;
    event.preventDefault();
    onSelect(rows[clamp((position < 0 ? top - 1 : position) + move, 0, rows.length - 1)]?.index);
  };
  return (
    <div class="timeline">
      <AxisLabels axis={axis} />
      <div
        ref={list}
        class="timeline-rows"
        role="listbox"
        aria-label="Timeline"
        aria-activedescendant={selected && drawn.includes(selected) ? `span-${selected.index}` : undefined}
        tabIndex={0}
        style={{ maxHeight: `${VISIBLE_ROWS * ROW_HEIGHT}px` }}
        onScroll={(event) => setScrolledRows(Math.round(event.currentTarget.scrollTop / ROW_HEIGHT))}
        onKeyDown={onKeyDown}
      >
        <div style={{ height: `${rows.length * ROW_HEIGHT}px`, paddingTop: `${first * ROW_HEIGHT}px` }}>
          {drawn.map((row, offset) => (
            <div
              key={row.index}
              id={`span-${row.index}`}
              class={`timeline-row kind-${row.kind} tone-${row.kind === 'event' ? 'neutral' : TONES[row.state]}`}
              style={{ height: `${ROW_HEIGHT}px` }}
              role="option"
              aria-selected={row === selected}
              aria-posinset={first + offset + 1}
              aria-setsize={rows.length}
              onClick={() => onSelect(row.index)}
            >
              <Cells row={row} axis={axis} />
            </div>
          ))}
        </div>
      </div>
      <Legend />
    </div>
  );
}

function clamp(value: number, least: number, most: number): number {
  return Math.max(least, Math.min(value, most));
}

function axisOf(timeline: TimelineView, spans: readonly Pick<SpanRow, 'startMs' | 'endMs'>[]): Axis {
  // A stuck workflow has nothing pending, so its axis stops growing.
  const nowMs = timeline.spans.reduce((latest, { endMs = timeline.nowMs }) => Math.max(latest, endMs), 0);
  const fromMs = Math.min(...spans.map(({ startMs }) => startMs));
  return { fromMs, nowMs, lengthMs: Math.max(4, ...spans.map(({ endMs = nowMs }) => endMs - fromMs)) };
}

function AxisLabels({ axis: { fromMs, lengthMs } }: { readonly axis: Axis }): VNode {
  return (
    <div class="timeline-axis" aria-hidden="true">
      <span class="timeline-name">From {formatTime(fromMs)}</span>
      <span class="timeline-ticks">
        {[1, 2, 3, 4].map((quarter) => (
          <span>{formatDuration((lengthMs * quarter) / 4)}</span>
        ))}
      </span>
    </div>
  );
}

function Cells({ row, axis }: { readonly row: Row; readonly axis: Axis }): VNode {
  const { name, kind, state, attempts, attemptCount, startMs, endMs = axis.nowMs } = row;
  const isWait = kind !== 'child' && kind !== 'update' && endMs > startMs;
  return (
    <>
      <span class="timeline-name" title={`${kindText(row)} ${name}`}>
        <span class="timeline-kind">{kindText(row)}</span> {name}
      </span>
      <span class="timeline-track">
        <Bar span={row} axis={axis} look={attempts.length > 0 ? 'gap' : isWait ? 'wait' : ''} />
        {attempts.map((attempt) => (
          <Bar span={attempt} axis={axis} look={`tone-${TONES[attempt.state]}`} />
        ))}
      </span>
      <span class="timeline-outcome">
        {state !== 'completed' && <span class="timeline-state">{state} </span>}
        {attemptCount > 1 && (
          <span class="timeline-count" title={plural(attemptCount, 'attempt')}>
            ×{attemptCount}{' '}
          </span>
        )}
        {state !== 'abandoned' && endMs > startMs && (
          <span class="timeline-duration">{formatDuration(endMs - startMs)}</span>
        )}
      </span>
      {row.error !== undefined && (
        <span class="timeline-error step-error" title={row.error}>
          {row.error}
        </span>
      )}
    </>
  );
}

interface BarProps {
  readonly span: Pick<SpanRow, 'startMs' | 'endMs'>;
  readonly axis: Axis;
  readonly look: string;
}

function Bar({ span, axis: { fromMs, lengthMs, nowMs }, look }: BarProps): VNode | null {
  const [start = 0, end = 0] = [span.startMs, span.endMs ?? nowMs].map((ms) => (100 * (ms - fromMs)) / lengthMs);
  if (end < 0 || start > 100) return null;
  const left = Math.max(0, start);
  return <span class={`timeline-bar ${look}`} style={{ left: `${left}%`, width: `${Math.min(100, end) - left}%` }} />;
}

function Legend(): VNode {
  const looks = {
    Completed: 'tone-good',
    Failed: 'tone-bad',
    Running: 'tone-info',
    Wait: 'wait tone-neutral',
    'Queued or backoff': 'gap',
  };
  return (
    <div class="timeline-legend">
      {Object.entries(looks).map(([label, look]) => (
        <span aria-hidden="true">
          <span class={`timeline-bar ${look}`} /> {label}
        </span>
      ))}
      <span>Select a row for details, or use the arrow keys.</span>
    </div>
  );
}
