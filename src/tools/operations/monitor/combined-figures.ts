// Adds up the reports of one handler from any number of workers.
import {
  ZERO_OUTCOME_COUNTS,
  type CountedOutcome,
  type OutcomeCounts,
} from '../../../handlers/hooks/outcome-counter.js';
import type { ReportRowLimits } from '../../../handlers/status/handler-activity.js';
import { LatencyHistogram } from '../../../handlers/status/latency-histogram.js';
import type { TruncatedList, HandlerReport, ReportedHealth } from '../../../handlers/status/report-types.js';
import type { WithWorkerId, HandlerFailureLists, WorkerFigures } from './types.js';
import { MAX_NAMED_KEYS, type FullBuffer } from '../../../handlers/schedule/full-buffer.js';

export const DISPLAY_ROW_LIMITS: ReportRowLimits = { maxFailures: 10, maxRetries: 10, maxBlockedKeys: 50 };

export type WorkerHandlerReport = WithWorkerId<HandlerReport>;

/** Undefined if there is no report. */
export function mergeReportFigures(reports: readonly HandlerReport[]): WorkerFigures | undefined {
  if (reports.length === 0) return undefined;
  return {
    workers: reports.length,
    health: mergeHealth(reports.map(({ health }) => health)),
    waitingRetries: sumOf(reports, ({ waitingRetries }) => waitingRetries.total),
    blockedKeys: sumOf(reports, ({ blockedKeys }) => blockedKeys.total),
    fullBuffer: mergeFullBuffers(reports.flatMap(({ fullBuffer }) => fullBuffer ?? [])),
    totals: sumCounts(reports.map(({ totals }) => totals)),
    lastMinute: sumCounts(reports.map(({ lastMinute }) => lastMinute)),
    perSecond: sumCounts(reports.map(({ perSecond }) => perSecond)),
    latency: LatencyHistogram.combine(reports.map(({ latency }) => latency)).summary(),
  };
}

export function mergeReportLists(sources: readonly WorkerHandlerReport[]): HandlerFailureLists {
  const rowsOf = <Row>(pick: (report: HandlerReport) => readonly Row[]): WithWorkerId<Row>[] =>
    sources.flatMap((source) => pick(source).map((row) => ({ ...row, worker: source.worker })));
  const excerpt = <Row>(
    pick: (report: HandlerReport) => TruncatedList<Row>,
  ): { total: number; rows: WithWorkerId<Row>[] } => ({
    total: sumOf(sources, (source) => pick(source).total),
    rows: rowsOf((report) => pick(report).rows),
  });
  const failures = rowsOf(({ recentFailures }) => recentFailures).sort((a, b) => b.atMs - a.atMs);
  const retries = excerpt(({ waitingRetries }) => waitingRetries);
  const keys = excerpt(({ blockedKeys }) => blockedKeys);
  return {
    recentFailures: failures.slice(0, DISPLAY_ROW_LIMITS.maxFailures),
    waitingRetries: {
      total: retries.total,
      rows: retries.rows.sort((a, b) => a.dueInMs - b.dueInMs).slice(0, DISPLAY_ROW_LIMITS.maxRetries),
    },
    blockedKeys: { total: keys.total, rows: keys.rows.slice(0, DISPLAY_ROW_LIMITS.maxBlockedKeys) },
  };
}

/** One draining worker is a normal deploy, so the handler drains only if all of them do. */
function mergeHealth(all: readonly ReportedHealth[]): ReportedHealth {
  const states = ['degraded', 'paused', 'running'] as const;
  const state = states.find((each) => all.some((health) => health.state === each)) ?? 'draining';
  const example = all.find((health) => health.state === state);
  const runAges = all.flatMap(({ oldestRunMs }) => oldestRunMs ?? []);
  return {
    state,
    reason: example?.reason,
    warning: all.find(({ warning }) => warning !== undefined)?.warning,
    fullKey: example?.fullKey,
    pausedBy: [...new Set(all.flatMap(({ pausedBy }) => pausedBy))],
    dependenciesDown: [...new Set(all.flatMap(({ dependenciesDown }) => dependenciesDown))],
    running: sumOf(all, ({ running }) => running),
    blocked: sumOf(all, ({ blocked }) => blocked),
    oldestRunMs: runAges.length === 0 ? undefined : Math.max(...runAges),
    oldestWaitMs: Math.max(0, ...all.map(({ oldestWaitMs }) => oldestWaitMs)),
  };
}

/** Keeps the workers' order, which may go by bytes, so that the largest key of each comes first. */
function mergeFullBuffers(all: readonly FullBuffer[]): FullBuffer | undefined {
  const totals = new Map<string, number>();
  for (let rank = 0; rank < MAX_NAMED_KEYS; rank++) {
    for (const { key, waiting } of all.flatMap(({ keys }) => keys[rank] ?? [])) {
      totals.set(key, (totals.get(key) ?? 0) + waiting);
    }
  }
  const keys = [...totals].map(([key, waiting]) => ({ key, waiting }));
  return all[0] && { limit: all[0].limit, keys: keys.slice(0, MAX_NAMED_KEYS) };
}

export function sumCounts(all: readonly OutcomeCounts[]): OutcomeCounts {
  const total = { ...ZERO_OUTCOME_COUNTS };
  for (const name of Object.keys(total) as CountedOutcome[]) total[name] = sumOf(all, (counts) => counts[name]);
  return total;
}

function sumOf<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + valueOf(item), 0);
}
