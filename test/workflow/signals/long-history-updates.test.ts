// An update reads only a part of a long history, unless the rest decides which run it is for.
import { seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

const cart = defineWorkflow({
  name: 'cart',
  version: 1,
  input: z.string(),
  idReuse: 'after-end',
  updates: { owner: { input: z.null(), result: z.string() } },
  async run(flow, owner) {
    flow.onUpdate('owner', () => owner);
    await flow.all(Array.from({ length: 100 }, (_, index) => flow.step(`row ${index}`, () => index)));
    await withCleanup(flow.signal('paid'), async () => {
      await flow.step('release', () => 1);
      await flow.sleep('cool down', seconds(5));
    });
  },
});

it('an update that follows a cancellation and a start goes to the new run', async () => {
  const { start, workflows, fleet, outcomeOf } = await oneWorker([cart]);
  await start('cart', 'a', 'first');
  const askOwner = () => outcomeOf(workflows.handle(cart, 'a').update('owner', null), seconds(10));
  expect([await askOwner(), await askOwner()]).toEqual(['first', 'first']);

  await workflows.cancel('cart', 'a');
  await fleet.advanceBy(100);
  await start('cart', 'a', 'second');

  expect(await askOwner()).toBe('second');
});
