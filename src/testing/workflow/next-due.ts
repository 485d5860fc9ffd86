// Finds the next point in virtual time at which a workflow can make progress.
import type { DueWorkflow, WorkflowStore } from '../../ports/workflow-store.js';
import { START_ORDER_RECORD_PREFIX, LIMITER_RECORD_PREFIX } from '../../workflow/limits/limit-protocol.js';
import type { LimiterState } from '../../workflow/limits/limiter-state.js';

/** Ignores schedules and idle limiters, which always have another wake time. */
export async function findNextDueWorkflow(
  store: WorkflowStore,
  workflows: readonly string[],
  beforeMs: number,
): Promise<DueWorkflow | undefined> {
  const names = workflows.flatMap((name) => [name, START_ORDER_RECORD_PREFIX + name, LIMITER_RECORD_PREFIX + name]);
  for (const due of await store.due({ names, beforeMs, limit: 1_000 })) {
    const limiter = due.name.startsWith(LIMITER_RECORD_PREFIX) ? await store.read(due) : undefined;
    if (limiter === undefined || limiter.inbox.length > 0 || !(limiter.record.input as LimiterState).isIdle) return due;
  }
  return undefined;
}
