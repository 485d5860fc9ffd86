// Details of the built-in workflow stores that the conformance cases leave open.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createInitialState } from '../../../src/ports/workflow-state.js';
import type { WorkflowEvent, WorkflowRecord, WorkflowStore } from '../../../src/ports/workflow-store.js';
import { sqliteWorkflowStore } from '../../../src/sqlite.js';
import { memoryWorkflowStore } from '../../../src/workflow.js';
import { toEarlyCancellation } from '../../../src/workflow/records/inbox-item.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

const KEY = { name: 'job', id: 'a' };
const NEW = { version: 1, seed: 's', attributes: {}, input: { n: 1 } };

const signal = (eventId: string): WorkflowEvent => ({ kind: 'signal', name: 'go', eventId });

function onSqlite(): WorkflowStore {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-workflows-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return sqliteWorkflowStore({ path: join(folder, 'workflows.db') });
}

describe.each([
  ['memory', memoryWorkflowStore],
  ['SQLite', onSqlite],
])('the %s store', (_, create) => {
  async function open() {
    const store = closedAfterTest(create());
    await store.open();
    return store;
  }

  it('gives a fork the buffered signals, but none that has expired, repeats an event or cancels a start', async () => {
    const store = await open();
    const cancel = toEarlyCancellation({ kind: 'cancel', eventId: 'cancel' });
    await store.append(KEY, signal('expired'), { nowMs: 0, keepMs: 100 });
    for (const event of [signal('kept'), signal('early'), cancel])
      await store.append(KEY, event, { nowMs: 0, keepMs: 101 });
    await store.restore?.({ record: createInitialState(KEY, NEW, 100), journal: [], inbox: [signal('kept')] });

    expect((await store.inbox(KEY, 0)).map(({ eventId }) => eventId)).toEqual(['kept', 'early']);
  });

  it('reports an expired signal under its own id, even if that begins with a quote', async () => {
    const [store, key] = [await open(), { name: 'job', id: '"a"' }];
    await store.append(key, signal('e'), { nowMs: 0, keepMs: 1 });

    expect(await store.takeExpiredSignals?.(1, 10)).toMatchObject([{ key }]);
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
    for (const record of records) await store.restore?.({ record, journal: [] });

    expect(await store.countAhead?.(records[3]!)).toBe(1);
  });
});
