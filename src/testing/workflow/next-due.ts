// Finds the next point in virtual time at which a workflow can make progress.
import type { DueWorkflow, WorkflowStore } from '../../ports/workflow-store.js';
import { START_ORDER_RECORD_PREFIX, LIMITER_RECORD_PREFIX } from '../../workflow/limits/limit-protocol.js';
import { isParked } from '../../workflow/limits/parked-keys.js';
import type { LimiterCommand, LimiterState } from '../../workflow/limits/limiter-state.js';

/** Ignores schedules and idle limiters, which always have another wake time. */
export async function findNextDueWorkflow(
  store: WorkflowStore,
  workflows: readonly string[],
  beforeMs: number,
): Promise<DueWorkflow | undefined> {
  const names = workflows.flatMap((name) => [name, START_ORDER_RECORD_PREFIX + name, LIMITER_RECORD_PREFIX + name]);
  for (const due of await store.due({ names, beforeMs, limit: 1_000 })) {
    const limiter = due.name.startsWith(LIMITER_RECORD_PREFIX) ? await store.read(due) : undefined;
    if (limiter === undefined || !(limiter.record.input as LimiterState).isDormant) return due;
    if (!limiter.inbox.every(({ payload }) => isParked(payload as LimiterCommand))) return due;
  }
  return undefined;
}
