// A start or an event leases its workflow in its own transaction, and a write claims its own outgoing messages.
import { postgresWorkflowStore } from 'pulsework/postgres';
import type { WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import type { AcquireRequest, AcquiredWorkflow } from '../../../src/ports/workflow/workflow-store.js';
import {
  LEASE_REQUEST,
  NEW_WORKFLOW,
  WORKFLOW_KEY as KEY,
  createSignalEvent,
  createStepJournalEntry,
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { countRoundTrips } from '../../support/servers/postgres/round-trips.js';
import { grantOf, recordsOf, startWithLease } from '../../support/workflow/early-leases.js';

const OTHER = { ...LEASE_REQUEST, owner: 'other' };
const RELEASE = { release: { seen: 0 } };

async function open(postgres: PostgresPlace, pool = postgres.newPool()): Promise<WorkflowStore> {
  const store = closedAfterTest(postgresWorkflowStore({ pool, schema: postgres.schema }));
  await store.open();
  return store;
}

function signal(store: WorkflowStore, eventId: string, request: AcquireRequest = LEASE_REQUEST, payload?: string) {
  const event = createSignalEvent(eventId, payload);
  return grantOf(request, (leaseOffer) => recordsOf(store).inboxes.append(KEY, event, { leaseOffer }));
}

/** Returns a function that writes messages with an offer to claim them, and returns the ids that it has claimed. */
function senderOf(store: WorkflowStore, { record, epoch, writeVersion }: AcquiredWorkflow) {
  let writes = 0;
  return async (ids: readonly string[], heldMessageIds: readonly string[] = []) => {
    const outgoing = ids.map((messageId) => ({ messageId, message: { topic: 'jobs', payload: '', properties: {} } }));
    const write = createWorkflowWrite({ epoch, writeVersion: writeVersion + writes++ }, { outgoing });
    const claimOffer = { ...LEASE_REQUEST, heldMessageIds };
    const { claimed } = await recordsOf(store).leases.write(record, { ...write, claimOffer });
    return claimed?.map(({ messageId }) => messageId);
  };
}

async function claim(store: WorkflowStore, request = OTHER): Promise<readonly string[]> {
  return (await store.takeOutgoing({ ...request, limit: 9 })).map(({ messageId }) => messageId);
}

test('a group of starts and their leases take one round trip', async ({ postgres }) => {
  const pool = postgres.newPool({ max: 1 });
  const takeCount = countRoundTrips(pool);
  const store = await open(postgres, pool);
  await store.start({ ...KEY, id: 'taken' }, NEW_WORKFLOW, 0);
  takeCount();

  const leases = await Promise.all(
    ['a', 'taken', 'b'].map((id) => startWithLease(store, { ...KEY, id }, LEASE_REQUEST)),
  );

  expect(takeCount()).toBe(1);
  expect(leases.map((lease) => lease?.record.id)).toEqual(['a', undefined, 'b']);
  expect(await store.acquire({ ...KEY, id: 'a' }, OTHER)).toBeUndefined();
  expect(await store.acquire({ ...KEY, id: 'taken' }, OTHER)).toBeDefined();
});

test('the lease of a start has the signals that came before it', async ({ postgres }) => {
  const store = await open(postgres);
  await store.append(KEY, createSignalEvent('early'), { nowMs: 0, keepMs: 1_000 });

  expect(await startWithLease(store, KEY, LEASE_REQUEST)).toMatchObject({
    inbox: [{ eventId: 'early' }],
    wasTakenOver: false,
  });
});

test('a start takes no lease on a version that the worker lacks', async ({ postgres }) => {
  const request = { ...LEASE_REQUEST, versions: [{ name: KEY.name, version: 2 }] };

  expect(await startWithLease(await open(postgres), KEY, request)).toBeUndefined();
});

test('an event takes a free or expired lease, but a repeated event takes none', async ({ postgres }) => {
  const store = await open(postgres);
  await startAndAcquireLease(store);
  const later = { ...OTHER, nowMs: 1_000 };

  expect(await signal(store, 'first', OTHER)).toBeUndefined();
  expect(await signal(store, 'first', later)).toBeUndefined();
  const grant = await signal(store, 'second', later);
  expect(grant).toBeDefined();
  expect(await recordsOf(store).leases.acquire(KEY, { ...later, grant })).toMatchObject({
    inbox: [{ eventId: 'first' }, { eventId: 'second' }],
    wasTakenOver: true,
  });
});

test.for([
  { name: 'a long journal', entryCount: 500, payload: '', isCached: false },
  { name: 'a large event', entryCount: 1, payload: 'x'.repeat(20_000), isCached: false },
  { name: 'a journal that has left the cache since the request', entryCount: 1, payload: '', isCached: true },
])('the owner of an early lease receives $name', async ({ entryCount, payload, isCached }, { postgres }) => {
  const store = await open(postgres);
  const entries = Array.from({ length: entryCount }, (_, at) => createStepJournalEntry(at));
  await store.write(KEY, createWorkflowWrite(await startAndAcquireLease(store), { entries, ...RELEASE }));
  const known = isCached ? { seed: NEW_WORKFLOW.seed, writeVersion: 1 } : undefined;

  const grant = await signal(store, 'go', { ...LEASE_REQUEST, known }, payload);

  expect(grant).toBeDefined();
  expect(JSON.stringify(grant).length).toBeLessThan(25_000);
  const acquired = await recordsOf(store).leases.acquire(KEY, { ...LEASE_REQUEST, grant });
  expect(acquired).toMatchObject({ journal: entries, inbox: [{ payload }] });
  expect(acquired).not.toHaveProperty('omittedInboxBytes');
});

test('a write claims its messages only if its owner holds all earlier ones of the workflow', async ({ postgres }) => {
  const store = await open(postgres);
  const send = senderOf(store, await startAndAcquireLease(store));

  expect(await send(['a', 'b'])).toEqual(['a', 'b']);
  expect(await send(['c'], ['a', 'b'])).toEqual(['c']);
  expect(await send(['d'], ['b', 'c'])).toBeUndefined();
  expect(await claim(store)).toEqual([]);
  expect(await claim(store, { ...OTHER, nowMs: 1_000 })).toEqual(['a', 'b', 'c', 'd']);
});

test('a write with a message that is stored already leaves the others to an ordinary claim', async ({ postgres }) => {
  const store = await open(postgres);
  const send = senderOf(store, await startAndAcquireLease(store));
  await send(['a']);

  expect(await send(['a', 'b'], ['a'])).toBeUndefined();
  expect(await claim(store, LEASE_REQUEST)).toEqual(['a', 'b']);
});

test('a write that claims its messages does not read the long queue of another workflow', async ({ postgres }) => {
  const { schema } = postgres;
  const pool = postgres.newPool({ max: 1, idleTimeoutMillis: 0 });
  const store = await open(postgres, pool);
  const sendMany = senderOf(store, await startAndAcquireLease(store, { ...KEY, id: 'fan-out' }));
  await sendMany(Array.from({ length: 5_000 }, (_, n) => `child ${n}`));
  await pool.query(`ANALYZE ${schema}.workflow_outgoing`);
  const send = senderOf(store, await startAndAcquireLease(store));
  const countReadRows = async (): Promise<number> => {
    await pool.query('SELECT pg_stat_force_next_flush()');
    const sql = `SELECT seq_tup_read + idx_tup_fetch AS count FROM pg_stat_user_tables WHERE relid = $1::regclass`;
    return Number((await pool.query<{ count: string }>(sql, [`${schema}.workflow_outgoing`])).rows[0]?.count);
  };
  const before = await countReadRows();

  // The server changes to a generic plan after five calls.
  for (let n = 0; n < 10; n++) {
    expect(await send([`own ${n}`])).toEqual([`own ${n}`]);
    await store.sent([`own ${n}`]);
  }

  expect((await countReadRows()) - before).toBeLessThan(100);
});
