// The idempotency key of a step fits in an HTTP header, whatever the workflow's id.
import { validateHeaderValue } from 'node:http';
import { hours } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  async run(flow) {
    await flow.step('charge', ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('busy')) : null));
    await flow.sleep('pack', hours(1));
    await flow.step('ship', () => null);
  },
});

it.each(['Łódź-7', '東京-7', 'A-2\nB', 'x'.repeat(250)])('the keys for the id %j can be sent', async (id) => {
  await using test = await testWorkflow(order);
  await test.start(order, { id, input: null });
  await test.settled();
  await test.restart(order);
  await test.result(order, id);

  const keys = test.runs.map(({ idempotencyKey }) => idempotencyKey);
  for (const key of keys) {
    validateHeaderValue('Idempotency-Key', key);
    expect(new Headers({ key }).get('key')).toBe(key);
    expect(key.length).toBeLessThanOrEqual(255);
  }
  expect(keys).toEqual([keys[0], keys[0], expect.not.stringContaining(keys[0]!)]);
});

it.each(['A-1', 'Zürich 7', 'x'.repeat(225)])('the keys for the id %j contain it', async (id) => {
  await using test = await testWorkflow(order);
  await test.start(order, { id, input: null });
  await test.result(order, id);
  expect(test.runs[0]?.idempotencyKey).toMatch(`order/${id}/1/0@`);
});

it('the question of a stuck run, and the retry after its termination, have the key that the step got', async () => {
  const held = defineWorkflow({
    name: 'held',
    version: 1,
    input: z.null(),
    run: (flow) =>
      flow.step('charge', () => Promise.reject(new Error('no answer')), {
        redelivery: { maxDeliveries: 1 },
        onExhausted: 'hold',
      }),
  });
  await using test = await testWorkflow(held);
  const handle = await test.start(held, { id: 'Łódź', input: null });
  await test.settled();
  const key = test.runs[0]?.idempotencyKey ?? '';
  expect(key).toMatch(/^[0-9a-f]{64}$/);
  expect((await handle.describe())?.error?.message).toContain(key);

  await Promise.all([handle.terminate(), test.advanceBy(1_000)]);
  await test.retry(held, 'Łódź');
  await test.settled();
  expect(test.runs.map(({ idempotencyKey }) => idempotencyKey)).toEqual([key, key]);
});
