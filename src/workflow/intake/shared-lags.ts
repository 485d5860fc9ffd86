// Shares the reasons to hold timeouts between the workers of a workflow type, in one store record.
import type { WorkflowKey, WorkflowStore } from '../../ports/workflow-store.js';
import { readSharedRecord, updateSharedRecord } from '../records/shared-record.js';

export const HOLDS_RECORD_PREFIX = 'pulsework/holds/';

/** A worker may not have stored the signals that were published after `publishedMs`. */
export interface TriggerLag {
  readonly reason: 'starting' | 'paused' | 'store outage' | 'catching up' | 'retrying a message' | 'forwarding';
  readonly publishedMs: number;
  readonly sinceMs: number;
  /** The worker may crash, or its messages may move to another worker. */
  readonly expiresAtMs: number;
  /** The affected workflows. @default all */
  readonly ids?: readonly string[] | undefined;
}

type OwnedHold = TriggerLag & { readonly owner: string };

export interface HoldOwner {
  readonly workflow: string;
  readonly owner: string;
  readonly nowMs: number;
}

/** Holds contain no payloads, so pass the store without its codec. */
export async function readOthersHolds(store: WorkflowStore, reader: HoldOwner): Promise<readonly TriggerLag[]> {
  return othersHolds(await readSharedRecord(store, holdsKey(reader)), reader);
}

/** Replaces the holds of one worker. @returns false if another worker is writing */
export async function writeHolds(
  store: WorkflowStore,
  writer: HoldOwner,
  holds: readonly TriggerLag[],
): Promise<boolean> {
  const own = holds.map((hold) => ({ ...hold, owner: writer.owner }));
  const replace = (stored: readonly OwnedHold[]): readonly OwnedHold[] => [...othersHolds(stored, writer), ...own];
  return (await updateSharedRecord(store, holdsKey(writer), writer, replace)) !== undefined;
}

function holdsKey({ workflow }: HoldOwner): WorkflowKey {
  return { name: HOLDS_RECORD_PREFIX + workflow, id: 'holds' };
}

function othersHolds(stored: readonly OwnedHold[], { owner, nowMs }: HoldOwner): readonly OwnedHold[] {
  return stored.filter((hold) => hold.owner !== owner && hold.expiresAtMs > nowMs);
}
