// Shares the reasons to hold timeouts between the workers of a workflow type, in one store record.
import type { WorkflowStore } from '../../ports/workflow-store.js';
import { CONTROLLER_FORMAT_VERSION, createRecordIfAbsent } from '../events/controller-record.js';

export const HOLDS_RECORD_PREFIX = 'pulsework/holds/';
const WRITE_LEASE_MS = 1_000;

/** A worker may not have stored the signals that were published after `publishedMs`. */
export interface TimeoutHold {
  readonly reason: 'starting' | 'paused' | 'store outage' | 'catching up' | 'retrying a message' | 'forwarding';
  readonly publishedMs: number;
  readonly sinceMs: number;
  /** The worker may crash, or its messages may move to another worker. */
  readonly expiresAtMs: number;
  /** The affected workflows. @default all */
  readonly ids?: readonly string[] | undefined;
}

type OwnedHold = TimeoutHold & { readonly owner: string };

export interface HoldOwner {
  readonly workflow: string;
  readonly owner: string;
  readonly nowMs: number;
}

/** Holds contain no payloads, so pass the store without its codec. */
export async function readOthersHolds(store: WorkflowStore, reader: HoldOwner): Promise<readonly TimeoutHold[]> {
  return othersHolds((await store.get({ name: HOLDS_RECORD_PREFIX + reader.workflow, id: 'holds' }))?.input, reader);
}

/** Replaces the holds of one worker. @returns false if another worker is writing */
export async function writeHolds(
  store: WorkflowStore,
  writer: HoldOwner,
  holds: readonly TimeoutHold[],
): Promise<boolean> {
  const { workflow, owner, nowMs } = writer;
  const key = { name: HOLDS_RECORD_PREFIX + workflow, id: 'holds' };
  await createRecordIfAbsent(store, key, [], nowMs);
  const held = await store.acquire(key, { owner, nowMs, leaseMs: WRITE_LEASE_MS });
  if (held === undefined) return false;
  const input = [...othersHolds(held.record.input, writer), ...holds.map((hold) => ({ ...hold, owner }))];
  const change = { status: 'continued', input, seed: held.record.seed, version: CONTROLLER_FORMAT_VERSION } as const;
  const fence = { epoch: held.epoch, expectedVersion: held.writeVersion, nowMs };
  await store.write(key, { ...fence, entries: [], consumed: [], outgoing: [], change, release: { seen: 0 } });
  return true;
}

function othersHolds(stored: unknown, { owner, nowMs }: HoldOwner): readonly OwnedHold[] {
  return ((stored ?? []) as readonly OwnedHold[]).filter((hold) => hold.owner !== owner && hold.expiresAtMs > nowMs);
}
