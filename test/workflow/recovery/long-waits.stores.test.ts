// Recovery that takes minutes or hours, in virtual time.
import { PulseworkError, defineHandler, hours, minutes, poison, seconds, success, topic } from 'pulsework';
import { stepResult } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { define, gate, publishEvent, withOutage } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

const order = define('order', async (flow) => (await flow.signal('go', { timeoutMs: minutes(1) })) ?? 'refunded');
const START = { id: 'a', input: 0 };
const KEY = { name: 'order', id: 'a' };
const DEAD_LETTERS = 'pulsework-workflow-order-pulsework-workflows-DLQ';
/** Saves thousands of queries in the tests that wait for hours. */
const RARE_SCANS = { scanIntervalMs: minutes(20) };

inVirtualTime('a signal published while no worker runs wins against its timeout', async (fleet) => {
  await (await fleet.worker([order])).start(order, START);
  await fleet.advanceBy(seconds(1));
  await fleet.stopWorkers();
  await publishEvent(fleet.broker, 'order', { id: 'a', payload: 'shipped' });
  await fleet.advanceBy(minutes(5));
  const workflows = await fleet.worker([order]);
  await fleet.advanceBy(seconds(10));

  expect(await workflows.handle(order, 'a').describe()).toMatchObject({ result: 'shipped' });
});

inVirtualTime('a signal that is published while the store is down wins against its timeout', async (fleet) => {
  const outage = withOutage(fleet.newStore());
  const workflows = await fleet.worker([order], { store: outage.store });
  const handle = await workflows.start(order, START);
  await fleet.advanceBy(seconds(1));
  outage.isDown = true;
  await Promise.all([
    publishingClient(fleet.broker).signal(KEY.name, KEY.id, 'go', 'shipped'),
    fleet.advanceBy(minutes(20)),
  ]);
  outage.isDown = false;
  await fleet.advanceBy(minutes(2));

  expect(await handle.describe()).toMatchObject({ result: 'shipped' });
});

inVirtualTime('a signal timeout fires although its first marker event is lost', async (fleet) => {
  const inner = fleet.newStore();
  let markers = 0;
  const store = storeWith(inner, { append: async (...args) => (++markers === 1 ? 'added' : inner.append(...args)) });
  await (await fleet.worker([order], { store })).start(order, START);
  await fleet.advanceBy(seconds(70));

  expect(await store.get(KEY)).toMatchObject({ result: 'refunded' });
  expect(markers).toBe(2);
});

inVirtualTime('an event that the store keeps rejecting is dead-lettered', async (fleet) => {
  const inner = fleet.newStore();
  const store = storeWith(inner, { start: () => Promise.reject(new PulseworkError('STORE_FAILED', 'bad row')) });
  await fleet.worker([order], { store });
  await publishEvent(fleet.broker, 'order', { id: 'a', kind: 'start' });
  await fleet.advanceBy(minutes(20));

  expect(fleet.broker.topics()).toContain(fleet.broker.fullName(DEAD_LETTERS));
});

inVirtualTime('an event of a newer format waits a day for an upgraded worker', async (fleet) => {
  const reasons: unknown[] = [];
  const letters = defineHandler({
    name: 'letters',
    source: topic(DEAD_LETTERS),
    subscription: 'letters',
    handle: ({ properties }) => (reasons.push(properties['pulsework-reason']), success()),
  });
  const workflows = await fleet.worker([order], { ...RARE_SCANS, runtime: await fleet.runtime([letters]) });
  await publishEvent(fleet.broker, 'order', { v: 2, id: 'newer' });
  const handle = await workflows.start(order, START);
  await fleet.advanceBy(hours(23));
  expect(await handle.describe()).toMatchObject({ status: 'completed' });
  expect(reasons).toEqual([]);
  await fleet.advanceBy(hours(2));

  expect(reasons).toEqual([expect.stringContaining('upgrade Pulsework')]);
});

inVirtualTime(
  "an unanswered remote step request is resent with the same message id, and another subscription's dead letter does not fail the step",
  async (fleet) => {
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
    const workflows = await fleet.worker([charge], { ...RARE_SCANS, runtime: await fleet.runtime([bank, audit]) });
    const handle = await workflows.start(charge, START);
    await fleet.advanceBy(hours(2.5));
    expect(ids).toEqual([expect.any(String), ids[0]]);
    await fleet.advanceBy(hours(1));

    expect(await handle.describe()).toMatchObject({ result: 'paid' });
  },
);

for (const code of ['CALL_TIMED_OUT', 'ILLEGAL_STATE']) {
  inVirtualTime(`a store that does not open fails the start with ${code}`, async (fleet) => {
    const runtime = await fleet.runtime();
    const opening = gate();
    const closing = gate();
    const store = storeWith(fleet.newStore(), { open: () => opening.opened, close: async () => closing.open() });
    const started = fleet.worker([order], { runtime, store }).catch((error: unknown) => error);
    await fleet.advanceBy(seconds(1));
    await Promise.all([code === 'ILLEGAL_STATE' ? runtime.drain() : Promise.resolve(), fleet.advanceBy(minutes(2))]);

    expect(await started).toMatchObject({ code });
    opening.open();
    await closing.opened;
  });
}
