// A source topic is renamed as docs/guides/handlers/changing-handlers.md describes, while retries wait in its retry topic.
import { defineHandler, hours, minutes, poison, retryAfter, success, topic, type Delivery } from 'pulsework';
import { Messages } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { ORDERS, orders, placeOrders, withLetters } from '../support/shop.js';
import { startFleet } from '../support/story.js';

const purchases = topic<string>('purchases');

function shop() {
  const charged: string[] = [];
  const rejected = new Set<string>();
  const failOnce = new Set(ORDERS.slice(0, 3));
  const handle = ({ payload }: Delivery<string>) => {
    if (rejected.has(payload)) return poison('a bug');
    if (failOnce.delete(payload)) return retryAfter(hours(1));
    charged.push(payload);
    return success();
  };
  const shared = { subscription: 'billing', handle };
  const charge = (...source: (typeof orders)[]) =>
    defineHandler({ ...shared, name: 'charge', source, retryTopic: true });
  const finish = defineHandler({ ...shared, name: 'finish', source: topic<string>('orders-billing-RETRY') });
  return { charged, rejected, charge, finish };
}

const listRetries = (fleet: TestFleet) =>
  fleet.operate((config, transport) => new Messages({ ...config, transport }).retries());

it('no order is left behind if the old topic is removed after its retries and dead letters', async () => {
  const { charged, rejected, charge } = shop();
  rejected.add(ORDERS[8]!);
  const fleet = await startFleet({ handlers: [charge(orders)] });
  await fleet.deploy({ handlers: [charge(orders, purchases)] });
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(1));
  expect(await listRetries(fleet)).toMatchObject({ total: 3 });

  rejected.clear();
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(hours(1));
  expect(await listRetries(fleet)).toMatchObject({ total: 0 });
  await fleet.deploy({ handlers: [charge(purchases)] });

  expect(charged.toSorted()).toEqual(ORDERS);
});

it('a second handler finishes the retries of a topic that was removed too early', async () => {
  const { charged, charge, finish } = shop();
  const fleet = await startFleet({ handlers: [charge(orders, purchases)] });
  await placeOrders(fleet);
  await fleet.deploy({ handlers: [charge(purchases), finish] });
  expect(charged).toHaveLength(6);

  await fleet.advanceBy(hours(1));

  expect(charged.toSorted()).toEqual(ORDERS);
});
