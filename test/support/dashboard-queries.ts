// Extracts the queries of docs/grafana-dashboard.json, and the metric and label names that they use.
import { textOf } from '../architecture/source-files.js';

export interface DashboardQuery {
  /** Title of the panel, or name of the variable. */
  readonly of: string;
  /** PromQL that may contain Grafana variables. For a variable, this is the selector of `label_values`. */
  readonly expression: string;
  /** The label whose values a variable lists. Undefined for a panel. */
  readonly label: string | undefined;
  readonly legend: string;
}

interface Panel {
  readonly id: number;
  readonly type: string;
  readonly title: string;
  readonly description?: string;
  readonly datasource?: { readonly uid: string };
  readonly targets?: readonly { readonly expr: string; readonly legendFormat: string }[];
}

interface Variable {
  readonly name: string;
  readonly type: string;
  readonly definition?: string;
}

interface Dashboard {
  readonly panels: readonly Panel[];
  readonly templating: { readonly list: readonly Variable[] };
}

export const dashboard = JSON.parse(textOf('docs/grafana-dashboard.json')) as Dashboard;

export function dashboardQueries(): readonly DashboardQuery[] {
  const ofPanels = dashboard.panels.flatMap(({ title, targets = [] }) =>
    targets.map(({ expr, legendFormat }) => ({ of: title, expression: expr, label: undefined, legend: legendFormat })),
  );
  const ofVariables = dashboard.templating.list.flatMap(({ name, type, definition = '' }) => {
    if (type !== 'query') return [];
    const [, expression, label] = /^label_values\((.+), (\w+)\)$/.exec(definition) ?? [];
    if (expression === undefined) {
      throw new Error(`variable ${name}: ${definition} is no label_values(selector, label)`);
    }
    return [{ of: `variable ${name}`, expression, label, legend: '' }];
  });
  return [...ofVariables, ...ofPanels];
}

/** PromQL functions, which must not be mistaken for metric names. */
const FUNCTIONS = new Set(['sum', 'max', 'rate', 'increase', 'max_over_time', 'histogram_quantile']);

/** The names that the SDK's Prometheus exporter gives the metrics, without a unit. */
export function metricsIn({ expression }: DashboardQuery): readonly string[] {
  const bare = withoutUnits(expression).replaceAll(/\{[^}]*\}|\[[^\]]*\]|\bby \([^)]*\)/g, ' ');
  return [...new Set([...bare.matchAll(/[a-z_]\w*/g)].map(([name]) => name).filter((name) => !FUNCTIONS.has(name)))];
}

/** Returns the labels used in selectors, groupings and the legend. */
export function labelsIn({ expression, label, legend }: DashboardQuery): readonly string[] {
  const selected = [...withoutUnits(expression).matchAll(/\{([^}]*)\}/g)].flatMap(([, selector = '']) =>
    [...selector.matchAll(/(\w+)\s*(?:=~|!~|!=|=)/g)].map(([, name = '']) => name),
  );
  const grouped = [...expression.matchAll(/\bby \(([^)]*)\)/g)].flatMap(([, names = '']) => names.split(/,\s*/));
  const shown = [...legend.matchAll(/\{\{(\w+)\}\}/g)].map(([, name = '']) => name);
  return [...new Set([...selected, ...grouped, ...shown, ...(label === undefined ? [] : [label])])];
}

function withoutUnits(expression: string): string {
  return expression.replaceAll(/\{__name__=~"(\w+)\(_seconds\)\?(\w*)", /g, '$1$2{');
}
