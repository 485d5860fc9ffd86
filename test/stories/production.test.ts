// The recipes of docs/guides/production.md on three workers.
import { consoleLogger, minutes, seconds, success } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS } from './events.js';
import { ORDERS, billing, distinct, orders, placeOrders, receipts, results, startOrders } from './shop.js';
import { ids, outage, running, startFleet } from './story.js';

describe('graceful shutdown', () => {
  it('a rolling restart charges each order of a backlog once, before onStop closes the pool', async () => {
    const charged: string[] = [];
    const fleet = await startFleet(({ sleep }) => {
      let isPoolOpen = true;
      const config = billing(
        async ({ payload }) => {
          await sleep(seconds(7));
          charged.push(isPoolOpen ? payload : 'closed pool');
          return success();
        },
        { concurrency: 2 },
      );
      return { ...config, onStop: () => (isPoolOpen = false) };
    });
    await placeOrders(fleet, ids('order', 60));
    await fleet.restart();
    await fleet.advanceBy(minutes(5));
    expect(charged.toSorted()).toEqual(ids('order', 60));
  });

  it('restarts that abort a long handler do not count as attempts', async () => {
    const fleet = await startFleet(({ sleep }) =>
      billing(({ payload, signal }) => sleep(minutes(5), signal).then(() => success(receipts.message(payload))), {
        redelivery: { maxDeliveries: 2 },
      }),
    );
    await placeOrders(fleet);
    await fleet.restart();
    await fleet.restart();
    await fleet.advanceBy(minutes(10));
    expect(fleet.deadLetters(orders)).toEqual([]);
    expect(fleet.published(receipts)).toHaveLength(ORDERS.length);
  });

  it.each(['isolateBroker', 'isolateDatabase'] as const)(
    'a shutdown during %s ends two seconds after its deadline, and loses nothing',
    async (isolate) => {
      const fleet = await startFleet(({ sleep }) => ({
        ...billing(({ payload }) => sleep(seconds(5)).then(() => success(receipts.message(payload)))),
        ...running(
          defineWorkflow({
            name: 'order',
            version: 1,
            input: z.string(),
            run: (flow, id) => flow.step('pack', () => sleep(seconds(5)).then(() => id)),
          }),
        ),
      }));
      await placeOrders(fleet);
      await startOrders(fleet, 'order');
      const endOutage = fleet[isolate]();
      const startMs = fleet.clock.now();
      await fleet.worker(1).stop({ deadlineMs: seconds(10) });
      expect(fleet.clock.now() - startMs).toBeLessThanOrEqual(seconds(12));
      await outage(fleet, endOutage);
      await fleet.advanceBy(minutes(2));
      expect(await results(fleet, 'order')).toEqual(ORDERS);
      expect(distinct(fleet.published(receipts).map(({ payload }) => String(payload)))).toEqual(ORDERS);
    },
  );
});

it.each(SHORT_EVENTS)('a child in another database runs once and reaches its parent through %s', async (_, event) => {
  const shipped: string[] = [];
  const common = { version: 1, input: z.string() };
  const order = defineWorkflow({ ...common, name: 'order', run: (flow, id) => flow.child('shipping', id) });
  const shipping = defineWorkflow({
    ...common,
    name: 'shipping',
    async run(flow, id) {
      await flow.sleep('pack', seconds(5));
      await flow.step('ship', () => shipped.push(id));
      return id;
    },
  });
  const fleet = await startFleet(running(order));
  // A service of the fleet would share the fleet's store.
  const service = { ...running(shipping), logger: consoleLogger({ level: 'silent' }) };
  const { runtime } = await fleet.run(startApplication(service, embedded({ broker: fleet.broker })));
  onTestFinished(async () => void (await fleet.run(runtime.close())));
  await startOrders(fleet, 'order');
  await event(fleet);
  expect(await results(fleet, 'order')).toEqual(ORDERS);
  expect(shipped.toSorted()).toEqual(ORDERS);
});
