// The cache of long journals and inboxes, when another process has replaced, taken or deleted the workflow.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { createInitialState } from '../../../src/ports/workflow-state.js';
import { SnapshotCache, type SnapshotReader } from '../../../src/workflow/records/snapshot-cache.js';

const KEY = { name: 'job', id: 'a' };
const LEASE = { owner: 'a', nowMs: 0, leaseMs: 1_000 };

interface History {
  readonly entries?: number;
  readonly events?: number;
  readonly seed?: string;
  /** Marks the first entry, and all events. */
  readonly mark?: string;
  readonly store?: WorkflowStore;
}

async function storeOf({
  entries = 64,
  events = 16,
  seed = 'first',
  mark = 'old',
  store = memoryWorkflowStore(),
}: History) {
  await store.open();
  await store.restore!({
    record: createInitialState(KEY, { version: 1, seed, attributes: {} }, 0),
    journal: Array.from({ length: entries }, (_, at) => ({
      kind: 'completed',
      at,
      atMs: 0,
      value: at === 0 ? mark : at,
    })),
    inbox: Array.from({ length: events }, (_, at) => ({ kind: 'signal', eventId: `e${at}`, payload: mark })),
  });
  return store;
}

/** A test replaces `database.store`, as a restore of the database would. */
async function cached(history: History = {}) {
  const database = { store: await storeOf(history) };
  const reader: SnapshotReader = {
    acquire: (...args) => database.store.acquire(...args),
    read: (...args) => database.store.read(...args),
    inbox: (...args) => database.store.inbox(...args),
  };
  const cache = new SnapshotCache(reader, 2 ** 20);
  for (let repeat = 0; repeat < 2; repeat++) await cache.read(KEY);
  return { database, store: database.store, cache };
}

it.each([
  [{ entries: 63, events: 15 }, [63, 15]],
  [{ entries: 63, events: 16 }, [63, 1]],
  [{ entries: 64, events: 15 }, [expect.any(Number), 15]],
])('a repeated read of %j fetches only the short parts in full', async (history, fetched) => {
  const { store, cache } = await cached(history);
  const whole = await store.read(KEY);
  const read = vi.spyOn(store, 'read');

  expect(await cache.read(KEY)).toEqual(whole);
  const { journal, inbox } = (await read.mock.results[0]!.value) as NonNullable<typeof whole>;
  expect([journal.length, inbox.length]).toEqual(fetched);
});

it.each<[string, History]>([
  ['another run with the same last entry', { seed: 'second', mark: 'new' }],
  ['a shorter journal', { entries: 10 }],
  ['a longer inbox', { events: 30, seed: 'second', mark: 'new' }],
  ['an inbox with other events', { entries: 10, mark: 'new' }],
  ['no events', { events: 0 }],
])('a read returns what the store has after a restore of %s', async (_, history) => {
  const { database, cache } = await cached();
  database.store = await storeOf(history);

  expect(await cache.read(KEY)).toEqual(await database.store.read(KEY));
});

it('a deleted workflow is not read from the cache', async () => {
  const { database, cache } = await cached();
  database.store = memoryWorkflowStore();
  await database.store.open();

  expect([await cache.read(KEY), await cache.inbox(KEY, 0)]).toEqual([undefined, []]);
});

it('a workflow that another worker has leased is not acquired', async () => {
  const { store, cache } = await cached();
  await store.acquire(KEY, { ...LEASE, owner: 'other' });

  expect(await cache.acquire(KEY, LEASE)).toBeUndefined();
});

it('a lease is lost if the run is replaced between the acquisition and the read of its journal', async () => {
  const { database, store, cache } = await cached();
  const acquire = store.acquire.bind(store);
  vi.spyOn(store, 'acquire').mockImplementation(async (...args) => {
    const acquired = await acquire(...args);
    database.store = await storeOf({ seed: 'second' });
    return acquired;
  });

  await expect(cache.acquire(KEY, LEASE)).rejects.toThrow('another process has taken it over');
});

it('a journal above the limit of the reader is left out, although the cache has it', async () => {
  // The memory store ignores the limit.
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-snapshots-'));
  const store = sqliteWorkflowStore({ path: join(dir, 'workflows.db') });
  onTestFinished(() => store.close().finally(() => rmSync(dir, { recursive: true, force: true })));
  const { cache } = await cached({ store });
  const whole = (await store.read(KEY))!;
  const { omittedJournalBytes } = (await store.read(KEY, { maxJournalBytes: 10 }))!;
  const read = vi.spyOn(store, 'read');

  expect(omittedJournalBytes).toBeGreaterThan(10);
  expect(await cache.read(KEY, { maxJournalBytes: 10 })).toEqual({ ...whole, journal: [], omittedJournalBytes });
  expect(await cache.read(KEY)).toEqual(whole);
  // Each read has asked once, and only for the entries that follow the cached ones.
  expect(read.mock.calls.map(([, limits]) => limits!.since!.journalSeq > 0)).toEqual([true, true]);
});
