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

test('a retry from the step that the preview names charges once and ships', async () => {
  const { shop, fleet, statusAfterCrashes } = await fixedOrder();
  expect(await fleet.workflows.previewRetry('order', 'a')).toEqual([expect.stringContaining('from "charge"')]);

  await fleet.workflows.retry('order', 'a', { from: 'charge' });

  expect(await statusAfterCrashes()).toBe('completed');
  expect(shop.ledger).toEqual(['reserve 2', 'charge 2', 'ship 1']);
});

test('a plain retry stays blocked through crashes, and the advice in its error completes the order', async () => {
  const { shop, fleet, statusAfterCrashes } = await fixedOrder();

  await fleet.workflows.retry('order', 'a');
  await fleet.advanceBy(minutes(1));
  expect(await statusAfterCrashes()).toBe('blocked');
  await fleet.workflows.terminate('order', 'a');
  await fleet.workflows.retry('order', 'a');

  expect(await statusAfterCrashes()).toBe('completed');
  expect(shop.ledger).toEqual(['reserve 2', 'charge 2', 'ship 1']);
  await replayHistory(shop.order, await fleet.workflows.history('order', 'a'));
});

test('a cancellation does not unblock the retry, and refunds nothing a second time', async () => {
  const { shop, fleet, statusAfterCrashes } = await fixedOrder();
  await fleet.workflows.retry('order', 'a');
  await fleet.advanceBy(minutes(1));

  await fleet.workflows.cancel('order', 'a');

  expect(await statusAfterCrashes()).toBe('blocked');
  expect(shop.ledger).toEqual(['reserve 2']);
});
