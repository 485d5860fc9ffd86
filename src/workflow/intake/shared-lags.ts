// Shares the trigger lags of a workflow type between its workers, in one store record.
import type { SharedList } from '../records/shared-list.js';
import type { WorkflowRecords } from '../records/workflow-records.js';

/** A worker may not have stored the signals and cancellations that were published after `publishedMs`. */
export interface TriggerLag {
  readonly reason:
    | 'starting'
    | 'disconnected'
    | 'paused'
    | 'store outage'
    | 'catching up'
    | 'retrying a message'
    | 'forwarding';
  readonly publishedMs: number;
  readonly sinceMs: number;
  /** The worker may crash, or its messages may move to another worker. */
  readonly expiresAtMs: number;
  /** The affected workflows. @default all */
  readonly ids?: readonly string[] | undefined;
}

type OwnedLag = TriggerLag & { readonly owner: string };

export interface LagOwner {
  readonly workflow: string;
  readonly owner: string;
  readonly nowMs: number;
}

export async function readOthersLags(records: WorkflowRecords, reader: LagOwner): Promise<readonly TriggerLag[]> {
  return othersLags(await listOf(records, reader).read(), reader);
}

/** Replaces the lags of one worker. @returns false if another worker is writing */
export async function writeLags(
  records: WorkflowRecords,
  writer: LagOwner,
  lags: readonly TriggerLag[],
): Promise<boolean> {
  const own = lags.map((lag) => ({ ...lag, owner: writer.owner }));
  const written = await listOf(records, writer).update(writer.owner, (stored) => [
    ...othersLags(stored, writer),
    ...own,
  ]);
  return written !== undefined;
}

function listOf(records: WorkflowRecords, { workflow }: LagOwner): SharedList<OwnedLag> {
  return records.sharedList('triggerLags', workflow);
}

function othersLags(stored: readonly OwnedLag[], { owner, nowMs }: LagOwner): readonly OwnedLag[] {
  return stored.filter((lag) => lag.owner !== owner && lag.expiresAtMs > nowMs);
}
