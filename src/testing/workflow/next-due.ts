// Finds the next point in virtual time at which a workflow can make progress.
import type { DueWorkflow, WorkflowStore } from '../../ports/workflow/workflow-store.js';
import { limitersOf } from '../../workflow/limits/limit-protocol.js';
import { isParked } from '../../workflow/limits/parked-keys.js';
import { STEP_LIMITER_NAME, recordKindOf, recordNameOf } from '../../workflow/storage/internal/record-kinds.js';
import { WorkflowRecords } from '../../workflow/storage/workflow-records.js';

/** Ignores schedules and idle limiters, which always have another wake time. */
export async function findNextDueWorkflow(
  store: WorkflowStore,
  workflows: readonly string[],
  beforeMs: number,
): Promise<DueWorkflow | undefined> {
  const records = WorkflowRecords.of(store, { clock: { now: () => beforeMs } });
  const names = workflows.flatMap((name) => [name, recordNameOf('arrivals', name), recordNameOf('limiter', name)]);
  for (const due of await records.runs.scanDue({ names: [...names, STEP_LIMITER_NAME], beforeMs, limit: 1_000 })) {
    if (recordKindOf(due) !== 'limiter' && due.name !== STEP_LIMITER_NAME) return due;
    const limiter = await limitersOf(records).read(due);
    if (limiter === undefined || limiter instanceof Error) return due;
    if (!limiter.state.isDormant || !limiter.commands.every(isParked)) return due;
  }
  return undefined;
}
