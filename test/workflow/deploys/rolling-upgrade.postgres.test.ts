// Workers of the last release are replaced one by one, and then put back, while orders are in every stage of their processing.
import * as core from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import * as stores from 'pulsework/postgres';
import * as workflow from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { systemClock } from '../../../src/system/system-clock.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';
import { releasedPackage } from '../../support/workflow/released-package.js';

const ORDERS_PER_DEPLOY = 10;
const current = { ...core, ...stores, ...workflow };

test('a rolling upgrade from the last release and back loses no retry, outbox message, dead letter or workflow', async ({
  postgres,
  onTestFinished,
  skip,
}) => {
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const released = await releasedPackage(LAST_RELEASE);
  const broker = new EmbeddedBroker({ clock: systemClock });
  const { schema } = postgres;
  /** The orders up to this number may be charged. Later ones wait on the retry topic. */
  let chargeable = 0;
  const buried = new Set<number>();

  async function start(api: typeof current) {
    const database = { pool: postgres.newPool({ max: 10 }), schema };
    const orders = api.topic<number>('orders');
    const receipts = api.topic<number>('receipts');
    const outbox = api.postgresOutbox(database);
    const inbox = api.effects(orders, {
      key: ({ topic, originId }) => `${topic} ${originId}`,
      store: api.postgresEffects(database),
      scope: 'bill',
      ttlMs: api.days(1),
    });
    const ship = api.defineWorkflow({
      name: 'ship',
      version: 1,
      input: z.number(),
      run: async (flow, order) => [await flow.step('pack', () => order), await flow.signal('collected')],
    });
    const bill = api.defineHandler({
      name: 'bill',
      source: orders,
      subscription: 'bill',
      retryTopic: true,
      effects: inbox,
      handle: async (delivery) => {
        const order = delivery.payload;
        if (order > chargeable) return api.defer(100);
        if (order % ORDERS_PER_DEPLOY === 0) return api.poison('refused');
        const tx = inbox.transaction(delivery);
        await tx.query(`INSERT INTO ${schema}.charges VALUES ($1)`, [order]);
        await outbox.add(tx, receipts.message(order, { key: String(order % 3) }));
        return api.success();
      },
    });
    const bury = api.defineHandler({
      name: 'bury',
      source: api.topic<number>('orders-bill-DLQ'),
      subscription: 'bury',
      handle: ({ payload }) => (buried.add(payload), api.success()),
    });
    const engine: { workflows?: workflow.Workflows } = {};
    const dispatch = api.defineHandler({
      name: 'dispatch',
      source: receipts,
      subscription: 'dispatch',
      handle: async ({ payload }) => {
        if (engine.workflows === undefined) return api.defer(100);
        await engine.workflows.start(ship, { id: String(payload), input: payload });
        return api.success();
      },
    });
    const runtime = await api.Runtime.start({
      transport: embedded({ broker }),
      handlers: [bill, bury, dispatch],
      outbox,
      attemptStore: api.postgresAttemptStore(database),
      logger: api.consoleLogger({ level: 'silent' }),
    });
    onTestFinished(() => runtime.close().then(() => undefined));
    const store = api.postgresWorkflowStore(database);
    const workflows = await api.Workflows.start({ runtime, store, definitions: [ship], scanIntervalMs: 200 });
    engine.workflows = workflows;
    return { runtime, workflows, publish: (order: number) => runtime.publisher(orders).publish(order) };
  }

  const fleet = [await start(released), await start(released)];
  await postgres.pool.query(`CREATE TABLE ${schema}.charges (id integer)`);
  const placed: number[] = [];
  const accepted = (last: number) => placed.filter((order) => order <= last && order % ORDERS_PER_DEPLOY !== 0);
  const collect = async (order: number): Promise<void> => {
    await eventually(() => fleet[0]!.workflows.describe('ship', String(order))).toBeDefined();
    await fleet[order % 2]!.workflows.signal('ship', String(order), 'collected', order, { eventId: 'collected' });
  };

  for (const api of [current, current, released, released, current, current]) {
    const started = accepted(chargeable);
    chargeable = placed.length;
    for (let n = 0; n < ORDERS_PER_DEPLOY; n++) await fleet[n % 2]!.publish(placed.push(placed.length + 1));
    await fleet.shift()!.runtime.drain();
    fleet.push(await start(api));
    await Promise.all(started.slice(-ORDERS_PER_DEPLOY + 1).map(collect));
  }
  chargeable = placed.length;
  const expected = accepted(chargeable);
  await Promise.all(expected.slice(-2 * (ORDERS_PER_DEPLOY - 1)).map(collect));

  const resultOf = (order: number) => fleet[0]!.workflows.handle('ship', String(order)).result({ timeoutMs: 60_000 });
  expect(await Promise.all(expected.map(resultOf))).toEqual(expected.map((order) => [order, order]));
  const charges = await postgres.pool.query<{ id: number }>(`SELECT id FROM ${schema}.charges ORDER BY id`);
  expect(charges.rows.map(({ id }) => id)).toEqual(expected);
  await eventually(() => buried).toEqual(new Set(placed.filter((order) => !expected.includes(order))));
});
