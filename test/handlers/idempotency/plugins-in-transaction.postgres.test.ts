// A plugin's hooks run inside the transaction of `postgresEffects`, and share its pool.
import { Runtime, brokerMessageKey, days, defineHandler, effects, success, topic, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { openShop } from '../../support/fixtures/effects-shop.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { define } from '../../support/workflow/fleet-tools.js';

const orders = topic<string>('orders');
const redelivery = { backoff: () => 1 };

type Shop = Awaited<ReturnType<typeof openShop>>;

async function startWorker(shop: Shop, plugin: Plugin): Promise<Runtime> {
  const inbox = effects(orders, { key: brokerMessageKey, scope: 'orders', store: shop.store, ttlMs: days(1) });
  const handler = defineHandler({
    name: 'save',
    source: orders,
    subscription: 'shop',
    effects: inbox,
    redelivery,
    async handle(delivery) {
      await shop.insert(inbox.transaction(delivery), `${delivery.payload}, attempt ${delivery.attempt}`);
      return success();
    },
  });
  return closedAfterTest(await Runtime.start({ transport: embedded(), handlers: [handler], plugins: [plugin] }));
}

test('a backlog finishes on a default pool, although a plugin writes an audit row through it', async ({ postgres }) => {
  const shop = await openShop(postgres);
  const runtime = await startWorker(shop, {
    name: 'audit',
    async aroundHandler(delivery, next) {
      await shop.insert(shop.pool, `audit of ${String(delivery.payload)}`);
      return next();
    },
  });

  await Promise.all(Array.from({ length: 40 }, (_, index) => runtime.publisher(orders).publish(`order-${index}`)));

  await expect.poll(() => shop.lines()).toHaveLength(80);
});

test("an aroundHandler that throws after next() rolls the handler's writes back", async ({ postgres }) => {
  const shop = await openShop(postgres);
  const runtime = await startWorker(shop, {
    name: 'audit',
    async aroundHandler(delivery, next) {
      const outcome = await next();
      if (delivery.attempt === 1) throw new Error('the audit has failed');
      return outcome;
    },
  });

  await runtime.publisher(orders).publish('order');

  await expect.poll(() => shop.lines()).toEqual(['order, attempt 2']);
});

test("an aroundStep that throws after next() rolls the step's writes back", async ({ postgres }) => {
  const shop = await openShop(postgres);
  const runtime = await startWorker(shop, {
    name: 'audit',
    async aroundStep(step, next) {
      const result = await next();
      if (step.attempt === 1) throw new Error('the audit has failed');
      return result;
    },
  });
  const pay = define('pay', (flow) =>
    flow.step(
      'debit',
      async ({ tx, attempt }) => {
        await shop.insert(tx, `attempt ${attempt}`);
      },
      {
        effects: shop.store,
        redelivery,
      },
    ),
  );
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [pay] });

  await (await workflows.start('pay', { id: 'a', input: null })).result();

  expect(await shop.lines()).toEqual(['attempt 2']);
});
