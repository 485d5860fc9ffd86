// A retry that goes forward from a stuck run makes two writes. A stop that arrives among them must reach the retry.
import { hours, minutes, seconds } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { Shop, workflow } from './saga-kit.js';

type Moment = 'after its lease' | 'between its writes';

/** Retries an order whose `ship` has lost its answers, and calls `stop` at that moment of the retry. */
async function retryAndStop(moment: Moment, stop: 'cancel' | 'terminate', { isRestoreLost = false } = {}) {
  const shop = new Shop();
  shop.silent.add('ship');
  const order = workflow('order', async (flow) => {
    await shop.book(flow, 'charge');
    await flow.step('ship', shop.call('ship'));
    await flow.sleep('transit', hours(1));
    await flow.step('invoice', shop.call('invoice'));
  });
  const inner = memoryWorkflowStore();
  let stopping: Promise<void> | undefined;
  let isRetrying = false;
  async function reach(current: Moment): Promise<void> {
    if (!isRetrying || current !== moment || stopping !== undefined) return;
    stopping = fleet.workflows[stop]('order', 'A');
    await new Promise<void>((resolve) => void fleet.clock.setTimer(seconds(1), resolve));
  }
  const workflowStore = storeWith(inner, {
    async acquire(...request) {
      const acquired = await inner.acquire(...request);
      await reach('after its lease');
      return acquired;
    },
    async restore(next) {
      await reach('between its writes');
      return !isRestoreLost && inner.restore(next);
    },
  });
  const fleet = await startFleet(running(order), { workers: 1, workflowStore });
  await fleet.workflows.start(order, { id: 'A', input: null });
  await fleet.advanceBy(minutes(15));
  shop.silent.clear();
  isRetrying = true;
  await fleet.run(fleet.workflows.retry(order, 'A'));
  await fleet.advanceBy(hours(2));
  await stopping;
  return { effects: shop.effects, record: await fleet.workflows.describe(order, 'A') };
}

it('a cancellation after the lease of a forward retry stops it, and the rollback asks about the parcel again', async () => {
  const { effects, record } = await retryAndStop('after its lease', 'cancel');

  expect([record?.status, effects]).toEqual(['stuck', ['charge', 'ship']]);
});

it('a cancellation between the writes of a forward retry reaches it once it has begun', async () => {
  const { effects, record } = await retryAndStop('between its writes', 'cancel');

  expect([record?.status, record?.run]).toEqual(['stuck', 2]);
  expect(effects).toEqual(['charge', 'ship']);
});

it.each(['after its lease', 'between its writes'] as const)('a termination ends a forward retry %s', async (moment) => {
  const { effects, record } = await retryAndStop(moment, 'terminate');

  expect([record?.status, record?.run, effects]).toEqual(['terminated', 2, ['charge', 'ship']]);
});

it('a cancellation does not wait for ever for a retry whose second write is lost', async () => {
  const { record } = await retryAndStop('between its writes', 'cancel', { isRestoreLost: true });

  expect([record?.status, record?.run]).toEqual(['terminated', 1]);
});
