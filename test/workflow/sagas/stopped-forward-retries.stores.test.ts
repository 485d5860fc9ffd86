// Every store must keep a stop that a forward retry passes on, although the stuck run already had its event id.
import { hours, minutes, seconds } from 'pulsework';
import { expect } from 'vitest';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';
import { Shop, workflow } from './saga-kit.js';

inVirtualTime('a cancellation through a handle reaches a forward retry, which then refunds', async (fleet) => {
  const shop = new Shop();
  shop.silent.add('ship');
  const order = workflow('order', async (flow) => {
    await shop.book(flow, 'charge');
    await flow.step('ship', shop.call('ship'), { redelivery: { maxDeliveries: 1 } });
    await flow.sleep('transit', hours(1));
  });
  const inner = fleet.newStore();
  const store = storeWith(inner, {
    async acquire(key, lease) {
      const acquired = await inner.acquire(key, lease);
      const isLeaseOfRetry = lease.owner.startsWith('client-') && acquired?.record.run === 1;
      if (isLeaseOfRetry) await workflows.handleOfRecord(acquired.record).cancel();
      return acquired;
    },
  });
  const workflows = await fleet.worker([order], { store });
  await workflows.start(order, { id: 'A', input: null });
  await fleet.advanceBy(seconds(5));

  await fleet.during(workflows.retry(order, 'A'), minutes(1));
  await fleet.during(workflows.markFailed(order, 'A', 'ship'), minutes(1));

  expect(await workflows.describe(order, 'A')).toMatchObject({ status: 'cancelled', run: 2 });
  expect([shop.callsOf('ship'), shop.effects]).toEqual([1, ['charge', 'ship', 'undo charge']]);
});
