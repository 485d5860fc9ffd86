// If workflow code throws an error of its own, the history does not show whether its last step ran before that error, or
// in a `finally` block after it.
import { minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import type { RetryWorkflowOptions } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';

async function fixedOrder(onCancel?: 'finish') {
  const shop = new PayingShop();
  const order = define('order', async (flow) => {
    const ship = async () => {
      if (!shop.isFixed) throw flow.failure('unknown country');
      await shop.work(flow, 'ship');
    };
    await shop.work(flow, 'lock');
    await withCleanup(ship(), () => shop.work(flow, 'unlock', onCancel && { onCancel }));
  });
  const test = await testWorkflow(order);
  onTestFinished(() => test.close());
  await test.start('order', { id: 'A', input: null });
  await test.advanceBy(minutes(1));
  shop.isFixed = true;
  async function retry(options?: RetryWorkflowOptions) {
    await test.retry('order', 'A', options);
    await test.advanceBy(minutes(1));
    return test.describe('order', 'A');
  }
  return { test, shop, retry };
}

const REPEATED = ['lock 1', 'unlock 1', 'lock 2', 'ship 1', 'unlock 2'];

it('a retry is refused if the last step is marked as a cleanup', async () => {
  const { shop, retry } = await fixedOrder('finish');

  await expect(retry()).rejects.toThrow('may still stand: step "unlock" has finished. To do that work');
  await expect(retry({ keepFinished: true })).rejects.toThrow('step "unlock" has finished');
  expect(await retry({ from: 'lock' })).toMatchObject({ status: 'completed' });
  expect(shop.ledger).toEqual(REPEATED);
});

it('a retry blocks at any other cleanup, and the next one is refused instead of shipping without the lock', async () => {
  const { test, shop, retry } = await fixedOrder();
  const blocked = await retry();
  await test.workflows.terminate('order', 'A');
  await test.advanceBy(minutes(1));

  await expect(retry()).rejects.toThrow('may still stand: step "unlock" belongs to an earlier run');
  expect(blocked).toMatchObject({ status: 'blocked', error: { message: expect.stringContaining('"finally" block') } });
  expect(await retry({ from: 'lock' })).toMatchObject({ status: 'completed' });
  expect(shop.ledger).toEqual(REPEATED);
});
