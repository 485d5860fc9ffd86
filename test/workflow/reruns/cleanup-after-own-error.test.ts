// If workflow code throws an error of its own, the history does not show whether its last step ran before that error, or
// in a `finally` block after it.
import { minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import type { ExtendedFlow, RetryWorkflowOptions } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';

async function ship(flow: ExtendedFlow, shop: PayingShop): Promise<void> {
  if (!shop.isFixed) throw flow.failure('unknown country');
  await shop.work(flow, 'ship');
}

async function shipUnderLock(flow: ExtendedFlow, shop: PayingShop, onCancel?: 'finish'): Promise<void> {
  await shop.work(flow, 'lock');
  await withCleanup(ship(flow, shop), () => shop.work(flow, 'unlock', onCancel && { onCancel }));
}

async function fixedOrder(run: (flow: ExtendedFlow, shop: PayingShop) => Promise<unknown>) {
  const shop: PayingShop = new PayingShop((ms) => new Promise((resolve) => void test.clock.setTimer(ms, resolve)));
  const test = await testWorkflow(define('order', (flow) => run(flow, shop)));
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
  const { shop, retry } = await fixedOrder((flow, seller) => shipUnderLock(flow, seller, 'finish'));

  await expect(retry()).rejects.toThrow('may still stand: step "unlock" has finished. To do that work');
  await expect(retry({ keepFinished: true })).rejects.toThrow('step "unlock" has finished');
  expect(await retry({ from: 'lock' })).toMatchObject({ status: 'completed' });
  expect(shop.ledger).toEqual(REPEATED);
});

it('a retry blocks at any other cleanup, and the next one is refused instead of shipping without the lock', async () => {
  const { test, shop, retry } = await fixedOrder(shipUnderLock);
  const blocked = await retry();
  await test.workflows.terminate('order', 'A');
  await test.advanceBy(minutes(1));

  await expect(retry()).rejects.toThrow('may still stand: step "unlock" belongs to an earlier run');
  expect(blocked).toMatchObject({ status: 'blocked', error: { message: expect.stringContaining('"finally" block') } });
  expect(await retry({ from: 'lock' })).toMatchObject({ status: 'completed' });
  expect(shop.ledger).toEqual(REPEATED);
});

async function joinAll(...branches: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(branches);
  await Promise.all(branches);
}

it('a retry is refused if the code only waited for another branch after a marked cleanup', async () => {
  const { shop, retry } = await fixedOrder((flow, seller) =>
    joinAll(shipUnderLock(flow, seller, 'finish'), seller.pay(flow, 'charge', { seconds: 5 })),
  );

  await expect(retry()).rejects.toThrow('may still stand: step "unlock" has finished. To do that work');
  await expect(retry({ keepFinished: true })).rejects.toThrow('step "unlock" has finished');
  expect(await retry({ from: 'lock' })).toMatchObject({ status: 'completed' });
  expect(shop.ledger.filter((line) => !line.includes('charge'))).toEqual(REPEATED);
});

/** Another branch starts a step after the cleanup, so the history does not show that the error came first. */
async function terminatedAfterBlock(onCancel?: 'finish') {
  const order = await fixedOrder((flow, seller) =>
    joinAll(
      shipUnderLock(flow, seller, onCancel),
      flow.sleep('grace period', 2_000).then(() => seller.pay(flow, 'charge', { seconds: 5 })),
    ),
  );
  expect(await order.retry()).toMatchObject({ status: 'blocked' });
  await order.test.workflows.terminate('order', 'A');
  await order.test.advanceBy(minutes(1));
  return order;
}

it.each(['finish', undefined] as const)(
  'the retry after a block is also refused if another branch outlived the cleanup (onCancel: %s)',
  async (onCancel) => {
    const { shop, retry } = await terminatedAfterBlock(onCancel);

    await expect(retry()).rejects.toThrow('may still stand: step "unlock" belongs to an earlier run');
    expect(await retry({ from: 'lock' })).toMatchObject({ status: 'completed' });
    expect(shop.ledger.filter((line) => !line.includes('charge'))).toEqual(REPEATED);
    expect(shop.ledger.filter((line) => line.includes('charge'))).toEqual(['charge 1', 'refund charge 1', 'charge 2']);
  },
);

it('keepFinished does not keep a marked cleanup at which a retry has blocked', async () => {
  const { shop, retry } = await terminatedAfterBlock('finish');

  await expect(retry()).rejects.toThrow('belongs to an earlier run. To do that work');
  await expect(retry({ keepFinished: true })).rejects.toThrow('step "unlock" belongs to an earlier run');
  expect(shop.ledger).not.toContain('ship 1');
});

it('a stopped step that finishes after the rollback of its scope is not taken for the point of failure', async () => {
  const { shop, retry } = await fixedOrder((flow, seller) =>
    flow.scope('fulfil', () =>
      flow.all([
        seller.pay(flow, 'charge', { seconds: 1 }).then(() => ship(flow, seller)),
        seller.work(flow, 'pack', { seconds: 5, onCancel: 'stop' }),
      ]),
    ),
  );

  expect(await retry()).toMatchObject({ status: 'completed' });
  expect(shop.ledger).toEqual(['charge 1', 'refund charge 1', 'pack 1', 'charge 2', 'ship 1']);
});
