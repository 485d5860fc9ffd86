// The failure of `testWorkflow` for a stuck run names a remedy that works.
import { testWorkflow } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { closedAfterTest } from '../support/closed-after-test.js';
import { lostAnswers } from '../support/workflow/lost-answers.js';

async function startOrder(id: string, down: readonly string[]) {
  const { providers, order, part } = lostAnswers();
  for (const service of down) providers.down.add(service);
  const test = closedAfterTest(await testWorkflow([order, part]));
  await test.start(order, { id, input: null });
  return { providers, test, result: () => test.result(order, id) };
}

it.each(['plain', 'held'])('a shipment that throws in the %s order is told to return poison()', async (id) => {
  const { providers, test, result } = await startOrder(id, ['ship']);

  await expect(result()).rejects.toThrow(
    `return poison() ${id === 'held' ? 'instead of throwing ' : ''}if it has had no effect, or call workflows.markFailed("order", "${id}", 1).`,
  );

  await test.workflows.markFailed('order', id, 1);
  await expect(result()).rejects.toMatchObject({ code: 'WORKFLOW_FAILED' });
  expect(providers.effectsOf(id)).toEqual(['charge', 'refund']);
});

it('a parent of completed children is told to compensate them', async () => {
  const { result } = await startOrder('parent', []);

  await expect(result()).rejects.toThrow('In a test, give flow.child a "compensate" that undoes "part"');
});

it('a failed refund is told to succeed, or to be marked as done', async () => {
  const { test, result } = await startOrder('parent', ['refund']);
  await expect(result()).rejects.toThrow('stuck');
  await test.workflows.markDone('order', 'parent', { all: true });

  await expect(result()).rejects.toThrow('In a test, let the compensation of "charge" succeed');
});

it('a parent that waits for a stuck child names that child and its remedy', async () => {
  const { result } = await startOrder('parent', ['pack']);

  await expect(result()).rejects.toThrow(/Its descendant "part" .* is stuck: [^]*let "pack" return poison\(\)/);
});
