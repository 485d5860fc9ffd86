// Finds the run that a handle or an event names.
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { ReadHints } from '../../ports/workflow/omitted-values.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { allowsReuse } from '../define/id-reuse-policy.js';
import { startIdOf, type RunAddress } from '../events/run-identity.js';
import { recordsEventIds, takenStartIds } from '../storage/events/event-ids.js';
import { isStartRequestId } from '../storage/internal/waiting-starts.js';
import { anyVersionPermitsIdReuse, idReuseOf } from './id-reuse/id-reuse.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { restartIfSignalsUnread, requestsAwaitingStop, requestsForNextRun } from './id-reuse/next-run.js';

/**
 * A start whose signal is left unread moves on to the next run, which this call begins if no worker has done so yet.
 * @param hints with `omitsInput`, the input may be missing
 * @returns undefined if the run was replaced or deleted
 */
export async function findAddressedRun(
  key: WorkflowKey,
  address: RunAddress,
  deps: IntakeDependencies,
  hints?: ReadHints,
): Promise<WorkflowRecord | undefined> {
  const { startId, requestId, requestMs = 0 } = address;
  const record = await readRecord(key, deps, hints);
  if (record === undefined) return undefined;
  const isKnownRun = startIdOf(record) === startId;
  if (requestId === undefined) return isKnownRun ? record : undefined;
  if (record.startId === requestId || (isKnownRun && !hasEnded(record.status))) return record;
  const snapshot = await deps.records.runs.read(key);
  if (snapshot === undefined) return undefined;
  const policy = idReuseOf(snapshot, deps.versions(key.name));
  if (requestsForNextRun(snapshot, policy).some(({ eventId }) => eventId === requestId)) {
    await restartIfSignalsUnread(snapshot, policy, undefined, deps);
    deps.dispatch(key, false);
    return findAddressedRun(key, address, deps, hints);
  }
  if (startIdOf(snapshot.record) === startId || takenStartIds(snapshot).includes(requestId)) return snapshot.record;
  if (startId !== undefined) return undefined;
  return (await standsForStart(snapshot, requestId, requestMs, deps)) ? snapshot.record : undefined;
}

function readRecord(
  key: WorkflowKey,
  { records }: IntakeDependencies,
  hints: ReadHints | undefined,
): Promise<WorkflowRecord | undefined> {
  return hints?.omitsInput === true ? records.runs.getWithoutInput(key) : records.runs.get(key);
}

/** Returns the request ids of the starts that belong to the run that follows a cancelled or terminated one. */
export async function findStartsAfterStop(key: WorkflowKey, deps: IntakeDependencies): Promise<readonly string[]> {
  const versions = deps.versions(key.name);
  if (!anyVersionPermitsIdReuse(versions)) return [];
  // Most readers can do without the history, which may be large.
  if ((await deps.records.inboxes.read(key)).length === 0) return [];
  const snapshot = await deps.records.runs.read(key);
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
  deps: IntakeDependencies,
): Promise<boolean> {
  const { name, id, status, createdMs } = record;
  if (!recordsEventIds(journal)) return true;
  if (createdMs >= requestMs) return false;
  const policy = idReuseOf({ record, journal }, deps.versions(name));
  if (!isStartRequestId(requestId) || status !== 'completed' || allowsReuse(policy, status)) return false;
  return (await deps.records.inboxes.rememberId({ name, id }, requestId)) === 'ended';
}
