// A child whose rollback waits at an unknown effect keeps its parent from undoing anything, as a held child does.
import { hours, minutes } from 'pulsework';
import { expect, it } from 'vitest';
import { Shop, startOrder, workflow } from './saga-kit.js';

it('a parent does not time out while its child asks about a shipment, and goes on after the retry', async () => {
  const shop = new Shop();
  const shipping = workflow('shipping', async (flow) => {
    await shop.book(flow, 'stock');
    await flow.step('ship', shop.call('ship'));
  });
  const order = workflow(
    'order',
    async (flow) => {
      await shop.book(flow, 'charge');
      await flow.child(shipping, null, { id: 'S' });
    },
    { timeoutMs: hours(1), graceMs: minutes(1) },
  );
  shop.silent.add('ship');
  const { fleet, statusAfter } = await startOrder(order, shipping);
  expect(await statusAfter(hours(2))).toBe('running');

  shop.silent.clear();
  await fleet.workflows.retry('shipping', 'S');

  expect(await statusAfter(minutes(1))).toBe('completed');
  expect(shop.effects).toEqual(['charge', 'stock', 'ship']);
});
