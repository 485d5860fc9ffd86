// Lets a client change a stuck run. The lease keeps workers and other operators out until the change is stored.
import { seconds } from '../../core/base/options.js';
import type { JournalEntry } from '../../core/records/workflow-journal.js';
import type { AcquiredWorkflow, WorkflowChange, WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import { wrongStateError } from '../define/workflow-errors.js';
import { decodeEvent } from '../records/inbox-item.js';
import { sleepUnlessStopped } from './caller-sleep.js';
import type { ClientHost } from './client-host.js';

/** If the caller crashes, a worker takes the run over after this time. */
const LEASE_MS = seconds(10);
/** A worker holds a stuck run for a moment whenever an event arrives, which must not refuse an answer. */
const MAX_LEASE_WAIT_MS = seconds(2);
const LEASE_RETRY_MS = 50;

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
  const leased = await acquireSoon(host, key);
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

/** @returns undefined if another process keeps the lease */
async function acquireSoon(host: ClientHost, key: WorkflowKey): Promise<AcquiredWorkflow | undefined> {
  const { clock, records } = host;
  const owner = `client-${host.newSeed()}`;
  const untilMs = clock.elapsedMs() + MAX_LEASE_WAIT_MS;
  for (;;) {
    const leased = await records.quiet.leases.acquire(key, { owner, nowMs: clock.now(), leaseMs: LEASE_MS });
    if (leased !== undefined || clock.elapsedMs() >= untilMs) return leased;
    // Any other status means that somebody else has answered.
    if ((await records.quiet.runs.getOutline(key))?.status !== 'stuck') return undefined;
    if (!(await sleepUnlessStopped(clock, LEASE_RETRY_MS))) return undefined;
  }
}

/** The time for a new entry, which is not before that of the last one. */
export function nextEntryMs(host: ClientHost, { journal }: AcquiredWorkflow): number {
  return Math.max(host.clock.now(), journal.at(-1)?.atMs ?? 0);
}

export async function writeAndRelease(
  host: ClientHost,
  { record, inbox, epoch, writeVersion }: AcquiredWorkflow,
  entries: readonly JournalEntry[],
  change: WorkflowChange,
): Promise<void> {
  const key = { name: record.name, id: record.id };
  const { leases, inboxes } = host.records.quiet;
  const isEnd = !('waits' in change);
  const write = (expectedVersion: number, added: readonly JournalEntry[], seen: number) => {
    const nowMs = host.clock.now();
    return leases.write(key, {
      epoch,
      expectedVersion,
      nowMs,
      entries: added,
      consumed: [],
      outgoing: [],
      change,
      ...(isEnd ? { release: { seen }, keepsInbox: true } : { release: { seen, wakeMs: nowMs } }),
    });
  };
  let answer = await write(writeVersion, entries, inbox.at(-1)?.seq ?? 0);
  try {
    // The store keeps the lease if an event has arrived meanwhile.
    while (!answer.released) {
      const events = await inboxes.read(key);
      answer = await write(answer.writeVersion, [], events.at(-1)?.seq ?? 0);
    }
  } catch (error) {
    // The entries are stored, so the call has not failed.
    host.logger.warn("a workflow waits until the lease of an operator's answer expires", {
      workflow: key.name,
      id: key.id,
      error,
    });
  }
  if (!isEnd) host.dispatch(key, false);
}
