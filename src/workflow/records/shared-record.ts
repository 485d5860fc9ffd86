// A small record that every worker of a workflow type reads and rewrites. It holds no payloads, so it bypasses the codec.
import type { WorkflowKey, WorkflowStore } from '../../ports/workflow-store.js';
import { CONTROLLER_FORMAT_VERSION, createRecordIfAbsent } from './controller-record.js';

const WRITE_LEASE_MS = 1_000;
/** When to try again after another worker was writing. */
export const SHARED_RECORD_RETRY_MS = 250;

export async function readSharedRecord<Entry>(store: WorkflowStore, key: WorkflowKey): Promise<readonly Entry[]> {
  return ((await store.get(key))?.input ?? []) as readonly Entry[];
}

/** @returns the new entries, or undefined if another worker is writing */
export async function updateSharedRecord<Entry>(
  store: WorkflowStore,
  key: WorkflowKey,
  { owner, nowMs }: { readonly owner: string; readonly nowMs: number },
  update: (entries: readonly Entry[]) => readonly Entry[],
): Promise<readonly Entry[] | undefined> {
  await createRecordIfAbsent(store, key, [], nowMs);
  const held = await store.acquire(key, { owner, nowMs, leaseMs: WRITE_LEASE_MS });
  if (held === undefined) return undefined;
  const input = update((held.record.input ?? []) as readonly Entry[]);
  const change = { status: 'continued', input, seed: held.record.seed, version: CONTROLLER_FORMAT_VERSION } as const;
  const fence = { epoch: held.epoch, expectedVersion: held.writeVersion, nowMs };
  await store.write(key, { ...fence, entries: [], consumed: [], outgoing: [], change, release: { seen: 0 } });
  return input;
}
