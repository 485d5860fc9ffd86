// The HTTP API of docs/guides/workflows/workflow-client.md on three workers.
import { minutes, seconds } from 'pulsework';
import { memoryOutbox } from 'pulsework/testing';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { EVENTS } from '../support/events.js';
import { ORDERS, orders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

it.each(EVENTS)('only committed orders get a workflow through %s', async (_, event) => {
  const shipped: string[] = [];
  const outbox = memoryOutbox();
  const fulfilment = defineWorkflow({
    name: 'fulfilment',
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: ({ payload }) => payload })],
    run: (flow) => flow.step('ship', () => shipped.push(flow.id)),
  });
  const fleet = await startFleet({ outbox, ...running(fulfilment) });
  for (const [index, id] of ['abandoned', ...ORDERS].entries()) {
    fleet.clock.setTimer(seconds(4 * index), () => {
      const tx = outbox.begin();
      outbox.add(tx, orders.message(id, { key: id }));
      if (id === 'abandoned') tx.rollback();
      else tx.commit();
    });
  }
  await fleet.advanceBy(seconds(5));
  await event(fleet);
  await fleet.advanceBy(minutes(3));
  expect(shipped.toSorted()).toEqual(ORDERS);
});
