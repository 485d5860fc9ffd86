// The connections that the transactions of handlers and steps leave free in their pool.
import type pg from 'pg';
import {
  Runtime,
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  success,
  topic,
  type EffectTransaction,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresAttemptStore, postgresEffects, postgresOutbox } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { closedAfterTest } from '../support/closed-after-test.js';
import { DONE, TIMES, openShop } from '../support/fixtures/effects-shop.js';
import { test, type PostgresPlace } from '../support/servers/postgres/postgres-test.js';
import { define } from '../support/workflow/fleet-tools.js';

const orders = topic<string>('orders');

/** Asks for more transactions than the pool has connections, each through a store of its own. */
async function flood({ schema }: PostgresPlace, pool: pg.Pool, isStep: boolean): Promise<EffectTransaction<object>[]> {
  const stores = Array.from({ length: 12 }, () => postgresEffects({ pool, schema, clock: new FakeClock() }));
  for (const store of stores) await store.open();
  const begun: EffectTransaction<object>[] = [];
  for (const [index, store] of stores.entries()) {
    store.begin(`${isStep} ${index}`, { ...TIMES, isStep }).then(
      (answer) => answer.kind === 'begun' && begun.push(answer.transaction),
      () => undefined,
    );
  }
  return begun;
}

/** A query waits in the pool's queue behind every transaction that was admitted. */
async function expectOpenCount(pool: pg.Pool, begun: readonly unknown[], count: number): Promise<void> {
  await expect.poll(() => begun.length).toBeGreaterThanOrEqual(count);
  await pool.query('SELECT');
  expect(begun).toHaveLength(count);
}

test('handlers leave two connections free, and handlers and steps together leave one', async ({ postgres }) => {
  const pool = postgres.newPool({ max: 10 });

  await expectOpenCount(pool, await flood(postgres, pool, false), 8);
  await expectOpenCount(pool, await flood(postgres, pool, true), 1);

  expect(pool.totalCount - pool.idleCount).toBe(9);
});

test('the connections of the relay and the attempt store do not count as free', async ({ postgres }) => {
  const options = { pool: postgres.newPool({ max: 10 }), schema: postgres.schema };
  const stores = { outbox: postgresOutbox(options), attemptStore: postgresAttemptStore(options) };
  closedAfterTest(await Runtime.start({ transport: embedded(), handlers: [], ...stores }));

  await expectOpenCount(options.pool, await flood(postgres, options.pool, false), 6);
});

test('a commit, a rollback and a timeout each give a place back', async ({ postgres }) => {
  const pool = postgres.newPool({ max: 5 });
  const begun = await flood(postgres, pool, false);
  await expectOpenCount(pool, begun, 3);

  await begun[0]!.commit(DONE);
  await begun[1]!.rollback();
  begun[2]!.abort?.();

  await expectOpenCount(pool, begun, 6);
});

test("a transaction waits for a place until the pool's timeout, and then names the remedy", async ({ postgres }) => {
  const clock = new FakeClock();
  const shop = await openShop(postgres, { max: 3, connectionTimeoutMillis: 3_000 }, clock);
  const first = await shop.begin('A');

  await Promise.all([expect(shop.begin('B')).rejects.toThrow('raise the "max" pool option'), clock.advanceBy(3_000)]);

  await first.transaction.rollback();
  await (await shop.begin('B')).transaction.rollback();
});

test('handlers that wait for steps, which query the pool, all finish', async ({ postgres }) => {
  const shop = await openShop(postgres, { max: 4 });
  const inbox = effects(orders, { key: brokerMessageKey, scope: 'orders', store: shop.store, ttlMs: days(1) });
  const pay = define('pay', (flow) =>
    flow.step(
      'debit',
      async () => {
        await shop.pool.query('SELECT');
      },
      { effects: shop.store },
    ),
  );
  const handler = defineHandler({
    name: 'ask',
    source: orders,
    subscription: 'shop',
    concurrency: 8,
    effects: inbox,
    async handle(delivery) {
      await (await workflows.start('pay', { id: delivery.payload, input: null })).result();
      await shop.insert(inbox.transaction(delivery), delivery.payload);
      return success();
    },
  });
  const runtime = closedAfterTest(await Runtime.start({ transport: embedded(), handlers: [handler] }));
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [pay] });

  await Promise.all(Array.from({ length: 16 }, (_, index) => runtime.publisher(orders).publish(`order-${index}`)));

  await expect.poll(() => shop.lines()).toHaveLength(16);
});
