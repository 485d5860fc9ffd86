// Judges a message of a `cancelOn` trigger whose run has ended, or may have been replaced by another run.
import { hasIrreversibleWork } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { allowsReuse } from '../define/id-reuse-policy.js';
import { findVersion } from '../define/runnable-workflow.js';
import { wrongStateError } from '../define/workflow-errors.js';
import { hasReceivedCancellation } from '../storage/events/received-cancellation.js';
import { EARLY_EVENT_RETENTION_MS } from '../intake/append-event.js';
import type { ValidationDependencies } from '../intake/event-validation.js';
import { anyVersionPermitsIdReuse, idReuseOf } from '../intake/id-reuse/id-reuse.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import type { IntakeResult } from '../intake/intake-result.js';

/**
 * A new subscription reads retained messages, and a reusable id may have begun another run since then.
 * @returns undefined if the cancellation may be stored
 * @throws store errors
 */
export async function rejectOutdatedCancellation(
  key: WorkflowKey,
  publishedMs: number,
  deps: IntakeDependencies,
): Promise<IntakeResult | undefined> {
  const versions = deps.versions(key.name);
  if (!anyVersionPermitsIdReuse(versions)) return undefined;
  const record = await deps.records.runs.getOutline(key);
  const version = record && findVersion(versions, record.version);
  // Only a version that has such a trigger keeps a cancellation for a later start.
  const predatesTrigger = version !== undefined && !version.options.triggers?.some(({ kind }) => kind === 'cancel');
  const earliestMs = (record?.createdMs ?? deps.clock.now()) - (predatesTrigger ? 0 : EARLY_EVENT_RETENTION_MS);
  if (publishedMs >= earliestMs) return undefined;
  const problem =
    'was not cancelled, because the message is older than its start and may be meant for an earlier run; redrive it if it is meant for the current run';
  return { kind: 'invalid', error: wrongStateError(key, problem) };
}

/** A repeat has no effect. Any other cancellation came too late, which its sender must learn. @throws store errors */
export async function judgeLateCancellation(key: WorkflowKey, deps: ValidationDependencies): Promise<IntakeResult> {
  const run = await deps.records.runs.readOutline(key);
  const isCancelled = run !== undefined && wasCancelled(run);
  if (isCancelled) {
    // Under a reusable id, the message may have overtaken the start of the next run.
    const mayBeForNextRun = allowsReuse(idReuseOf(run, deps.versions(key.name)), run.record.status);
    if (!mayBeForNextRun) return { kind: 'stored', isRepeat: true };
  }
  const problem = 'has ended, so the cancellation was not delivered; undo its work by hand if that is still needed';
  return { kind: 'invalid', error: wrongStateError(key, problem), ...(!isCancelled && { isLate: true }) };
}

/** For a run that has ended after a cancellation was stored. @throws store errors */
export async function hasEndedDespiteCancellation(key: WorkflowKey, deps: ValidationDependencies): Promise<boolean> {
  const run = await deps.records.runs.readOutline(key);
  return run !== undefined && (hasIrreversibleWork(run.journal) || !wasCancelled(run));
}

/** The code may have caught the cancellation and completed. A timeout does not count. */
function wasCancelled({ record, journal }: WorkflowSnapshot): boolean {
  if (record.status === 'cancelled' && record.error?.code !== 'WORKFLOW_TIMED_OUT') return true;
  return hasReceivedCancellation(journal);
}
