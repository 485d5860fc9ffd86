// The recipes of docs/guides/handlers/idempotency.md on three workers.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  seconds,
  success,
  topic,
} from 'pulsework';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { ids, outage, startFleet } from '../support/story.js';

const orders = topic<{ id: string }>('orders');
const receipts = topic<{ orderId: string }>('receipts');
const ORDERS = ids('order', 12);

async function placeOrders(fleet: TestFleet) {
  for (const id of ORDERS) await fleet.publish(orders, { id });
  await fleet.advanceBy(seconds(1));
}

describe('skip work that is already done', () => {
  function billing() {
    const charged: string[] = [];
    const store = memoryIdempotencyStore();
    const release = (name: string) => (process: FleetProcess) => ({
      handlers: [
        defineHandler({
          name,
          subscription: 'billing',
          source: orders,
          idempotent: idempotent(orders, { key: ({ payload }) => payload.id, scope: 'charges', store, ttlMs: days(7) }),
          async handle({ payload }) {
            await process.sleep(seconds(5));
            charged.push(payload.id);
            return success();
          },
        }),
      ],
    });
    return { charged, release };
  }

  it('charges a repeated order once while a deploy renames the handler and is rolled back', async () => {
    const { charged, release } = billing();
    const original = release('charge');
    const fleet = await startFleet(original);
    await placeOrders(fleet);
    await fleet.deploy(release('chargeOrder'), { workers: 2 });
    await placeOrders(fleet);
    await fleet.deploy(original);
    await fleet.advanceBy(minutes(5));
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it('charges the orders that a crashed worker had claimed', async () => {
    const { charged, release } = billing();
    const fleet = await startFleet(release('charge'));
    await placeOrders(fleet);
    fleet.worker(1).crash();
    await fleet.advanceBy(minutes(5));
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it('charges nothing while the database is down, and each order once afterwards', async () => {
    const { charged, release } = billing();
    const fleet = await startFleet(release('charge'));
    const endOutage = fleet.isolateDatabase();
    await placeOrders(fleet);
    await outage(fleet, endOutage);
    expect(charged).toEqual([]);
    await fleet.advanceBy(minutes(10));
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it('does not charge again when a broker outage loses the acknowledgements', async () => {
    const { charged, release } = billing();
    const fleet = await startFleet(release('charge'));
    await placeOrders(fleet);
    await outage(fleet, fleet.isolateBroker());
    await fleet.advanceBy(minutes(5));
    expect(charged.toSorted()).toEqual(ORDERS);
  });
});

describe('write to a database exactly once', () => {
  it.each<[string, (fleet: TestFleet) => unknown]>([
    ['a rolling restart', (fleet) => fleet.restart()],
    ['a shutdown that reaches its deadline', (fleet) => fleet.worker(1).stop({ deadlineMs: 100 })],
    ['a crash of the worker that relays the outbox', (fleet) => fleet.worker(1).crash()],
    ['a database outage', (fleet) => outage(fleet, fleet.isolateDatabase())],
    ['a broker outage', (fleet) => outage(fleet, fleet.isolateBroker())],
  ])('commits one charge and one receipt per order through %s', async (_, event) => {
    const rows: string[] = [];
    const outbox = memoryOutbox();
    const inbox = effects(orders, {
      key: brokerMessageKey,
      store: outbox.effects(),
      scope: 'charges',
      ttlMs: days(30),
    });
    const fleet = await startFleet((process) => ({
      outbox,
      handlers: [
        defineHandler({
          name: 'charge',
          subscription: 'billing',
          source: orders,
          effects: inbox,
          async handle(delivery) {
            const tx = inbox.transaction(delivery);
            tx.onCommit(() => rows.push(delivery.payload.id));
            outbox.add(tx, receipts.message({ orderId: delivery.payload.id }));
            await process.sleep(seconds(5));
            return success();
          },
        }),
      ],
    }));
    await placeOrders(fleet);
    await event(fleet);
    await fleet.advanceBy(minutes(10));
    expect(rows.toSorted()).toEqual(ORDERS);
    expect(fleet.published(receipts).map(({ payload }) => payload)).toEqual(rows.map((orderId) => ({ orderId })));
  });
});
