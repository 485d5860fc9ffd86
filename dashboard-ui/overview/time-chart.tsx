// A line chart over time. The legend shows the latest values, or those under the pointer.
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { formatZone } from '../frame/format.js';
import { Card } from '../frame/layout.js';

const HEIGHT = 180;
const MIN_SPAN_MS = 60_000;
/** Points that are further apart are not connected. */
const MAX_GAP_MS = 60_000;

export interface Line<Point> {
  readonly label: string;
  /** The name of a CSS variable. */
  readonly color: string;
  readonly value: (point: Point) => number | undefined;
}

interface TimeChartProps<Point> {
  readonly title: string;
  readonly note: string;
  readonly points: readonly Point[];
  /** Must not change between renders. */
  readonly lines: readonly Line<Point>[];
  readonly format: (value: number | undefined) => string;
}

export function TimeChart<Point extends { readonly atMs: number }>(props: TimeChartProps<Point>): JSX.Element {
  const { title, note, points, lines, format } = props;
  const element = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(null);
  const [pointedMs, setPointedMs] = useState<number | undefined>(undefined);
  useEffect(() => {
    const parent = element.current;
    if (parent === null) return undefined;
    const plot = new uPlot(optionsOf(props, parent.clientWidth, setPointedMs), dataOf(props), parent);
    const sizes = new ResizeObserver(() => plot.setSize({ width: parent.clientWidth, height: HEIGHT }));
    const theme = matchMedia('(prefers-color-scheme: dark)');
    theme.onchange = () => plot.redraw();
    sizes.observe(parent);
    chart.current = plot;
    return () => {
      theme.onchange = null;
      sizes.disconnect();
      plot.destroy();
    };
  }, []);
  useEffect(() => chart.current?.setData(dataOf(props)), [points]);
  const shown = points.find(({ atMs }) => atMs === pointedMs) ?? points.at(-1);
  const isEmpty = !points.some((point) => lines.some(({ value }) => value(point) !== undefined));
  return (
    <Card title={title} note={note}>
      <div class="chart" style={{ height: `${HEIGHT}px` }}>
        <div ref={element} role="img" aria-label={`${title} over time`} />
        {isEmpty && <p class="muted">No data yet</p>}
      </div>
      <ul class="chart-legend" aria-label={`${title} values`}>
        {lines.map(({ label, color, value }) => (
          <li key={label}>
            <i style={{ background: `var(${color})` }} />
            {label} <strong>{format(shown && value(shown))}</strong>
          </li>
        ))}
        <li>Times in {formatZone(shown?.atMs ?? Date.now())}</li>
      </ul>
    </Card>
  );
}

function dataOf<Point extends { readonly atMs: number }>({ points, lines }: TimeChartProps<Point>): uPlot.AlignedData {
  const rows = points.flatMap((point, i): { atMs: number; point?: Point }[] => {
    const { atMs } = point;
    const followsGap = atMs - (points[i - 1]?.atMs ?? atMs) > MAX_GAP_MS;
    return [...(followsGap ? [{ atMs: atMs - 1 }] : []), { atMs, point }];
  });
  const values = lines.map(({ value }) => rows.map(({ point }) => (point && value(point)) ?? null));
  return [rows.map(({ atMs }) => atMs), ...values];
}

function optionsOf<Point>(
  { lines, format }: TimeChartProps<Point>,
  width: number,
  onPointed: (atMs: number | undefined) => void,
): uPlot.Options {
  const color = (name: string) => (): string => getComputedStyle(document.body).getPropertyValue(name).trim();
  const axis = {
    stroke: color('--muted'),
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
  };
  const time = (ms: number): string => new Date(ms).toLocaleTimeString('en-GB');
  return {
    width,
    height: HEIGHT,
    ms: 1,
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: ({ data: [times] }) => spanOf(times[0], times[times.length - 1]) },
      y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.1 : 1] },
    },
    axes: [
      { ...axis, size: 26, gap: 10, space: 90, grid: { show: false }, values: (_plot, ticks) => ticks.map(time) },
      {
        ...axis,
        size: 62,
        grid: { stroke: color('--border'), width: 1 },
        values: (_plot, ticks) => ticks.map((tick) => format(tick)),
      },
    ],
    series: [
      {},
      ...lines.map((line) => ({
        stroke: color(line.color),
        fill: () => `${color(line.color)()}14`,
        width: 1.75,
        points: { show: true, size: 5, fill: color(line.color), filter: isolatedPoints },
      })),
    ],
    hooks: { setCursor: [({ cursor, data }) => onPointed(data[0][cursor.idx ?? -1])] },
  };
}

function spanOf(firstMs = Date.now(), lastMs = firstMs): [number, number] {
  return [Math.min(firstMs, lastMs - MIN_SPAN_MS), lastMs];
}

/** A value between two gaps has no line, so it needs a dot. */
function isolatedPoints({ data }: uPlot, series: number): number[] {
  const has = (i: number): boolean => typeof data[series]?.[i] === 'number';
  return [...data[0].keys()].filter((i) => has(i) && !has(i - 1) && !has(i + 1));
}
