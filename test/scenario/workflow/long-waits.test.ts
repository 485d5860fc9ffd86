// Recovery that takes minutes or hours, in virtual time.
import type { RuntimeOptions } from 'pulsework';
import { PulseworkError, Runtime, defineHandler, hours, minutes, poison, seconds, success, topic } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock, testWorkflow } from 'pulsework/testing';
import { Workflows, memoryWorkflowStore, stepResult } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { define, gate, publishEvent, withOutage } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';

const order = define('order', async (flow) => (await flow.signal('go', { timeoutMs: minutes(1) })) ?? 'refunded');
const START = { id: 'a', input: 0 };
const KEY = { name: 'order', id: 'a' };

async function newRuntime(handlers: RuntimeOptions['handlers'] = []) {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const runtime = await Runtime.start({ transport: embedded({ broker }), handlers });
  onTestFinished(async () => void (await Promise.all([runtime.close(), clock.advanceBy(minutes(1))])));
  return { clock, broker, runtime };
}

it('a signal published while no worker runs wins against its timeout', async () => {
  await using test = await testWorkflow(order);
  await test.start(order, START);
  test.kill();
  await publishEvent(test.broker, 'order', { id: 'a', payload: 'shipped' });
  await test.advanceBy(minutes(5));
  await test.restart();

  expect(await test.result(order, 'a')).toBe('shipped');
});

it('a signal sent while the store is down wins against its timeout', async () => {
  const { clock, runtime } = await newRuntime();
  const outage = withOutage(memoryWorkflowStore());
  const workflows = await Workflows.start({ runtime, store: outage.store, definitions: [order] });
  const handle = await workflows.start(order, START);
  await clock.advanceBy(seconds(1));
  outage.isDown = true;
  await Promise.all([handle.signal('go', 'shipped'), clock.advanceBy(minutes(20))]);
  outage.isDown = false;
  await clock.advanceBy(minutes(2));

  expect(await handle.describe()).toMatchObject({ result: 'shipped' });
});

it('a timeout fires although its first marker is lost', async () => {
  const { clock, runtime } = await newRuntime();
  const inner = memoryWorkflowStore();
  let markers = 0;
  const store = storeWith(inner, { append: async (...args) => (++markers === 1 ? 'added' : inner.append(...args)) });
  await (await Workflows.start({ runtime, store, definitions: [order] })).start(order, START);
  await clock.advanceBy(seconds(70));

  expect(await store.get(KEY)).toMatchObject({ result: 'refunded' });
  expect(markers).toBe(2);
});

it('an event that the store keeps rejecting is dead-lettered', async () => {
  const { clock, broker, runtime } = await newRuntime();
  const inner = memoryWorkflowStore();
  const store = storeWith(inner, { start: () => Promise.reject(new PulseworkError('STORE_FAILED', 'bad row')) });
  await Workflows.start({ runtime, store, definitions: [order] });
  await publishEvent(broker, 'order', { id: 'a', kind: 'start' });
  await clock.advanceBy(minutes(20));

  expect(broker.topics()).toContain(broker.fullName('pulsework-workflow-order-pulsework-workflows-DLQ'));
});

it('an event of a newer format waits a day for an upgraded worker', async () => {
  await using test = await testWorkflow(order);
  await publishEvent(test.broker, 'order', { v: 2, id: 'newer' });
  await test.start(order, START);
  await test.advanceBy(hours(23));
  expect(await test.describe(order, 'a')).toMatchObject({ status: 'completed' });
  expect(await test.deadLetters(order)).toEqual([]);
  await test.advanceBy(hours(2));

  expect(await test.deadLetters(order)).toEqual([expect.stringContaining('upgrade Pulsework')]);
});

it("an unanswered request is repeated with its message id, and a bystander's dead letter does not fail the step", async () => {
  const source = topic('charges', { payload: z.any() });
  const ids: unknown[] = [];
  const bank = defineHandler({
    name: 'bank',
    source,
    subscription: 'bank',
    handle: (delivery) =>
      ids.push(delivery.properties['pulsework-message-id']) < 3 ? success() : stepResult(delivery, 'paid'),
  });
  const audit = defineHandler({
    name: 'audit',
    source,
    subscription: 'audit',
    publishes: [],
    handle: () => poison('no'),
  });
  const charge = define('charge', (flow) => flow.step('charge', { topic: source, input: {} }));
  await using test = await testWorkflow(charge, { handlers: [bank, audit] });
  await test.start(charge, START);
  await test.advanceBy(hours(2.5));
  expect(ids).toEqual([expect.any(String), ids[0]]);
  await test.advanceBy(hours(1));

  expect(await test.result(charge, 'a')).toBe('paid');
});

it.each(['CALL_TIMED_OUT', 'ILLEGAL_STATE'])('a store that does not open fails the start with %s', async (code) => {
  const { clock, runtime } = await newRuntime();
  const [opening, closing] = [gate(), gate()];
  const store = storeWith(memoryWorkflowStore(), { open: () => opening.opened, close: async () => closing.open() });
  const started = Workflows.start({ runtime, store, definitions: [order] }).catch((error: unknown) => error);
  await clock.advanceBy(seconds(1));
  await Promise.all([code === 'ILLEGAL_STATE' ? runtime.drain() : Promise.resolve(), clock.advanceBy(minutes(2))]);

  expect(await started).toMatchObject({ code });
  opening.open();
  await closing.opened;
});
