// The order of example 22, which an existing event cancels, as docs/guides/workflows/workflow-triggers.md describes.
import { defineHandler, minutes, seconds, success } from 'pulsework';
import type { FleetRelease, TestFleet } from 'pulsework/testing';
import { WorkflowsRef, defineWorkflow, stepResult, workflowEvents } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import {
  cancellations,
  order,
  orderWorkflow,
  payments,
  shipments,
} from '../../../examples/22-other-languages/order.js';
import { ids, running, startFleet } from '../support/story.js';

const ORDERS = ids('order', 20);
const input = { card: 'visa', cents: 500 };
const withTrigger = orderWorkflow();

/** The same order without the trigger. */
const plain = defineWorkflow({
  ...order,
  publishes: [shipments],
  async run(flow, charge) {
    const compensate = { topic: payments, input: () => ({ refund: 'payment' }) };
    await flow.step('charge', { topic: payments, input: { charge } }, { compensate });
    const parcel = await flow.signal('packed');
    await flow.sleep('cooling off', minutes(10));
    await flow.publish(shipments, parcel);
  },
});

async function openShop(release: FleetRelease = running(withTrigger)) {
  const fleet = await startFleet(release);
  const charged = [] as string[];
  const refunded = [] as string[];
  const pay = defineHandler({
    name: 'pay',
    subscription: 'payments',
    source: payments,
    publishes: [workflowEvents(order)],
    handle(delivery) {
      ('charge' in delivery.payload ? charged : refunded).push(delivery.key!);
      return stepResult(delivery, 'payment');
    },
  });
  await fleet.startService({ handlers: [pay] });
  return {
    fleet,
    /** The orders are then paid and packed, and sleep for ten minutes before they ship. */
    place: async (...orderIds: string[]) => {
      for (const id of orderIds) {
        await fleet.workflows.start(order, { id, input });
        await fleet.workflows.signal(order, id, 'packed', { parcel: id });
      }
      await fleet.advanceBy(seconds(5));
    },
    cancel: async (...orderIds: string[]) => {
      for (const orderId of orderIds) await fleet.publish(cancellations, { orderId }, { key: orderId });
      await fleet.advanceBy(seconds(5));
    },
    counts: () => ({ charged: charged.length, refunded: refunded.length, shipped: fleet.published(shipments).length }),
  };
}

type BeginOutage = (fleet: TestFleet) => Promise<() => unknown>;
const OUTAGES: [string, BeginOutage][] = [
  ['the broker', async (fleet) => fleet.isolateBroker()],
  ['the database', async (fleet) => fleet.isolateDatabase()],
  ['all workers', async (fleet) => (await fleet.scale(0), () => fleet.scale(3))],
];

/** The orders are cancelled early in an outage, which lasts beyond the end of their sleep. */
async function cancelDuring(beginOutage: BeginOutage | undefined, release?: FleetRelease) {
  const { fleet, place, cancel, counts } = await openShop(release);
  await place(...ORDERS);
  const end = await beginOutage?.(fleet);
  await cancel(...ORDERS);
  await fleet.advanceBy(minutes(11));
  await end?.();
  await fleet.advanceBy(minutes(3));
  return counts();
}

it.each(OUTAGES)('the trigger refunds every order that is cancelled during an outage of %s', async (_, begin) => {
  expect(await cancelDuring(begin)).toEqual({ charged: 20, refunded: 20, shipped: 0 });
});

describe('a handler that calls cancel()', () => {
  const release: FleetRelease = () => {
    const workflows = new WorkflowsRef();
    const cancelOrder = defineHandler({
      name: 'cancel-order',
      subscription: 'orders',
      source: cancellations,
      handle: async ({ payload }) => (await (await workflows.get()).cancel(order, payload.orderId), success()),
    });
    return { ...running(plain), handlers: [cancelOrder], references: [workflows] };
  };

  it('refunds every order while nothing fails', async () => {
    expect(await cancelDuring(undefined, release)).toEqual({ charged: 20, refunded: 20, shipped: 0 });
  });

  it('ships every order that is cancelled during an outage of the broker', async () => {
    expect(await cancelDuring(OUTAGES[0]![1], release)).toEqual({ charged: 20, refunded: 0, shipped: 20 });
  });
});

it('a cancellation that overtakes its order stops that order before its charge', async () => {
  const { fleet, place, cancel, counts } = await openShop();
  await cancel('a');
  await fleet.workflows.start(order, { id: 'a', input });
  await place('b');
  await fleet.advanceBy(minutes(11));

  expect((await fleet.workflows.describe(order, 'a'))?.status).toBe('cancelled');
  expect(counts()).toEqual({ charged: 1, refunded: 0, shipped: 1 });
});

it('an order that is cancelled twice is refunded once, and ends as cancelled', async () => {
  const { fleet, place, cancel, counts } = await openShop();
  await place('a');
  await cancel('a', 'a');

  expect((await fleet.workflows.describe(order, 'a'))?.status).toBe('cancelled');
  expect([counts(), fleet.deadLetters(cancellations)]).toEqual([{ charged: 1, refunded: 1, shipped: 0 }, []]);
});

it.each([
  ['waits for the end of a broker outage, although nobody has cancelled', withTrigger, 'running'],
  ['ends during that outage without the trigger', plain, 'completed'],
])('a sleep %s', async (_, definition, statusInOutage) => {
  const { fleet, place } = await openShop(running(definition));
  const status = async () => (await fleet.workflows.describe(order, 'a'))?.status;
  await place('a');
  const end = fleet.isolateBroker();
  await fleet.advanceBy(minutes(15));
  expect(await status()).toBe(statusInOutage);
  end();
  await fleet.advanceBy(minutes(2));

  expect(await status()).toBe('completed');
});

it('a cancellation after the end becomes a dead letter', async () => {
  const { fleet, place, cancel, counts } = await openShop();
  await place('a');
  await fleet.advanceBy(minutes(11));
  await cancel('a');

  expect(fleet.deadLetters(cancellations)).toMatchObject([{ payload: { orderId: 'a' } }]);
  expect(counts()).toEqual({ charged: 1, refunded: 0, shipped: 1 });
});
