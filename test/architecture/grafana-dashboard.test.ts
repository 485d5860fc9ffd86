// Every metric and label in docs/grafana-dashboard.json must exist in the output of the SDK's Prometheus exporter.
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { beforeAll, describe, expect, it } from 'vitest';
import { ALERT_RULES } from '../../src/tools/cli/templates/alert-rules.js';
import { COUNTERS, GAUGES, HISTOGRAMS } from '../../src/telemetry/instruments.js';
import { WORKFLOW_METRICS } from '../../src/telemetry/workflow-instruments.js';
import { FakeClock } from '../../src/testing.js';
import { textOf } from './source-files.js';
import { dashboard, dashboardQueries, labelsIn, metricsIn } from '../support/dashboard-queries.js';
import { MetricsWorld } from '../support/fixtures/metrics-world.js';

/** Those that Prometheus adds when it scrapes. */
const TARGET_LABELS = ['job', 'instance'];
const queries = dashboardQueries();

/** Labels by metric, as they stand in what is scraped. */
let exported: ReadonlyMap<string, ReadonlySet<string>> = new Map();
let instruments: readonly string[] = [];

beforeAll(async () => {
  const exporter = new PrometheusExporter({ preventServerStart: true });
  const clock = new FakeClock();
  const world = new MetricsWorld({ meterProvider: new MeterProvider({ readers: [exporter] }), clock });
  await inTime(
    clock,
    world.start().then(() => world.round()),
  );
  // Workflows are counted every 15 seconds.
  await clock.advanceBy(21_000);
  const { resourceMetrics } = await exporter.collect();
  instruments = resourceMetrics.scopeMetrics.flatMap(({ metrics }) => metrics.map(({ descriptor }) => descriptor.name));
  exported = labelsByMetric(new PrometheusSerializer().serialize(resourceMetrics));
  await inTime(clock, world.close());
});

describe('docs/grafana-dashboard.json', () => {
  it('the runtime that these dashboard tests use exports every metric that Pulsework defines', () => {
    const all = [COUNTERS, GAUGES, HISTOGRAMS, WORKFLOW_METRICS].flatMap((table) => Object.values(table));

    expect(instruments.toSorted()).toEqual(all.map(({ name }) => name).toSorted());
  });

  it('queries only exported metrics', () => {
    const unknown = queries.flatMap((query) => metricsIn(query).filter((name) => !exported.has(name)));

    expect(unknown).toEqual([]);
    expect(queries.filter((query) => metricsIn(query).length === 0)).toEqual([]);
  });

  it('queries only labels that those metrics have', () => {
    const unknown = queries.flatMap((query) => {
      const labels = metricsIn(query).flatMap((name) => [...(exported.get(name) ?? []), ...TARGET_LABELS]);
      return labelsIn(query).flatMap((label) => (labels.includes(label) ? [] : [`${query.of}: ${label}`]));
    });

    expect(unknown).toEqual([]);
  });

  it('shows every exported metric', () => {
    const asked = new Set(queries.flatMap(metricsIn).map(familyOf));
    const families = [...exported.keys()].map(familyOf).filter((family) => family !== 'target_info');

    expect(families.filter((family) => !asked.has(family))).toEqual([]);
  });

  it('also queries each duration with the unit that OTLP appends to its name', () => {
    const durations = [GAUGES, HISTOGRAMS, WORKFLOW_METRICS]
      .flatMap((table) => Object.values(table))
      .flatMap(({ name, unit }) => (unit === 's' ? name.replaceAll('.', '_') : []));
    const uses = queries.flatMap(({ expression }) => [
      ...expression.matchAll(new RegExp(`(?:${durations.join('|')})(.{11})`, 'g')),
    ]);

    expect(new Set(uses.map(([, suffix]) => suffix))).toEqual(new Set(['(_seconds)?']));
  });

  it('takes its data source from a variable, and has a description for each panel', () => {
    const panels = dashboard.panels.filter(({ type }) => type !== 'row');

    expect(panels.filter(({ datasource }) => datasource?.uid !== '${datasource}')).toEqual([]);
    expect(panels.filter(({ description = '' }) => description === '')).toEqual([]);
    expect(new Set(dashboard.panels.map(({ id }) => id)).size).toBe(dashboard.panels.length);
  });
});

/** Moves time until `work` has ended. */
async function inTime(clock: FakeClock, work: Promise<void>): Promise<void> {
  let ended = false;
  const noted = work.finally(() => (ended = true));
  await clock.advanceUntil(() => ended, { stepMs: 10, maxMs: 60_000 });
  await noted;
}

it('every Prometheus metric and label named in the documentation or an alert is exported by the runtime', () => {
  const paths = [
    'guides/production/observability',
    'guides/production/tracing',
    'guides/production/scaling',
    'reference/telemetry',
  ];
  const pages = paths.map((path) => textOf(`docs/${path}.md`)).join('') + ALERT_RULES;
  const written = [...pages.matchAll(/\b(?:pulsework|messaging)_\w+/g)].map(([word]) => word);
  const known = new Set([...exported].flatMap(([metric, labels]) => [metric, ...labels]));

  expect(written.filter((word) => !known.has(word))).toEqual([]);
  expect(written.length).toBeGreaterThan(10);
});

function labelsByMetric(text: string): ReadonlyMap<string, ReadonlySet<string>> {
  const found = new Map<string, Set<string>>();
  for (const [, name = '', labels = ''] of text.matchAll(/^([a-z]\w*)(?:\{(.*)\})? \S+$/gm)) {
    const known = found.get(name) ?? new Set();
    for (const [, label = ''] of labels.matchAll(/(\w+)="/g)) known.add(label);
    found.set(name, known);
  }
  return found;
}

/** Of a histogram's parts, the histogram. */
function familyOf(metric: string): string {
  return metric.replace(/_(bucket|sum|count)$/, '');
}
