// The recipes of docs/guides/incidents/repair-workflows.md on three workers.
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { hours, minutes, poison, seconds } from 'pulsework';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, signalOn, startOn } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { performBulkAction, type BulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { SHORT_EVENTS, crashAll } from '../support/events.js';
import { ORDERS, orders, placeOrders, receipts, results, startOrders, statuses, withLetters } from '../support/shop.js';
import { ids, outage, running, startFleet } from '../support/story.js';

const order = defineWorkflow({ name: 'order', version: 1, input: z.string(), run: (flow) => flow.signal('paid') });

it.each(['isolateDatabase', 'isolateBroker'] as const)(
  'calls that were confirmed during %s take effect although all workers crash',
  async (isolate) => {
    const fleet = await startFleet(running(order));
    const client = await fleet.connectClient([order]);
    const endOutage = fleet[isolate]();
    const withdrawn = await client.start(order, { id: 'withdrawn', input: '' });
    // Only a start is confirmed without the database. The other calls wait for it.
    if (isolate === 'isolateDatabase') fleet.clock.setTimer(seconds(20), endOutage);
    for (const id of ORDERS) await client.signalWithStart(order, { id, input: id, signal: 'paid', payload: id });
    await withdrawn.cancel();
    if (isolate === 'isolateBroker') await outage(fleet, endOutage);
    await crashAll(fleet);
    expect(await results(fleet, 'order')).toEqual(ORDERS);
    await expect(results(fleet, 'order', ['withdrawn'])).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
  },
);

it('a burst of slow workflows leaves room for another type after a crash', async () => {
  const fleet = await startFleet(({ sleep }) => {
    const slow = defineWorkflow({
      name: 'slow',
      version: 1,
      input: z.string(),
      run: (flow) => flow.step('work', () => sleep(hours(1))),
    });
    return { workflows: { ...running(order, slow).workflows, concurrency: 10 } };
  });
  await startOrders(fleet, 'slow', ids('job', 60));
  await crashAll(fleet);
  await fleet.advanceBy(minutes(1));
  const handle = await fleet.workflows.signalWithStart(order, { id: 'a', input: 'a', signal: 'paid', payload: 'card' });
  expect(await handle.result({ timeoutMs: seconds(10) })).toBe('card');
});

describe('repair a trigger', () => {
  function checkout() {
    const shipped: string[] = [];
    const release = (idOf: (payload: string) => string) =>
      running(
        defineWorkflow({
          name: 'checkout',
          version: 1,
          input: z.string(),
          triggers: [
            startOn(orders, { id: ({ payload }) => idOf(payload) }),
            signalOn(receipts, { signal: 'paid', id: ({ payload }) => payload }),
          ],
          run: (flow) => flow.signal('paid').then(() => flow.step('ship', () => shipped.push(flow.id))),
        }),
      );
    return { shipped, release };
  }

  it('orders that are redriven after the fix find the payments that came first', async () => {
    const { shipped, release } = checkout();
    const fleet = await startFleet(release((payload) => JSON.parse(payload) as string));
    await placeOrders(fleet);
    for (const id of ORDERS) await fleet.publish(receipts, id);
    await fleet.advanceBy(hours(3));
    await fleet.deploy(release(String));
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(1));
    expect(shipped.toSorted()).toEqual(ORDERS);
  });

  it('messages that the broker repeats after the workflows have ended ship and dead-letter nothing', async () => {
    const { shipped, release } = checkout();
    const fleet = await startFleet(release(String));
    fleet.broker.inject({ duplicate: { afterMs: minutes(5) } });
    await placeOrders(fleet);
    for (const id of ORDERS) await fleet.publish(receipts, id);
    await fleet.advanceBy(minutes(6));
    expect([shipped.toSorted(), fleet.deadLetters(orders), fleet.deadLetters(receipts)]).toEqual([ORDERS, [], []]);
  });
});

describe('retry or cancel many workflows', () => {
  /** Lists the workflows, and returns a function that confirms the action. */
  async function select(fleet: TestFleet, action: BulkAction) {
    const operations = () => new WorkflowOperations(fleet.worker(3).runtime);
    const { workflows } = await fleet.run(selectWorkflows(operations(), action, {}));
    return () => fleet.run(performBulkAction(operations(), action, workflows));
  }

  it.each(SHORT_EVENTS)('two operators retry the same orders around %s, and each ships once', async (_, event) => {
    const shipped: string[] = [];
    const release = (ship: (id: string) => unknown) =>
      running(
        defineWorkflow({
          name: 'order',
          version: 1,
          input: z.string(),
          run: (flow, id) => flow.step('ship', () => ship(id)).then(() => flow.sleep('transit', seconds(20))),
        }),
      );
    const fleet = await startFleet(release(() => poison('bug')));
    await startOrders(fleet, 'order');
    await fleet.deploy(release((id) => shipped.push(id)));
    const first = await select(fleet, 'retry');
    const second = await select(fleet, 'retry');
    expect(await first()).toMatchObject({ completed: ORDERS.length });
    await event(fleet);
    expect(await second()).toMatchObject({ completed: 0 });
    await fleet.advanceBy(minutes(2));
    expect([shipped.toSorted(), await statuses(fleet, 'order')]).toEqual([ORDERS, ['completed']]);
  });

  it('a cancellation that failed in a database outage can be repeated, and spares a later order', async () => {
    const fleet = await startFleet(running(order));
    await startOrders(fleet, 'order');
    const confirm = await select(fleet, 'cancel');
    await startOrders(fleet, 'order', ['later']);
    const endOutage = fleet.isolateDatabase();
    await expect(confirm()).rejects.toMatchObject({ code: 'STORE_FAILED' });
    endOutage();
    await confirm();
    await crashAll(fleet);
    await fleet.advanceBy(minutes(1));
    const cancelled = await fleet.workflows.list({ name: 'order', status: 'cancelled' });
    expect(cancelled.map(({ id }) => id).sort()).toEqual(ORDERS);
  });
});

it('after the four steps of a restore, every order is charged and shipped under its earlier key', async () => {
  const effectByKey = new Map<string, string>();
  const checkout = defineWorkflow({
    name: 'checkout',
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: ({ payload }) => payload })],
    async run(flow, id) {
      await flow.step('charge', ({ idempotencyKey }) => void effectByKey.set(idempotencyKey, `charge ${id}`));
      await flow.signal('packed');
      await flow.step('ship', ({ idempotencyKey }) => void effectByKey.set(idempotencyKey, `ship ${id}`));
      return id;
    },
  });
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  let database = memoryWorkflowStore();
  const workflowStore = new Proxy(database, {
    get(_, name) {
      const member: unknown = Reflect.get(database, name);
      return typeof member === 'function' ? (member.bind(database) as unknown) : member;
    },
  });
  const fleet = await startFleet(running(checkout), { workflowStore, workers: 1 });
  const stop = () => fleet.scale(0).then(() => database.close());
  async function startOnFolder(name: string) {
    mkdirSync(join(dir, name), { recursive: true });
    database = sqliteWorkflowStore({ path: join(dir, name, 'workflows.db'), clock: fleet.clock });
    await database.open();
    await fleet.scale(3);
  }
  async function packAll() {
    for (const id of ORDERS) await fleet.workflows.signal('checkout', id, 'packed', null);
    expect(await results(fleet, 'checkout')).toEqual(ORDERS);
  }
  await stop();
  await startOnFolder('live');
  await placeOrders(fleet, ORDERS.slice(0, 4));
  await stop();
  cpSync(join(dir, 'live'), join(dir, 'backup'), { recursive: true });
  await startOnFolder('live');
  await placeOrders(fleet, ORDERS.slice(4));
  await packAll();

  await stop();
  await fleet.operate(async (_, transport) => {
    const cursor = await transport.subscribe({
      topics: [fleet.broker.fullName('orders')],
      subscription: 'pulsework-workflow-checkout',
      type: 'key-shared',
      initialPosition: 'earliest',
      prefetch: 1,
      consumerName: 'operator',
    });
    await cursor.seek('earliest');
    await cursor.close();
  });
  await startOnFolder('backup');
  await fleet.advanceBy(seconds(10));
  await packAll();
  expect([...effectByKey.values()].sort()).toEqual(
    ['charge', 'ship'].flatMap((step) => ORDERS.map((id) => `${step} ${id}`)),
  );
});

it('invalid events and those of a newer release hold up no other order through a restart', async () => {
  const events = 'pulsework-workflow-order';
  const order = defineWorkflow({ name: 'order', version: 1, input: z.string(), run: (_, id) => Promise.resolve(id) });
  const fleet = await startFleet(running(order));
  await fleet.publish(events, { v: 1, id: 'invalid', kind: 'start', input: 7 }, { key: 'invalid' });
  await fleet.publish(events, { v: 99, id: 'newer', kind: 'start', input: 'newer' }, { key: 'newer' });
  await fleet.restart();
  for (const id of ORDERS) await fleet.publish(events, { v: 1, id, kind: 'start', input: id }, { key: id });
  await fleet.advanceBy(hours(1));
  expect(await results(fleet, 'order')).toEqual(ORDERS);
  expect(fleet.deadLetters(events).map(({ key }) => key)).toEqual(['invalid']);
  await fleet.restart();
  await fleet.advanceBy(hours(24));
  expect(fleet.deadLetters(events).map(({ key }) => key)).toEqual(['invalid', 'newer']);
});
