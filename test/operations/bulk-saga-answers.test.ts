// Bulk actions on sagas that have passed their point of no return, or that wait for a deploy.
import { minutes } from 'pulsework';
import type { StepOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { performBulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/support/story.js';
import { Shop, workflow } from '../workflow/sagas/saga-kit.js';

function orderOf(shop: Shop, compensate: StepOptions<string>['compensate']) {
  return workflow('order', async (flow) => {
    await shop.book(flow, 'charge');
    await flow.step('ship', shop.call('ship'), { compensate });
    await shop.book(flow, 'capture');
  });
}

/** Cancels an order while the courier's answers are lost. */
async function cancelWhileShipping(compensate: StepOptions<string>['compensate']) {
  const shop = new Shop();
  shop.silent.add('ship');
  const order = orderOf(shop, compensate);
  const fleet = await startFleet(running(order), { workers: 1 });
  await fleet.workflows.start(order, { id: 'A', input: null });
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.cancel(order, 'A');
  await fleet.advanceBy(minutes(1));
  async function perform(action: 'retry' | 'resume') {
    const operations = new WorkflowOperations(fleet.worker(1).runtime);
    const { workflows } = await fleet.run(selectWorkflows(operations, action, { name: 'order' }));
    return fleet.run(performBulkAction(operations, action, workflows));
  }
  const statusLater = async () => {
    await fleet.advanceBy(minutes(5));
    return (await fleet.workflows.describe(order, 'A'))?.status;
  };
  return { shop, fleet, perform, statusLater };
}

it('a bulk retry finishes a shipped order whose cancellation came too late', async () => {
  const { shop, perform, statusLater } = await cancelWhileShipping('impossible');
  shop.silent.clear();
  shop.declining.add('capture');
  expect(await statusLater()).toBe('failed');
  shop.declining.clear();

  await perform('retry');

  expect([await statusLater(), shop.effects]).toEqual(['completed', ['charge', 'ship', 'capture']]);
});

it('a bulk resume goes on if no worker can try the deployed code yet', async () => {
  const { shop, fleet, perform, statusLater } = await cancelWhileShipping(undefined);
  await fleet.workflows.pauseType('order');
  await fleet.deploy(running(orderOf(shop, 'unnecessary')));

  expect(await perform('resume')).toMatchObject({ completed: 1, waiting: [{ id: 'A' }] });

  await fleet.workflows.resumeType('order');
  expect(await statusLater()).toBe('cancelled');
});
