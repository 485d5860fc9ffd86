// Who deletes which workflow records, and how bad records are listed and deleted, on every store.
import { Runtime, aesGcmCodec, consoleLogger, days, hours, type WorkflowCodec } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import {
  defineWorkflow,
  memoryWorkflowStore,
  type WorkflowStore,
  type Workflows,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { workflowKeyFindings } from '../../../src/tools/operations/doctor/workflow-key-findings.js';
import { withPayloadCodec } from '../../../src/workflow/storage/encoded-store.js';
import { isPostgresRun } from '../../support/workflow/every-store.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';

const base = { version: 1, input: z.string() };
const payment = defineWorkflow({ ...base, name: 'payment', run: async () => 'paid' });
const waiter = defineWorkflow({
  ...base,
  name: 'waiter',
  limits: { concurrency: 1 },
  run: (flow) => flow.signal('go'),
});
const YEARLY = { cron: '0 0 1 7 *', input: 'x' };
const RARE_SCANS = { scanIntervalMs: hours(1) };

function codecOf(id: string, fill: number): WorkflowCodec {
  return aesGcmCodec({ keys: { [id]: new Uint8Array(32).fill(fill) }, encryptWith: id });
}

async function workerWith(fleet: VirtualFleet, workflowCodec: WorkflowCodec, options: Partial<WorkflowsOptions> = {}) {
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({
    transport: embedded({ broker: fleet.broker }),
    handlers: [],
    logger,
    workflowCodec,
  });
  onTestFinished(async () => {
    await runtime.close();
  });
  return { runtime, workflows: await fleet.worker(options.definitions ?? [payment], { runtime, ...options }) };
}

async function openStore(fleet: VirtualFleet): Promise<WorkflowStore> {
  const store = fleet.newStore();
  await store.open();
  return store;
}

/** Leaves out the namespaces, which a store in memory does not record. */
async function recordsIn(store: WorkflowStore) {
  return (await store.list({ limit: 5_000 })).filter(({ name }) => !/^pulsework\/(namespaces|seeds)\//.test(name));
}

async function namesIn(store: WorkflowStore): Promise<string[]> {
  return (await recordsIn(store)).map(({ name }) => name).sort();
}

inVirtualTime('a worker purges all expired workflows of its own types at once, and no others', async (fleet) => {
  const store = await openStore(fleet);
  const nowMs = fleet.clock.now() - days(1);
  const keys = Array.from({ length: 1_101 }, (_, n) => ({ name: n === 0 ? 'other' : 'payment', id: String(n) }));
  const finish = async (key: (typeof keys)[number]): Promise<void> => {
    await store.start(key, { version: 1, seed: 's', attributes: {} }, nowMs);
    const { epoch, writeVersion } = (await store.acquire(key, { owner: 'test', nowMs, leaseMs: 1 }))!;
    const nothing = { entries: [], consumed: [], outgoing: [] };
    await store.write(key, {
      epoch,
      expectedVersion: writeVersion,
      nowMs,
      ...nothing,
      change: { status: 'completed' },
    });
  };
  await Promise.all(keys.map(finish));
  await fleet.worker([payment], { retentionMs: 1_000 });
  await fleet.advanceBy(100);

  expect(await namesIn(store)).toEqual(['other']);
});

inVirtualTime('a schedule that is set while a worker deletes its record survives', async (fleet) => {
  const inner = fleet.newStore();
  const racing = new Set(['write', 'delete']);
  const setOnce = async (call: string, id: string): Promise<void> => {
    if (id === call && racing.delete(call)) await schedules.set(payment, id, YEARLY);
  };
  const store = storeWith(inner, {
    async write(key, write) {
      if (write.change.status === 'completed') await setOnce('write', key.id);
      return inner.write(key, write);
    },
    delete: (key) => setOnce('delete', key.id).then(() => inner.delete(key)),
  });
  const { schedules } = await fleet.worker([payment], { store, retentionMs: hours(1), ...RARE_SCANS });
  for (const id of ['write', 'delete', 'gone']) {
    await schedules.set(payment, id, YEARLY);
    await schedules.delete(payment, id);
  }
  await fleet.advanceBy(hours(1) + 1_000);

  expect(racing.size).toBe(0);
  expect((await schedules.list()).map(({ id }) => id).sort()).toEqual(['delete', 'write']);
  expect(await namesIn(inner)).toEqual(['pulsework/schedule/payment', 'pulsework/schedule/payment']);
});

inVirtualTime('an unused controller of 1.0.0 is deleted', async (fleet) => {
  const store = await openStore(fleet);
  const deleted = {
    version: 1,
    seed: 'controller',
    input: { paused: false, queued: [], starting: [] },
    attributes: {},
  };
  await store.start({ name: 'pulsework/schedule/payment', id: 'old' }, deleted, fleet.clock.now() - days(9));
  expect(await namesIn(store)).toHaveLength(1);

  await fleet.worker([payment], RARE_SCANS);
  await fleet.advanceBy(hours(23));
  expect(await namesIn(store)).toEqual([]);
});

inVirtualTime('a limiter that holds a permit outlives the retention', async (fleet) => {
  const workflows = await fleet.worker([waiter], { retentionMs: hours(1), ...RARE_SCANS });
  await workflows.start(waiter, { id: 'first', input: '' });
  await fleet.advanceBy(hours(3));
  const second = await workflows.start(waiter, { id: 'second', input: '' });
  await fleet.advanceBy(1_000);

  expect((await second.describe())?.waits).toMatchObject([{ limiter: 'type' }]);
});

inVirtualTime('purge deletes everything of a removed type, and rejects a registered one', async (fleet) => {
  const old = await fleet.worker([waiter, payment]);
  await old.schedules.set(waiter, 'yearly', YEARLY);
  await old.start(payment, { id: 'kept', input: '' });
  for (const id of ['a', 'b']) await old.start(waiter, { id, input: '' });
  await fleet.advanceBy(1_000);
  await fleet.stopWorkers();
  const workflows = await fleet.worker([payment]);

  await expect(workflows.purge('payment')).rejects.toThrow('still registered');
  expect(await workflows.purge('waiter')).toBe(2);
  expect(await namesIn(await openStore(fleet))).toEqual(['payment']);
});

inVirtualTime('a worker deletes a query that no worker has answered for a day', async (fleet) => {
  const store = await openStore(fleet);
  const unknownVersion = { version: 7, seed: 'query', attributes: {} };
  await store.start({ name: 'pulsework/query/payment', id: 'old' }, unknownVersion, fleet.clock.now() - days(2));
  await store.start({ name: 'pulsework/query/payment', id: 'new' }, unknownVersion, fleet.clock.now());
  await fleet.worker([payment]);
  await fleet.advanceBy(100);

  expect(await recordsIn(store)).toMatchObject([{ id: 'new' }]);
});

inVirtualTime('records whose key is lost are listed, reported by doctor and deleted', async (fleet) => {
  const before = await workerWith(fleet, codecOf('k1', 1));
  await before.workflows.schedules.set(payment, 'lost', YEARLY);
  await before.workflows.start(payment, { id: 'finished', input: '' });
  await fleet.advanceBy(100);
  await before.workflows.start(payment, { id: 'other', input: '' });
  await fleet.advanceBy(100);
  await before.runtime.drain();
  const { workflows } = await workerWith(fleet, codecOf('k2', 2));
  await workflows.schedules.set(payment, 'new', YEARLY);
  await fleet.advanceBy(100);
  const diagnose = (workflowCodec: WorkflowCodec) =>
    workflowKeyFindings({ workflowCodec, workflows: { store: fleet.newStore(), definitions: [payment] } });

  expect(await workflows.list()).toHaveLength(2);
  expect(await workflows.schedules.list()).toMatchObject([
    { id: 'lost', error: expect.stringContaining('"k1"') },
    { id: 'new', ...YEARLY },
  ]);
  expect(await diagnose(codecOf('k2', 2))).toMatchObject([
    { status: 'error', message: expect.stringMatching(/add that key/) },
  ]);
  expect(await workflows.schedules.delete(payment, 'lost')).toBe(true);
  expect([await workflows.delete(payment, 'finished'), await workflows.purge('payment', 'other')]).toEqual([true, 1]);
  expect(await diagnose(codecOf('k2', 2))).toMatchObject([{ status: 'ok' }]);
  expect(await diagnose(codecOf('k2', 3))).toMatchObject([
    { status: 'error', message: expect.stringMatching(/"k2" is wrong/) },
  ]);
});

/** Runs `act` with the first key, waits until the controllers have the second, and returns a worker with only that. */
async function removeKeyTooEarly(
  fleet: VirtualFleet,
  options: Partial<WorkflowsOptions>,
  act: (old: Workflows) => Promise<unknown>,
) {
  const keys = { k1: new Uint8Array(32).fill(1), k2: new Uint8Array(32).fill(2) };
  const settings = { ...RARE_SCANS, retentionMs: hours(8), ...options };
  const first = await workerWith(fleet, codecOf('k1', 1), settings);
  await act(first.workflows);
  await fleet.advanceBy(1_000);
  await first.runtime.drain();
  const second = await workerWith(fleet, aesGcmCodec({ keys, encryptWith: 'k2' }), settings);
  await fleet.advanceBy(hours(3) + 1_000);
  await second.runtime.drain();
  return (await workerWith(fleet, codecOf('k2', 2), settings)).workflows;
}

inVirtualTime('an unreadable workflow keeps its permit, and its limiter serves the others', async (fleet) => {
  const pair = defineWorkflow({ ...base, name: 'pair', limits: { concurrency: 2 }, run: (flow) => flow.signal('go') });
  const workflows = await removeKeyTooEarly(fleet, { definitions: [pair] }, (old) =>
    old.start(pair, { id: 'lost', input: '' }),
  );
  await fleet.advanceBy(hours(1));
  const first = await workflows.start(pair, { id: 'a', input: '' });
  const second = await workflows.start(pair, { id: 'b', input: '' });
  await fleet.advanceBy(1_000);
  expect((await first.describe())?.waits).toMatchObject([{ name: 'go' }]);
  expect((await second.describe())?.waits).toMatchObject([{ limiter: 'type' }]);

  await first.signal('go');
  await fleet.advanceBy(2_000);
  expect((await second.describe())?.waits).toMatchObject([{ name: 'go' }]);
});

inVirtualTime('a schedule ticks although its previous workflow is unreadable', async (fleet) => {
  const workflows = await removeKeyTooEarly(fleet, {}, async ({ schedules }) => {
    await schedules.set(payment, 'daily', { cron: '0 4 * * *', overlap: 'skip', input: '' });
    await schedules.trigger(payment, 'daily');
  });
  await fleet.advanceBy(hours(2));

  expect(await workflows.list()).toMatchObject([{ status: 'completed' }, { id: 'daily@2026-01-01T04:00:00.000Z' }]);
});

if (!isPostgresRun()) {
  test('doctor finds an old key behind many finished workflows that do not need it', async () => {
    const store = memoryWorkflowStore();
    await store.open();
    for (let n = 0; n < 600; n++) await store.restore({ record: storedRecord('payment', n), journal: [] });
    const later = storedRecord('payment', days(1), { input: 'x' });
    await withPayloadCodec(store, codecOf('k1', 1)).restore({ record: later, journal: [] });
    const keys = { k1: new Uint8Array(32).fill(1), k2: new Uint8Array(32).fill(2) };
    const workflowCodec = aesGcmCodec({ keys, encryptWith: 'k2' });

    expect(await workflowKeyFindings({ workflowCodec, workflows: { store, definitions: [payment] } })).toMatchObject([
      { status: 'warning', message: expect.stringContaining('"k1" is still needed') },
    ]);
  });
}

inVirtualTime('a record can be removed while a worker holds its lease', async (fleet) => {
  const store = await openStore(fleet);
  const key = { name: 'pulsework/schedule/payment', id: 'held' };
  const nowMs = fleet.clock.now();
  const schedules = WorkflowRecords.of(store, { clock: fleet.clock }).controllers('schedule');
  await schedules.send(key, { eventId: 'first', command: {}, nowMs }, {});
  await store.acquire(key, { owner: 'worker', nowMs, leaseMs: hours(1) });

  expect([await schedules.remove(key), await schedules.remove(key)]).toEqual([true, false]);
});

inVirtualTime('a schedule with a date and a time zone fires once, at that local time', async (fleet) => {
  const workflows = await fleet.worker([payment], RARE_SCANS);
  const launch = { cron: '2026-01-01T02:00:00', timeZone: 'Europe/Berlin', input: '' };
  await workflows.schedules.set(payment, 'launch', launch);
  expect(await workflows.schedules.list()).toMatchObject([{ nextMs: Date.UTC(2026, 0, 1, 1) }]);
  await fleet.advanceBy(hours(3));

  expect(await workflows.list()).toMatchObject([{ id: 'launch@2026-01-01T01:00:00.000Z', status: 'completed' }]);
  expect(await workflows.schedules.delete(payment, 'launch')).toBe(true);
});
