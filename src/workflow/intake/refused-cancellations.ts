// Refuses a cancellation that comes too late. That is any cancellation past the point of no return, and the first one of
// a run that has timed out, until its compensations begin. The code of such a run may be in a cleanup whose wait precedes a
// refund, or may have caught the timeout in order to continue. Only the sender can know which.
import { withSubcode } from '../../core/base/error-subcodes.js';
import { ignoreDamagedOrUnreadable } from '../../core/formats/damaged-data.js';
import { hasEnded, isCommandEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowEvent, WorkflowKey, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { cancellationTooLateError, wrongStateError } from '../define/workflow-errors.js';
import { isIdFromWorkflow } from '../events/workflow-ids.js';
import { decodeEvent } from '../storage/events/inbox-item.js';
import { hasReceivedCancellation } from '../storage/events/received-cancellation.js';
import type { IntakeDependencies } from './intake-dependencies.js';

type Dependencies = Pick<IntakeDependencies, 'records'>;

function cancellationAfterTimeoutError(key: WorkflowKey): Error {
  const error = wrongStateError(
    key,
    'was not cancelled, because it has timed out and its code may be cleaning up; cancel it with "force" to reject its waits, which can abort a refund',
  );
  return withSubcode(error, 'CANCELLATION_AFTER_TIMEOUT');
}

/** A workflow that cancels another cannot react to a refusal, so its cancellation is stored. */
export function isRefusableCancellation(event: WorkflowEvent): boolean {
  if (event.kind !== 'cancel' || isIdFromWorkflow(event.eventId)) return false;
  const item = decodeEvent(event);
  return item.kind === 'cancel' && item.isForced !== true;
}

/**
 * An unreadable history must not keep anybody from cancelling the run.
 * @returns the error for the sender, or undefined if the cancellation may be stored
 * @throws store errors
 */
export async function findRefusal(key: WorkflowKey, { records: { runs } }: Dependencies): Promise<Error | undefined> {
  const excerpt = await runs.readCancellationInGroup(key).catch(ignoreDamagedOrUnreadable);
  if (excerpt?.hasIrreversibleWork === true) return cancellationTooLateError(key);
  if (excerpt?.hasTimedOut !== true) return undefined;
  const run = await runs.readOutline(key).catch(ignoreDamagedOrUnreadable);
  const isRefused = run !== undefined && !hasCancellation(run) && runsCodeAfterTimeout(run);
  return isRefused ? cancellationAfterTimeoutError(key) : undefined;
}

/** A repeat changes nothing, so it needs no refusal. */
function hasCancellation({ journal, inbox }: WorkflowSnapshot): boolean {
  return hasReceivedCancellation(journal) || inbox.some((event) => decodeEvent(event).kind === 'cancel');
}

/** False once the workflow's rollback has begun, which no cancellation disturbs. */
function runsCodeAfterTimeout({ record, journal }: WorkflowSnapshot): boolean {
  const timeoutIndex = journal.findIndex(({ kind }) => kind === 'cancelled');
  if (timeoutIndex < 0 || hasEnded(record.status)) return false;
  const latest = journal.slice(timeoutIndex).findLast(isCommandEntry);
  return latest?.command !== 'compensate' || latest.isScoped === true;
}
