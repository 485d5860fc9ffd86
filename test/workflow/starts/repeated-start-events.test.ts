// The idempotency keys of a run that a start event begins come from that message.
import { hours, minutes } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';

it.each([
  ['the same message', 1],
  ['a new message with the same content', 2],
])('after a deletion, %s gets %i distinct keys', async (_, keyCount) => {
  const keys: string[] = [];
  const order = defineWorkflow({
    ...{ name: 'order', version: 1, input: z.null() },
    run: (flow) => flow.step('charge', ({ idempotencyKey }) => void keys.push(idempotencyKey)),
  });
  await using fleet = await testFleet(running(order), { workers: 1 });
  const send = () =>
    fleet.publish(
      'pulsework-workflow-order',
      { v: 1, id: 'a', kind: 'start', eventId: 'e', input: null },
      { key: 'a' },
    );
  if (keyCount === 1) fleet.broker.inject({ seed: 1, duplicate: { probability: 1, afterMs: hours(1) } });
  await send();
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.delete(order, 'a');
  if (keyCount === 2) await send();
  await fleet.advanceBy(minutes(90));

  expect([keys.length, new Set(keys).size]).toEqual([2, keyCount]);
});
