// Adds up the reports of one handler from any number of workers.
import { NO_OUTCOMES, type CountedOutcome, type OutcomeCounts } from '../../runtime/hooks/run-meter.js';
import type { RowLimits } from '../../runtime/status/handler-activity.js';
import { LatencyHistogram } from '../../runtime/status/latency-histogram.js';
import type { Excerpt, HandlerReport, ReportedHealth } from '../../runtime/status/report-types.js';
import type { FromWorker, HandlerLists, WorkerFigures } from './types.js';

export const SHOWN_ROWS: RowLimits = { failures: 10, retries: 10, blockedKeys: 50 };

export type HandlerSource = FromWorker<HandlerReport>;

/** Undefined if there is no report. */
export function combinedFigures(reports: readonly HandlerReport[]): WorkerFigures | undefined {
  if (reports.length === 0) return undefined;
  return {
    workers: reports.length,
    health: combinedHealth(reports.map(({ health }) => health)),
    waitingRetries: sumOf(reports, ({ waitingRetries }) => waitingRetries.total),
    blockedKeys: sumOf(reports, ({ blockedKeys }) => blockedKeys.total),
    totals: sumCounts(reports.map(({ totals }) => totals)),
    lastMinute: sumCounts(reports.map(({ lastMinute }) => lastMinute)),
    perSecond: sumCounts(reports.map(({ perSecond }) => perSecond)),
    latency: LatencyHistogram.combine(reports.map(({ latency }) => latency)).summary(),
  };
}

export function combinedLists(sources: readonly HandlerSource[]): HandlerLists {
  const rowsOf = <Row>(pick: (report: HandlerReport) => readonly Row[]): FromWorker<Row>[] =>
    sources.flatMap((source) => pick(source).map((row) => ({ ...row, worker: source.worker })));
  const excerpt = <Row>(pick: (report: HandlerReport) => Excerpt<Row>): { total: number; rows: FromWorker<Row>[] } => ({
    total: sumOf(sources, (source) => pick(source).total),
    rows: rowsOf((report) => pick(report).rows),
  });
  const failures = rowsOf(({ recentFailures }) => recentFailures).sort((a, b) => b.atMs - a.atMs);
  const retries = excerpt(({ waitingRetries }) => waitingRetries);
  const keys = excerpt(({ blockedKeys }) => blockedKeys);
  return {
    recentFailures: failures.slice(0, SHOWN_ROWS.failures),
    waitingRetries: {
      total: retries.total,
      rows: retries.rows.sort((a, b) => a.dueInMs - b.dueInMs).slice(0, SHOWN_ROWS.retries),
    },
    blockedKeys: { total: keys.total, rows: keys.rows.slice(0, SHOWN_ROWS.blockedKeys) },
  };
}

/** One draining worker is a normal deploy, so the handler drains only if all of them do. */
function combinedHealth(all: readonly ReportedHealth[]): ReportedHealth {
  const states = ['degraded', 'paused', 'running'] as const;
  const state = states.find((each) => all.some((health) => health.state === each)) ?? 'draining';
  const example = all.find((health) => health.state === state);
  const runAges = all.flatMap(({ oldestRunMs }) => oldestRunMs ?? []);
  return {
    state,
    reason: example?.reason,
    fullKey: example?.fullKey,
    pausedBy: [...new Set(all.flatMap(({ pausedBy }) => pausedBy))],
    dependenciesDown: [...new Set(all.flatMap(({ dependenciesDown }) => dependenciesDown))],
    running: sumOf(all, ({ running }) => running),
    blocked: sumOf(all, ({ blocked }) => blocked),
    oldestRunMs: runAges.length === 0 ? undefined : Math.max(...runAges),
  };
}

export function sumCounts(all: readonly OutcomeCounts[]): OutcomeCounts {
  const total = { ...NO_OUTCOMES };
  for (const name of Object.keys(total) as CountedOutcome[]) total[name] = sumOf(all, (counts) => counts[name]);
  return total;
}

function sumOf<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + valueOf(item), 0);
}
