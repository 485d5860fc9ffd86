// The recipe of docs/guides/other-languages.md that cancels an order from an existing event, and its costs.
import { defineHandler, minutes, seconds, success } from 'pulsework';
import type { FleetRelease, TestFleet } from 'pulsework/testing';
import { WorkflowError, WorkflowsRef, defineWorkflow, stepResult, workflowEvents } from 'pulsework/workflow';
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
const recipe = orderWorkflow();

/** The same order without the recipe. */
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

async function openShop(release: FleetRelease = running(recipe)) {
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

it.each(OUTAGES)('the recipe refunds every order that is cancelled during an outage of %s', async (_, begin) => {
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

it('a cancellation that overtakes its order stops that order', async () => {
  const { fleet, place, cancel, counts } = await openShop();
  await cancel('a');
  await fleet.workflows.start(order, { id: 'a', input });
  await place('b');
  await fleet.advanceBy(minutes(11));

  const { charged, refunded } = counts();
  expect((await fleet.workflows.describe(order, 'a'))?.status).toBe('failed');
  expect([charged - refunded, fleet.published(shipments).map(({ payload }) => payload)]).toEqual([
    1,
    [{ parcel: 'b' }],
  ]);
});

describe('the costs of the recipe', () => {
  it('the run ends as failed', async () => {
    const { fleet, place, cancel, counts } = await openShop();
    await place('a');
    await cancel('a');

    const failure = { status: 'failed', error: { code: 'WORKFLOW_SCOPE_CANCELLED' } };
    expect(await fleet.workflows.describe(order, 'a')).toMatchObject(failure);
    expect(counts()).toEqual({ charged: 1, refunded: 1, shipped: 0 });
  });

  it('a retry of that run charges and refunds the order again', async () => {
    const { fleet, place, cancel, counts } = await openShop();
    await place('a');
    await cancel('a');
    await fleet.workflows.retry(order, 'a');
    await fleet.advanceBy(minutes(11));

    expect(counts()).toEqual({ charged: 2, refunded: 2, shipped: 0 });
  });

  it('a run that catches the error completes, is still refunded, and cannot be retried', async () => {
    const catching = defineWorkflow({
      ...order,
      publishes: [shipments],
      triggers: recipe.options.triggers as never,
      async run(flow, placed) {
        try {
          return await recipe.run(flow, placed as never);
        } catch (error) {
          if (error instanceof WorkflowError && error.code === 'WORKFLOW_SCOPE_CANCELLED') return 'cancelled';
          throw error;
        }
      },
    });
    const { fleet, place, cancel, counts } = await openShop(running(catching));
    await place('a');
    await cancel('a');

    expect(await fleet.workflows.handle(catching, 'a').result()).toBe('cancelled');
    await expect(fleet.workflows.retry(order, 'a')).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
    expect(counts()).toEqual({ charged: 1, refunded: 1, shipped: 0 });
  });

  it.each([
    ['waits for the end of a broker outage, although nobody has cancelled', recipe, 'running'],
    ['ends during that outage without the recipe', plain, 'completed'],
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
});

describe('a new order after a cancelled one', () => {
  const reusing = defineWorkflow({ ...order, ...recipe.options, idReuse: 'after-end', run: recipe.run as never });

  it.each([
    ['never starts under the old id', recipe, 'a', { charged: 1, refunded: 1, shipped: 0 }],
    ['ignores its cancellation under a reused id', reusing, 'a', { charged: 2, refunded: 1, shipped: 1 }],
    ['ships under a new id', recipe, 'b', { charged: 2, refunded: 1, shipped: 1 }],
  ])('%s', async (_, definition, id, expected) => {
    const { fleet, place, cancel, counts } = await openShop(running(definition));
    await place('a');
    await cancel('a');
    await place(id);
    await cancel('a');
    await fleet.advanceBy(minutes(11));

    expect(counts()).toEqual(expected);
  });
});
