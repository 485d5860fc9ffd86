// A bug makes a scope refund its charge. The operator deploys the fix and retries the order.
import { minutes } from 'pulsework';
import { replayHistory } from 'pulsework/testing';
import { expect, test } from 'vitest';
import { PayingShop } from '../../support/workflow/paying-shop.js';
import { running, startFleet } from '../support/story.js';

async function fixedOrder() {
  const shop = new PayingShop();
  const fleet = await startFleet(running(shop.order));
  await fleet.workflows.start('order', { id: 'a', input: null });
  await fleet.advanceBy(minutes(1));
  shop.ledger.length = 0;
  shop.isFixed = true;
  await fleet.restart();
  const statusAfterCrashes = async () => {
    for (const worker of fleet.workers) worker.crash();
    for (const worker of fleet.workers) await worker.restart();
    await fleet.advanceBy(minutes(5));
    return (await fleet.workflows.describe('order', 'a'))?.status;
  };
  return { shop, fleet, statusAfterCrashes };
}

test('a retry from the step that the refusal names charges once and ships, also through crashes', async () => {
  const { shop, fleet, statusAfterCrashes } = await fixedOrder();
  await expect(fleet.workflows.retry('order', 'a')).rejects.toThrow('set "from" to "apologize"');
  expect([await statusAfterCrashes(), shop.ledger]).toEqual(['failed', []]);

  await fleet.workflows.retry('order', 'a', { from: 'apologize' });

  expect(await statusAfterCrashes()).toBe('completed');
  expect(shop.ledger).toEqual(['reserve 2', 'charge 2', 'ship 1']);
  await replayHistory(shop.order, await fleet.workflows.history('order', 'a'));
});
