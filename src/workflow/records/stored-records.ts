// Lists and deletes store records without decoding them, so that it also works for a record whose key is lost.
import { days } from '../../core/base/options.js';
import { isUnreadableData } from '../../core/records/workflow-codec.js';
import type { WorkflowFilter, WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import { unsupportedByStoreError } from '../define/workflow-errors.js';

const PAGE_SIZE = 100;
/** Longer than any lease. */
const LEASE_OVERRIDE_MS = days(365);

/** Maps the result of `withPayloadCodec` to the store that it wraps. */
export const storeBehindCodec: WeakMap<WorkflowStore, WorkflowStore> = new WeakMap();

export type CallStore = <T>(what: string, call: (store: WorkflowStore) => Promise<T>) => Promise<T>;

export function withoutCodec(store: WorkflowStore): WorkflowStore {
  return storeBehindCodec.get(store) ?? store;
}

/** Like `store.get`, but an unreadable record comes without its values, and its `error` says why. */
export async function getRecordOrOutline(store: WorkflowStore, key: WorkflowKey): Promise<WorkflowRecord | undefined> {
  try {
    return await store.get(key);
  } catch (error) {
    if (!isUnreadableData(error)) throw error;
    const record = await withoutCodec(store).get(key);
    if (record === undefined) return undefined;
    const { input: _input, result: _result, ...outline } = record;
    return { ...outline, waits: [], error: { name: 'Error', message: error.message } };
  }
}

/** Yields pages of undecoded records, oldest first. */
export async function* listStoredRecords(
  callStore: CallStore,
  filter: Omit<WorkflowFilter, 'after' | 'limit' | 'order'>,
): AsyncGenerator<readonly WorkflowRecord[]> {
  let after: WorkflowRecord | undefined;
  do {
    const request = { ...filter, after, limit: PAGE_SIZE };
    const page = await callStore('listing workflows', (store) => withoutCodec(store).list(request));
    yield page;
    after = page[PAGE_SIZE - 1];
  } while (after !== undefined);
}

/**
 * Deletes a record in any state. A worker that runs it loses its lease.
 * @returns false if it does not exist
 * @throws PulseworkError NOT_SUPPORTED if the store cannot delete
 */
export async function removeRecord(given: WorkflowStore, key: WorkflowKey, nowMs: number): Promise<boolean> {
  const store = withoutCodec(given);
  if (store.delete === undefined) throw unsupportedByStoreError(store.name, 'deletion', 'delete');
  if (await store.delete(key)) return true;
  // The negative duration makes the lease end now, in case this process goes no further.
  const lease = { owner: 'removal', nowMs: nowMs + LEASE_OVERRIDE_MS, leaseMs: -LEASE_OVERRIDE_MS };
  const held = await store.acquire(key, lease);
  if (held !== undefined) {
    const fence = { epoch: held.epoch, expectedVersion: held.writeVersion, nowMs };
    await store.write(key, { ...fence, entries: [], consumed: [], outgoing: [], change: { status: 'terminated' } });
  }
  return store.delete(key);
}
