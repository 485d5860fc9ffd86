// Adds up the results of a change that covers several topics.
import { REDRIVE_ROUTES } from '../query.js';
import type { DeadLetterProgress, DeadLetterResult } from '../types.js';
import type { RedriveOrPurgeJob } from './types.js';

export function addProgress(a: DeadLetterProgress, b: DeadLetterProgress): DeadLetterProgress {
  return {
    total: a.total + b.total,
    scanned: a.scanned + b.scanned,
    selected: a.selected + b.selected,
    completed: a.completed + b.completed,
    failed: a.failed + b.failed,
    skipped: a.skipped + b.skipped,
  };
}

export function mergeDryRunResults(results: readonly DeadLetterResult[]): NonNullable<RedriveOrPurgeJob['counted']> {
  const sum = (count: (result: DeadLetterResult) => number): number =>
    results.reduce((total, result) => total + count(result), 0);
  const routes = REDRIVE_ROUTES.map((route) => [route, sum((result) => result.routes[route] ?? 0)] as const);
  const reasons = new Map<string, NonNullable<DeadLetterResult['reasons']>[number]>();
  for (const { reason, count, isExample } of results.flatMap((result) => result.reasons ?? [])) {
    const known = reasons.get(reason);
    reasons.set(reason, {
      reason,
      count: count + (known?.count ?? 0),
      isExample: isExample || known?.isExample === true,
    });
  }
  const reordered = sum((result) => result.reordered ?? 0);
  return {
    ...(reordered > 0 && { reordered }),
    selected: sum(({ selected }) => selected),
    skipped: sum(({ skipped }) => skipped),
    routes: Object.fromEntries(routes.filter(([, count]) => count > 0)),
    problems: [...new Map(results.flatMap(({ problems }) => problems).map((each) => [each.reason, each])).values()],
    reasons: [...reasons.values()].sort((a, b) => b.count - a.count),
  };
}
