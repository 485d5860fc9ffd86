// Details of the built-in workflow stores that the conformance cases leave open.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createInitialState } from '../../../src/ports/workflow/workflow-state.js';
import type { WorkflowEvent, WorkflowRecord, WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import { sqliteWorkflowStore } from '../../../src/sqlite.js';
import {
  createStepJournalEntry,
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { memoryWorkflowStore } from '../../../src/workflow.js';
import { toEarlyCancellation } from '../../../src/workflow/storage/events/inbox-item.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

const KEY = { name: 'job', id: 'a' };
const NEW = { version: 1, seed: 's', attributes: {}, input: { n: 1 } };

const signal = (eventId: string): WorkflowEvent => ({ kind: 'signal', name: 'go', eventId });

function newSqlitePath(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-workflows-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, 'workflows.db');
}

const onSqlite = (): WorkflowStore => sqliteWorkflowStore({ path: newSqlitePath() });

describe.each([
  ['memory', memoryWorkflowStore],
  ['SQLite', onSqlite],
])('the %s store', (_, create) => {
  async function open() {
    const store = closedAfterTest(create());
    await store.open();
    return store;
  }

  it.each([
    ['the journal', { journal: true, inbox: false }, [0, 1]],
    ['the inbox', { journal: false, inbox: true }, [1, 0]],
  ])('leaves out %s on request when it grants a lease', async (_, omits, lengths) => {
    const store = await open();
    const held = await startAndAcquireLease(store, KEY);
    await store.write(KEY, createWorkflowWrite(held, { entries: [createStepJournalEntry(0)] }));
    await store.append(KEY, signal('e'), { nowMs: 0, keepMs: 0 });

    const acquired = await store.acquire(KEY, { owner: 'two', nowMs: 5_000, leaseMs: 1, omits });

    expect([acquired?.journal.length, acquired?.inbox.length]).toEqual(lengths);
  });

  it('reports no last row for an empty journal, and the known events up to the given one', async () => {
    const store = await open();
    await store.start(KEY, NEW, 0);
    for (const eventId of 'abc') await store.append(KEY, signal(eventId), { nowMs: 0, keepMs: 0 });
    const [a, b = 0] = (await store.inbox(KEY, 0)).map(({ seq }) => seq);

    const snapshot = await store.read(KEY, { since: { journalSeq: 0, inboxSeq: b } });

    expect(snapshot?.positions).toEqual({ lastRowSeq: 0, lastRowLength: 0, inboxRanges: [[a, b]] });
    expect(snapshot?.inbox.map(({ eventId }) => eventId)).toEqual(['b', 'c']);
  });

  it('counts a workflow as waiting for a worker from the moment when it is due', async () => {
    const store = await open();
    await store.start(KEY, NEW, 100);

    expect(await store.count([KEY.name], 100)).toMatchObject([{ waiting: { worker: { count: 1 } } }]);
  });

  it('gives a fork the buffered signals, but none that has expired, repeats an event or cancels a start', async () => {
    const store = await open();
    const cancel = toEarlyCancellation({ kind: 'cancel', eventId: 'cancel' });
    await store.append(KEY, signal('expired'), { nowMs: 0, keepMs: 100 });
    for (const event of [signal('kept'), signal('early'), cancel]) {
      await store.append(KEY, event, { nowMs: 0, keepMs: 101 });
    }
    await store.restore({ record: createInitialState(KEY, NEW, 100), journal: [], inbox: [signal('kept')] });

    expect((await store.inbox(KEY, 0)).map(({ eventId }) => eventId)).toEqual(['kept', 'early']);
  });

  it('reports an expired signal under its own id, even if that begins with a quote', async () => {
    const store = await open();
    const key = { name: 'job', id: '"a"' };
    await store.append(key, signal('e'), { nowMs: 0, keepMs: 1 });

    expect(await store.listExpiredSignals({ nowMs: 1, afterSeq: 0, limit: 10 })).toMatchObject([{ key }]);
  });

  it('counts only the running workflows that wait for the same limiter as ahead in a queue', async () => {
    const store = await open();
    const records = (
      [
        ['x', 'running'],
        ['y', 'running'],
        ['x', 'blocked'],
        ['x', 'running'],
      ] as const
    ).map(([limiter, status], index): WorkflowRecord => ({
      ...createInitialState({ name: 'job', id: `w${index}` }, NEW, index),
      status,
      waits: [{ command: 'signal', name: 'limit', limiter }],
    }));
    for (const record of records) await store.restore({ record, journal: [] });

    expect(await store.countAhead(records[3]!)).toBe(1);
  });
});

it('the SQLite store returns a journal that is exactly as large as the limit', async () => {
  const store = closedAfterTest(onSqlite());
  await store.open();
  const entries = [createStepJournalEntry(0)];
  await store.write(KEY, createWorkflowWrite(await startAndAcquireLease(store, KEY), { entries }));
  const { omittedJournalBytes: bytes } = (await store.read(KEY, { maxJournalBytes: 1 }))!;

  expect([bytes, (await store.read(KEY, { maxJournalBytes: bytes }))?.journal]).toEqual([expect.any(Number), entries]);
});

it('the SQLite store keeps no write of a shared transaction that a failed lease has rolled back', async () => {
  const path = newSqlitePath();
  const store = closedAfterTest(sqliteWorkflowStore({ path }));
  await store.open();
  await store.start(KEY, NEW, 0);
  const database = new Database(path);
  // A full disk can also end the transaction.
  database.exec(`CREATE TRIGGER fail BEFORE UPDATE ON pulsework_workflow WHEN OLD.id = 'a'
    BEGIN SELECT RAISE(ROLLBACK, 'failed'); END`);
  database.close();
  const other = { ...KEY, id: 'b' };

  const results = await Promise.allSettled([
    store.acquire(KEY, { owner: 'one', nowMs: 0, leaseMs: 1 }),
    store.start(other, NEW, 0),
  ]);

  expect(results).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
  expect(await store.get(other)).toBeUndefined();
});
