// Tells an operator how many steps wait before one in the queue of a step limit.
import type { AwaitedPermit } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { queueOf } from './limiter-state.js';
import { ONLY_KEY, previewState, stepLimiterKey, stepLimitersOf } from './step-protocol.js';

/** An estimate, because a long queue counts a cancelled step until its turn. */
export async function countStepsAhead(records: WorkflowRecords, permit: AwaitedPermit): Promise<number> {
  const limiter = await stepLimitersOf(records).read(stepLimiterKey(permit));
  if (limiter === undefined || limiter instanceof Error) return 0;
  const { pages, taken = 0, tail } = queueOf(previewState(limiter), ONLY_KEY);
  let passedCount = -taken;
  for (const page of [...pages, undefined]) {
    const waiters = page === undefined ? tail : await records.limiterPages.read(page);
    const index = waiters.findIndex(({ id }) => id === permit.id);
    if (index >= 0) return Math.max(0, passedCount + index);
    passedCount += waiters.length;
  }
  return 0;
}
