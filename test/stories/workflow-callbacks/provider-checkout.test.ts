// The checkout of docs/guides/workflows/workflow-callbacks.md, as it is printed, leaves no payment open and ships nothing unpaid.
import { hours, minutes, poison } from 'pulsework';
import type { WorkflowClass } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

async function placeOrder() {
  const closedIds: string[] = [];
  const currentId = () => `payment-${closedIds.length + 1}`;
  const provider = {
    createPayment: async () => currentId(),
    cancelOrRefund: async (paymentId: string) => void closedIds.push(paymentId),
  };
  const warehouse = { hasStock: true, shipments: 0 };
  const ship = () => (warehouse.hasStock ? ++warehouse.shipments : poison('out of stock'));
  const recipe = loadRecipe('workflow-callbacks', 'provider-checkout.ts', { provider, ship });
  const { Checkout } = recipe as { Checkout: WorkflowClass };
  const fleet = await startFleet({ ...running(Checkout), status: false });
  await fleet.workflows.start('checkout', { id: 'A-1', input: { cents: 100 } });
  await fleet.advanceBy(minutes(1));
  return {
    warehouse,
    closedIds,
    report: (status: string) => fleet.publish('payment-events', { paymentId: currentId(), status }),
    retry: () => fleet.workflows.handle('checkout', 'A-1').retry({ from: 'payment' }),
    async statusAfter(ms: number) {
      await fleet.advanceBy(ms);
      return (await fleet.workflows.describe('checkout', 'A-1'))?.status;
    },
  };
}

it.each([
  { name: 'a paid order keeps its payment', events: ['pending', 'paid'], status: 'completed', closed: [] },
  { name: 'a failed payment fails its order', events: ['failed'], status: 'failed', closed: ['payment-1'] },
  { name: 'a timeout closes the payment', events: ['pending'], status: 'failed', closed: ['payment-1'] },
])('$name', async ({ events, status, closed }) => {
  const order = await placeOrder();

  for (const event of events) await order.report(event);

  expect(await order.statusAfter(hours(1))).toBe(status);
  expect(order.closedIds).toEqual(closed);
});

describe.each([
  { name: 'was refunded', events: ['paid'] },
  { name: 'failed', events: ['failed'] },
  { name: 'timed out', events: ['pending'] },
  { name: 'failed, was refunded and timed out in turn', events: ['failed', 'paid', 'pending'] },
])('a retry of an order whose payment $name', ({ events }) => {
  async function failedOrder() {
    const order = await placeOrder();
    order.warehouse.hasStock = false;
    for (const [index, event] of events.entries()) {
      if (index > 0) await order.retry();
      await order.report(event);
      expect(await order.statusAfter(minutes(61))).toBe('failed');
    }
    order.warehouse.hasStock = true;
    return order;
  }

  it('ships only after the new payment', async () => {
    const order = await failedOrder();

    await order.retry();
    expect(await order.statusAfter(minutes(1))).toBe('running');
    expect(order.warehouse.shipments).toBe(0);
    await order.report('paid');

    expect(await order.statusAfter(minutes(1))).toBe('completed');
    expect(order.warehouse.shipments).toBe(1);
    expect(order.closedIds).toHaveLength(events.length);
  });

  it("receives an event that arrives before the new payment's callback", async () => {
    const order = await failedOrder();
    await order.report('paid');
    await order.statusAfter(minutes(1));

    await order.retry();

    expect(await order.statusAfter(minutes(1))).toBe('completed');
    expect(order.closedIds).toHaveLength(events.length);
  });
});
