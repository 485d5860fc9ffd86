// Adds up the counts of unfinished workflows, for all stores.
import { toStorableText } from '../../core/formats/stored-text.js';
import type { WorkflowCount } from './workflow-progress.js';

export type WaitReason = keyof NonNullable<WorkflowCount['waiting']>;

export const WAIT_REASONS: readonly WaitReason[] = ['worker', 'limit'];

/** Workflows with one name and status that wait for the same reason, or for none. */
export interface CountedGroup extends Omit<WorkflowCount, 'waiting'> {
  readonly reason: WaitReason | undefined;
  /** The earliest wake time for `worker`, and the earliest start of a run for `limit`. */
  readonly sinceMs: number;
}

const NO_WAIT = { count: 0, oldestMs: 0 };

/** @param nowMs as in `WorkflowStore.count` */
export function sumCountedGroups(groups: Iterable<CountedGroup>, nowMs: number | undefined): WorkflowCount[] {
  const sums = new Map<string, WorkflowCount>();
  for (const { name, status, count, reason, sinceMs } of groups) {
    const key = `${status} ${name}`;
    const known = sums.get(key);
    const waiting = { worker: NO_WAIT, limit: NO_WAIT, ...known?.waiting };
    const hasWaits = nowMs !== undefined && status === 'running';
    if (hasWaits && reason !== undefined) {
      waiting[reason] = {
        count: waiting[reason].count + count,
        oldestMs: Math.max(waiting[reason].oldestMs, nowMs - sinceMs),
      };
    }
    sums.set(key, { name, status, count: (known?.count ?? 0) + count, ...(hasWaits && { waiting }) });
  }
  return [...sums.values()];
}

/** Reads SQL rows with the columns `name`, `status`, `count`, `reason` and `since_ms`. Leaves out other names. */
export function sumCountedRows(
  rows: readonly Readonly<Record<string, unknown>>[],
  names: readonly string[],
  nowMs: number | undefined,
): WorkflowCount[] {
  const nameByText = new Map(names.map((name) => [toStorableText(name), name]));
  const groups = rows.flatMap((row): CountedGroup | [] => {
    const name = nameByText.get(String(row['name']));
    const status = row['status'] as WorkflowCount['status'];
    const reason = WAIT_REASONS.find((each) => each === row['reason']);
    return name === undefined
      ? []
      : { name, status, reason, count: Number(row['count']), sinceMs: Number(row['since_ms']) };
  });
  return sumCountedGroups(groups, nowMs);
}
