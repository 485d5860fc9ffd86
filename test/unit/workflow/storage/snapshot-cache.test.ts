// How much of a long journal or inbox each call fetches from the store, and what it returns after another process has
// replaced, taken or deleted the workflow.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { WorkflowKey, WorkflowSnapshot, WorkflowStore } from '../../../../src/ports/workflow/workflow-store.js';
import { sqliteWorkflowStore } from '../../../../src/sqlite.js';
import { memoryWorkflowStore } from '../../../../src/workflow.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { SnapshotCache, type SnapshotReader } from '../../../../src/workflow/storage/snapshot-cache.js';
import { createRecordWrite } from '../../../../src/workflow/storage/stored-records.js';
import { builtRun, completed, signalEvent } from '../../../support/workflow/built-runs.js';

const JOB = { name: 'job', id: 'a' };
const LEASE = { owner: 'me', nowMs: 100_000, leaseMs: 1_000 };

interface History {
  readonly key?: WorkflowKey;
  readonly entries?: number;
  readonly events?: number;
  readonly consumed?: number[];
  readonly seed?: string;
  readonly signal?: string;
  /** Marks the first entry, and all events. */
  readonly mark?: string;
  readonly store?: WorkflowStore;
}

/** The last entry has a row of its own. */
async function storeOf({ store = memoryWorkflowStore(), ...history }: History) {
  const { key = JOB, entries = 64, events = 16, consumed = [], seed = 'first', signal, mark = 'old' } = history;
  const journal = Array.from({ length: entries }, (_, at) => completed(at, { value: at === 0 ? mark : at }));
  const inbox = Array.from({ length: events }, (_, n) => ({ ...signalEvent(`e${n}`, signal), payload: mark }));
  await store.open();
  await store.restore({ ...builtRun('running', journal.slice(0, -1), [], { ...key, seed }), inbox });
  const acquired = await store.acquire(key, { owner: 'other', nowMs: 0, leaseMs: 1 });
  const write = createRecordWrite(acquired!, 0, { change: { status: 'running', waits: [] } });
  await store.write(key, { ...write, entries: journal.slice(-1), consumed });
  return store;
}

/** A test replaces `database.store`, as a restore of the database would. */
async function cached(history: History = {}, { maxBytes = 2 ** 20, ignoresSince = false } = {}) {
  const database = { store: await storeOf(history) };
  const fetched: string[] = [];
  const count = <T extends WorkflowSnapshot>(snapshot: T | undefined) => {
    fetched.push(`${snapshot?.journal.length} + ${snapshot?.inbox.length}`);
    return snapshot;
  };
  const reader: SnapshotReader = {
    acquire: (...args) => database.store.acquire(...args).then(count),
    read: (key, limits) => database.store.read(key, ignoresSince ? undefined : limits).then(count),
    inbox: (...args) => database.store.inbox(...args),
  };
  const cache = new SnapshotCache(reader, maxBytes);
  for (let repeat = 0; repeat < 2; repeat++) await cache.read(history.key ?? JOB);
  fetched.length = 0;
  return { database, store: database.store, cache, fetched };
}

it.each<[string, History, string]>([
  ['both are long', {}, '1 + 1'],
  ['the journal is short', { entries: 63 }, '63 + 1'],
  ['the inbox is short', { events: 15 }, '1 + 15'],
  ['both are short', { entries: 63, events: 15 }, '63 + 15'],
  ['events in the middle were consumed', { events: 20, consumed: [3, 4, 9] }, '1 + 1'],
  ['the record is a controller', { key: recordKeyOf('limiter', 'job', 'a') }, '64 + 16'],
])('a repeated read makes one call, for the entries and events that it lacks, if %s', async (_, history, expected) => {
  const { store, cache, fetched } = await cached(history);
  const { key = JOB } = history;

  expect([await cache.read(key), fetched]).toEqual([await store.read(key), [expected]]);
});

it.each<[string, History, boolean, string[]]>([
  ['a long journal and inbox', {}, false, ['0 + 0', '1 + 1']],
  ['a long inbox', { entries: 10 }, false, ['10 + 0', '0 + 1']],
  ['a long journal', { events: 2 }, false, ['0 + 2', '1 + 2']],
  ['a short history', { entries: 10, events: 2 }, false, ['10 + 2']],
  ['a long inbox, and a journal that the worker has', {}, true, ['0 + 0', '0 + 1']],
  ['a short inbox, and a journal that the worker has', { events: 2 }, true, ['0 + 2']],
])('the lease of a workflow with %s fetches only what is new', async (_, history, isKnown, expected) => {
  const { store, cache, fetched } = await cached(history);
  const { journal, inbox, writeVersion } = (await store.acquire(JOB, { ...LEASE, leaseMs: 0 }))!;
  const known = isKnown ? { seed: 'first', writeVersion } : undefined;

  expect(await cache.acquire(JOB, { ...LEASE, known })).toMatchObject({ journal: isKnown ? [] : journal, inbox });
  expect(fetched).toEqual(expected);
});

it('a read of the inbox fetches no entry, and leaves the journal in the cache', async () => {
  const { store, cache, fetched } = await cached();

  expect(await cache.inbox(JOB, 0)).toEqual(await store.inbox(JOB, 0));
  expect(await cache.inbox(JOB, 14)).toMatchObject([{ seq: 15 }, { seq: 16 }]);
  await cache.read(JOB);
  expect(fetched).toEqual(['0 + 1', '1 + 1']);
});

it('a search goes to the store, and returns only its matches', async () => {
  const { store, cache } = await cached();
  const limits = { matching: [{ contains: '"e7"' }] };

  expect(await cache.read(JOB, limits)).toEqual(await store.read(JOB, limits));
});

it.each<[string, History, History, string[]]>([
  ['the journal of another run', {}, { seed: 'second' }, ['1 + 1', '64 + 1']],
  ['other events', {}, { signal: 'other' }, ['1 + 1', '1 + 16']],
  ['an event that had been consumed', { events: 17, consumed: [1] }, { events: 17 }, ['1 + 1', '1 + 17']],
  ['an empty inbox', {}, { events: 0 }, ['1 + 0']],
])('after a restore with %s, only that part is read again', async (_, before, after, expected) => {
  const { database, cache, fetched } = await cached(before);
  database.store = await storeOf(after);

  expect([await cache.read(JOB), fetched]).toEqual([await database.store.read(JOB), expected]);
});

it.each<[string, History, Parameters<typeof cached>[1]]>([
  ['the store always returns everything', {}, { ignoresSince: true }],
  ['the history is larger than the cache', {}, { maxBytes: 4_000 }],
])('a lease needs no second call if %s', async (_, history, options) => {
  const { cache, fetched } = await cached(history, options);
  await cache.acquire(JOB, LEASE);

  expect(fetched).toEqual(['64 + 16']);
});

it('a lease needs no second call once the history has become short', async () => {
  const { database, cache, fetched } = await cached();
  database.store = await storeOf({ entries: 5, events: 2, seed: 'second' });
  await cache.read(JOB);
  fetched.length = 0;
  await cache.acquire(JOB, LEASE);

  expect(fetched).toEqual(['5 + 2']);
});

it.each<[string, History]>([
  ['another run with the same last entry', { seed: 'second', mark: 'new' }],
  ['a shorter journal', { entries: 10 }],
  ['a longer inbox', { events: 30, seed: 'second', mark: 'new' }],
  ['an inbox with other events', { entries: 10, mark: 'new' }],
])('a read returns what the store has after a restore of %s', async (_, history) => {
  const { database, cache } = await cached();
  database.store = await storeOf(history);

  expect(await cache.read(JOB)).toEqual(await database.store.read(JOB));
});

it('a deleted workflow is not read from the cache', async () => {
  const { database, cache } = await cached();
  database.store = memoryWorkflowStore();
  await database.store.open();

  expect([await cache.read(JOB), await cache.inbox(JOB, 0)]).toEqual([undefined, []]);
});

it('a workflow that another worker has leased is not acquired', async () => {
  const { store, cache } = await cached();
  await store.acquire(JOB, { ...LEASE, owner: 'other' });

  expect(await cache.acquire(JOB, LEASE)).toBeUndefined();
});

it('a lease is lost if the run is replaced between the acquisition and the read of its journal', async () => {
  const { database, store, cache } = await cached();
  const acquire = store.acquire.bind(store);
  vi.spyOn(store, 'acquire').mockImplementation(async (...args) => {
    const acquired = await acquire(...args);
    database.store = await storeOf({ seed: 'second' });
    return acquired;
  });

  await expect(cache.acquire(JOB, LEASE)).rejects.toThrow('another process has taken it over');
});

it('a journal above the limit of the reader is left out, although the cache has it', async () => {
  // The memory store ignores the limit.
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-snapshots-'));
  const store = sqliteWorkflowStore({ path: join(dir, 'workflows.db') });
  onTestFinished(() => store.close().finally(() => rmSync(dir, { recursive: true, force: true })));
  const { cache } = await cached({ store });
  const whole = (await store.read(JOB))!;
  const { omittedJournalBytes } = (await store.read(JOB, { maxJournalBytes: 10 }))!;
  const read = vi.spyOn(store, 'read');

  expect(omittedJournalBytes).toBeGreaterThan(10);
  expect(await cache.read(JOB, { maxJournalBytes: 10 })).toEqual({ ...whole, journal: [], omittedJournalBytes });
  expect(await cache.read(JOB)).toEqual(whole);
  // Each read has asked once, and only for the entries that follow the cached ones.
  expect(read.mock.calls.map(([, limits]) => limits!.since!.journalSeq > 0)).toEqual([true, true]);
});
