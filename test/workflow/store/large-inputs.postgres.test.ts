// A caller that waits for a result does not download the input again.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, vi } from 'vitest';
import { z } from 'zod';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { Fleet } from '../../support/workflow/every-store.js';

const LARGE = 'x'.repeat(100_000);

test.for([undefined, 'after-end'] as const)(
  'result() reads no large input with idReuse %s, but a simultaneous describe() does',
  (idReuse, { postgres: { pool, schema } }) =>
    new Fleet(() => postgresWorkflowStore({ pool, schema })).run(async (fleet) => {
      const order = defineWorkflow({
        name: 'order',
        version: 1,
        input: z.string(),
        idReuse,
        run: async (_, input) => input.length,
      });
      const { store, workflows } = await fleet.worker([order]);
      const handle = await workflows.start(order, { id: 'a', input: LARGE });
      const get = vi.spyOn(store, 'get');

      expect(await handle.result()).toBe(LARGE.length);
      expect(get).toHaveBeenCalled();
      expect(JSON.stringify(get.mock.settledResults).length).toBeLessThan(LARGE.length);

      const [result, record] = await Promise.all([handle.result(), handle.describe()]);
      expect(result).toBe(LARGE.length);
      expect(record?.input).toBe(LARGE);
    }),
);

test('a small input is read all the same, so that a caller without the key of the codec fails at once', async ({
  postgres: { pool, schema },
}) => {
  await new Fleet(() => postgresWorkflowStore({ pool, schema })).run(async (fleet) => {
    const order = defineWorkflow({ name: 'order', version: 1, input: z.string(), run: async () => 1 });
    const { store, workflows } = await fleet.worker([order]);
    const handle = await workflows.start(order, { id: 'a', input: 'small' });
    const get = vi.spyOn(store, 'get');

    await handle.result();

    expect(get.mock.settledResults).toContainEqual({
      type: 'fulfilled',
      value: expect.objectContaining({ input: 'small' }) as unknown,
    });
  });
});
