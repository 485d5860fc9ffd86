// The recent backlog of a handler, for a process that has not watched the broker long enough itself.
import type { HandlerReport } from '../../../handlers/status/report-types.js';
import type { SubscriptionSample } from './types.js';

export interface BacklogTrend {
  /** In entries. Negative if the backlog has shrunk. */
  readonly change: number;
  readonly overMs: number;
}

/**
 * The longest history that a worker reports, with times relative to its report.
 * @param current the broker's figure, which is more recent than a worker's
 */
export function reportedBacklogHistory(
  reports: readonly HandlerReport[],
  current: number | undefined,
): SubscriptionSample[] {
  const [points = []] = reports
    .map(({ backlogs = [] }) => backlogs)
    .sort((a, b) => (b[0]?.ageMs ?? -1) - (a[0]?.ageMs ?? -1));
  const earlier = points.slice(0, -1).map(({ ageMs, entries }) => ({ atMs: -ageMs, backlog: entries }));
  return [...earlier, { atMs: 0, backlog: current ?? points.at(-1)?.entries }];
}

export function trendOf(history: readonly SubscriptionSample[]): BacklogTrend | undefined {
  const first = history[0];
  const last = history.at(-1);
  if (first?.backlog === undefined || last?.backlog === undefined || first.atMs === last.atMs) return undefined;
  return { change: last.backlog - first.backlog, overMs: last.atMs - first.atMs };
}
