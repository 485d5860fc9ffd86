// Lets a client change a stuck run. The lease keeps workers and other operators out until the change is stored.
import type { AcquiredWorkflow, WorkflowKey, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import { decodeEvent } from '../../storage/events/inbox-item.js';
import type { ClientHost } from '../client-host.js';
import { acquireSoon, writeAndRelease } from '../client-lease.js';

export function runChangedError(key: WorkflowKey): Error {
  return wrongStateError(key, 'has been retried or replaced since; review it and try again');
}

export function stateChangedError(key: WorkflowKey): Error {
  return wrongStateError(key, 'has changed since it was shown; review it and try again');
}

/** A resume is an answer, also before a worker has read it. */
export function hasUnreadResume({ inbox }: Pick<WorkflowSnapshot, 'inbox'>): boolean {
  return inbox.some((event) => decodeEvent(event).kind === 'resume');
}

export function alreadyResumedError(key: WorkflowKey): Error {
  return wrongStateError(key, 'has already been resumed or retried; review it and try again');
}

/**
 * Takes the lease of the run that the caller has seen. The caller must then call `writeAndRelease`.
 * @param check throws if the run is no longer in the right state
 */
export async function leaseStuckRun<T>(
  host: ClientHost,
  { record: { name, id, seed } }: Pick<WorkflowSnapshot, 'record'>,
  check: (run: AcquiredWorkflow) => T,
): Promise<{ readonly leased: AcquiredWorkflow; readonly checked: T }> {
  const key = { name, id };
  const leased = await acquireSoon(host, key, 'stuck');
  if (leased === undefined) throw wrongStateError(key, 'is being changed by another process; review it and try again');
  try {
    if (leased.record.seed !== seed) throw runChangedError(key);
    if (hasUnreadResume(leased)) throw alreadyResumedError(key);
    return { leased, checked: check(leased) };
  } catch (error) {
    const { status, waits, error: reason } = leased.record;
    await writeAndRelease(host, leased, [], { status, waits, error: reason });
    throw error;
  }
}
