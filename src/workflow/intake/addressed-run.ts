// Finds the run that a handle or an event names.
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { recordsEventIds, takenStartIds } from '../records/event-ids.js';
import { startIdOf, type RunAddress } from '../events/run-identity.js';
import { createSeenIdEvent, isStartRequestId } from '../records/waiting-starts.js';
import {
  allowsReuse,
  anyVersionPermitsIdReuse,
  restartIfSignalsUnread,
  requestsAwaitingStop,
  requestsForNextRun,
  idReuseOf,
  type IdReuseDependencies,
} from './id-reuse.js';

export interface AddressingDependencies extends IdReuseDependencies {
  /** Returns the registered versions of a workflow, newest first. */
  versions(name: string): readonly DeclaredWorkflow[];
  /** Queues the workflow on this worker, or lets the broker choose a worker if this one is busy. */
  dispatch(key: WorkflowKey, terminates: boolean): void;
}

/**
 * A start whose signal is left unread moves on to the next run, which this call begins if no worker has done so yet.
 * @returns undefined if the run was replaced or deleted
 */
export async function findAddressedRun(
  key: WorkflowKey,
  address: RunAddress,
  deps: AddressingDependencies,
): Promise<WorkflowRecord | undefined> {
  const { startId, requestId, requestMs = 0 } = address;
  const record = await deps.store('reading a workflow', (store) => store.get(key));
  if (record === undefined) return undefined;
  const isKnownRun = startIdOf(record) === startId;
  if (requestId === undefined) return isKnownRun ? record : undefined;
  if (record.startId === requestId || (isKnownRun && !hasEnded(record.status))) return record;
  const snapshot = await deps.store('reading a workflow', (store) => store.read(key));
  if (snapshot === undefined) return undefined;
  const policy = idReuseOf(snapshot, deps.versions(key.name));
  if (requestsForNextRun(snapshot, policy).some(({ eventId }) => eventId === requestId)) {
    await restartIfSignalsUnread(snapshot, policy, undefined, deps);
    deps.dispatch(key, false);
    return findAddressedRun(key, address, deps);
  }
  if (startIdOf(snapshot.record) === startId || takenStartIds(snapshot).includes(requestId)) return snapshot.record;
  if (startId !== undefined) return undefined;
  return (await standsForStart(snapshot, requestId, requestMs, deps)) ? snapshot.record : undefined;
}

/** Returns the request ids of the starts that belong to the run that follows a cancelled or terminated one. */
export async function findStartsAfterStop(key: WorkflowKey, deps: AddressingDependencies): Promise<readonly string[]> {
  const versions = deps.versions(key.name);
  if (!anyVersionPermitsIdReuse(versions)) return [];
  // Most readers can do without the history, which may be large.
  if ((await deps.store('reading workflow events', (store) => store.inbox(key, 0))).length === 0) return [];
  const snapshot = await deps.store('reading a workflow', (store) => store.read(key));
  if (snapshot === undefined) return [];
  const policy = idReuseOf(snapshot, versions);
  const { status } = snapshot.record;
  if (hasEnded(status) && !allowsReuse(policy, status)) return [];
  return requestsAwaitingStop(snapshot, policy).map(({ eventId }) => eventId);
}

/** An older history does not record its starts, and a workflow whose id cannot be reused stores no new ones. */
async function standsForStart(
  { record, journal }: WorkflowSnapshot,
  requestId: string,
  requestMs: number,
  deps: AddressingDependencies,
): Promise<boolean> {
  const { name, id, status, createdMs } = record;
  if (!recordsEventIds(journal)) return true;
  if (createdMs >= requestMs) return false;
  const policy = idReuseOf({ record, journal }, deps.versions(name));
  if (!isStartRequestId(requestId) || status !== 'completed' || allowsReuse(policy, status)) return false;
  const [probe, times] = [createSeenIdEvent(requestId), { nowMs: deps.clock.now(), keepMs: 0 }];
  return (
    (await deps.store('storing a workflow event', (store) => store.append({ name, id }, probe, times))) === 'ended'
  );
}
