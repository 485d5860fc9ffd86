// Every store counts the workflows that wait for a worker or a limit, and those ahead of a queued one.
import { expect } from 'vitest';
import type { WorkflowWait } from '../../../src/core/formats/workflow-journal.js';
import type { WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import { onEveryStore } from '../../support/workflow/every-store.js';

interface Standing {
  readonly startedMs?: number;
  readonly wakeMs?: number;
  readonly waits?: readonly WorkflowWait[];
  readonly status?: 'running' | 'stuck' | 'completed';
  readonly input?: unknown;
  readonly name?: string;
}

const queuedFor = (key: string): WorkflowWait[] => [
  { command: 'signal', name: `the limit of key ${JSON.stringify(key)}`, limiter: 'keys-1' },
];

async function withWorkflows(
  store: WorkflowStore,
  all: Readonly<Record<string, Standing>>,
  check: () => Promise<void>,
) {
  await store.open();
  try {
    for (const [
      id,
      { startedMs: nowMs = 0, wakeMs, waits = [], status = 'running', input, name = 'scan' },
    ] of Object.entries(all)) {
      await store.start({ name, id }, { version: 1, seed: id, attributes: {}, input }, nowMs);
      const { epoch, writeVersion } = (await store.acquire({ name, id }, { owner: 'one', nowMs, leaseMs: 1 }))!;
      const write = { epoch, expectedVersion: writeVersion, nowMs, entries: [], consumed: [], outgoing: [] };
      await store.write(
        { name, id },
        { ...write, change: status === 'completed' ? { status } : { status, waits }, release: { seen: 0, wakeMs } },
      );
    }
    await check();
  } finally {
    await store.close();
  }
}

onEveryStore('count reports the waits for a worker and for a limit only if it is given the time', async (fleet) => {
  const store = fleet.newStore();
  const heartbeat = { at: 0, atMs: 0, progress: { name: 'a', limiter: 'type' } };
  const nested = JSON.parse(`${'['.repeat(1_100)}{"limiter":1}${']'.repeat(1_100)}`) as unknown;
  const all: Record<string, Standing> = {
    overdue: { wakeMs: 700 },
    'has its permit': { wakeMs: 900, waits: queuedFor('a') },
    queued: { startedMs: 400, waits: queuedFor('a\u0000\ud800') },
    'queued with a timeout': { startedMs: 600, wakeMs: 5_000, waits: queuedFor('b') },
    sleeping: { wakeMs: 5_000, waits: [{ command: 'sleep', name: '"limiter":' }] },
    'has lookalike values': { input: { waits: queuedFor('a') }, waits: [{ command: 'step', name: 'a', heartbeat }] },
    'has a deep input': { input: nested },
    stuck: { status: 'stuck', wakeMs: 1 },
    ended: { status: 'completed' },
    other: { name: 'other', wakeMs: 1 },
  };
  await withWorkflows(store, all, async () => {
    const count = async (nowMs?: number) => (await store.count(['scan'], nowMs)).toSorted((a, b) => b.count - a.count);
    const running = { name: 'scan', status: 'running', count: 7 };
    const stuck = { name: 'scan', status: 'stuck', count: 1 };

    expect(await count()).toStrictEqual([running, stuck]);
    expect(await count(1_000)).toStrictEqual([
      { ...running, waiting: { worker: { count: 2, oldestMs: 300 }, limit: { count: 2, oldestMs: 600 } } },
      stuck,
    ]);
  });
});

onEveryStore('countAhead counts the earlier starts that wait for the same key', async (fleet) => {
  const store = fleet.newStore();
  const waits = queuedFor('50% "é"\u0000');
  const all: Record<string, Standing> = {
    last: { startedMs: 30, waits },
    first: { startedMs: 10, waits: [...waits, { command: 'step', name: 'a' }] },
    'same time, earlier': { startedMs: 20, waits },
    'same time, after': { startedMs: 20, waits },
    'other key': { waits: queuedFor('50') },
    'other type': { name: 'other', waits },
    admitted: {},
  };
  await withWorkflows(store, all, async () => {
    const ids = ['first', 'same time, earlier', 'same time, after', 'last', 'other key'];
    const ahead = ids.map(async (id) => store.countAhead((await store.get({ name: 'scan', id }))!));

    expect(await Promise.all(ahead)).toEqual([0, 1, 2, 3, 0]);
  });
});
