// Judges a message of a `cancelOn` trigger whose run has ended.
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import { allowsReuse } from '../define/id-reuse-policy.js';
import { wrongStateError } from '../define/workflow-errors.js';
import type { ValidationDependencies } from './event-validation.js';
import { idReuseOf } from './id-reuse.js';
import type { IntakeResult } from './intake-result.js';

/** A repeat has no effect. Any other cancellation came too late, which only a dead letter can tell. @throws store errors */
export async function judgeLateCancellation(key: WorkflowKey, deps: ValidationDependencies): Promise<IntakeResult> {
  const run = await deps.records.runs.readOutline(key);
  if (run !== undefined && wasCancelled(run)) {
    // Under a reusable id, the message may have overtaken the start of the next run.
    const mayBeForNextRun = allowsReuse(idReuseOf(run, deps.versions(key.name)), run.record.status);
    if (!mayBeForNextRun) return { kind: 'stored', isRepeat: true };
  }
  const problem = 'has ended, so the cancellation was not delivered; undo its work by hand if that is still needed';
  return { kind: 'invalid', error: wrongStateError(key, problem) };
}

/** The code may have caught the cancellation and completed. A timeout does not count. */
function wasCancelled({ record, journal }: WorkflowSnapshot): boolean {
  if (record.status === 'cancelled' && record.error?.code !== 'WORKFLOW_TIMED_OUT') return true;
  return journal.some((entry) => entry.kind === 'cancelled' && entry.timeoutMs === undefined);
}
