// The store calls that several kinds of record share.
import { PulseworkError } from '../../core/base/errors.js';
import { days } from '../../core/base/options.js';
import type {
  AcquiredWorkflow,
  WorkflowEvent,
  WorkflowFilter,
  WorkflowKey,
  WorkflowRecord,
  WorkflowStore,
  WorkflowWrite,
} from '../../ports/workflow/workflow-store.js';
import { RECORD_FORMAT_VERSION } from './internal/record-kinds.js';
import type { StoreConnection } from './store-calls.js';

const PAGE_SIZE = 100;
/** Longer than any lease. */
const LEASE_OVERRIDE_MS = days(365);

/** The seed of an internal record has no meaning. */
export const INTERNAL_RECORD_SEED = 'controller';

/** Has no effect if the record exists. */
export async function createRecordIfAbsent(
  store: WorkflowStore,
  key: WorkflowKey,
  state: unknown,
  nowMs: number,
  attributes: Readonly<Record<string, string>> = {},
): Promise<void> {
  await store.start(
    key,
    { version: RECORD_FORMAT_VERSION, input: state, seed: INTERNAL_RECORD_SEED, attributes },
    nowMs,
  );
}

/** A write that changes only the record, under a lease that was just acquired. */
export function createRecordWrite(
  { epoch, writeVersion }: AcquiredWorkflow,
  nowMs: number,
  write: Pick<WorkflowWrite, 'change' | 'release'>,
): WorkflowWrite {
  return { epoch, expectedVersion: writeVersion, nowMs, entries: [], consumed: [], outgoing: [], ...write };
}

/**
 * Deletes a record in any state, without decoding it. A worker that runs it loses its lease.
 * @returns false if it does not exist
 */
export async function removeRecord(connection: StoreConnection, key: WorkflowKey): Promise<boolean> {
  if (await connection.plain.delete(key)) return true;
  await endRecord(connection, key);
  return connection.plain.delete(key);
}

/** Terminates a record, whoever has leased it. */
export async function endRecord({ plain, now }: StoreConnection, key: WorkflowKey): Promise<void> {
  const nowMs = now();
  // The negative duration makes the lease end now, in case this process goes no further.
  const lease = { owner: 'removal', nowMs: nowMs + LEASE_OVERRIDE_MS, leaseMs: -LEASE_OVERRIDE_MS };
  // The journal and the inbox are left out, because they may be damaged.
  const held = await plain.acquire(key, { ...lease, omits: { journal: true, inbox: true } });
  if (held !== undefined) await plain.write(key, createRecordWrite(held, nowMs, { change: { status: 'terminated' } }));
}

export function ignoreLostLease(error: unknown): undefined {
  if (!(error instanceof PulseworkError) || error.code !== 'WORKFLOW_LEASE_LOST') throw error;
}

/** Whether the store has buffered this signal. A copy that is dated 0 and expires at once counts for nothing itself. */
export async function isBuffered(store: WorkflowStore, key: WorkflowKey, signal: WorkflowEvent): Promise<boolean> {
  return (await store.append(key, signal, { nowMs: 0, keepMs: 0 })) === 'known';
}

export async function* pagesOf(
  filter: Omit<WorkflowFilter, 'after' | 'limit'>,
  list: (request: WorkflowFilter) => Promise<readonly WorkflowRecord[]>,
): AsyncGenerator<readonly WorkflowRecord[]> {
  let after: WorkflowRecord | undefined;
  do {
    const page = await list({ ...filter, after, limit: PAGE_SIZE });
    yield page;
    after = page[PAGE_SIZE - 1];
  } while (after !== undefined);
}
