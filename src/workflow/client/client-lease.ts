// Lets a client write to a run as a worker would. The lease keeps workers and other callers out until the write is stored.
import { seconds } from '../../core/base/options.js';
import type { JournalEntry, WorkflowStatus } from '../../core/formats/workflow-journal.js';
import type {
  AcquiredWorkflow,
  WorkflowChange,
  WorkflowKey,
  WorkflowWrite,
} from '../../ports/workflow/workflow-store.js';
import { sleepUnlessStopped } from './caller-sleep.js';
import type { ClientHost } from './client-host.js';

/** If the caller crashes, a worker takes the run over after this time. */
const LEASE_MS = seconds(10);
/** A worker holds a waiting run for a moment whenever an event arrives, which must not refuse a call. */
const MAX_LEASE_WAIT_MS = seconds(2);
const LEASE_RETRY_MS = 50;

/**
 * @param status the wait for the lease ends once the run has another status
 * @returns undefined if another process keeps the lease
 */
export async function acquireSoon(
  host: ClientHost,
  key: WorkflowKey,
  status: WorkflowStatus,
): Promise<AcquiredWorkflow | undefined> {
  const { clock, records } = host;
  const owner = `client-${host.newSeed()}`;
  const untilMs = clock.elapsedMs() + MAX_LEASE_WAIT_MS;
  for (;;) {
    const leased = await records.quiet.leases.acquire(key, { owner, nowMs: clock.now(), leaseMs: LEASE_MS });
    if (leased !== undefined || clock.elapsedMs() >= untilMs) return leased;
    if ((await records.quiet.runs.getOutline(key))?.status !== status) return undefined;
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
  { movedStart }: Pick<WorkflowWrite, 'movedStart'> = {},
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
      ...(movedStart && { movedStart }),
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
