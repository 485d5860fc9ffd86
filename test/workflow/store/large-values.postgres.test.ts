// Large inputs and results cost PostgreSQL and a waiting caller no more work than they need.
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

test('a large result and its journal entry are compressed with lz4', async ({ postgres: { pool, schema }, skip }) => {
  const methods = await pool.query(
    `SELECT FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals)`,
  );
  skip(methods.rowCount === 0, 'the server has no lz4');

  await new Fleet(() => postgresWorkflowStore({ pool, schema })).run(async (fleet) => {
    const report = defineWorkflow({ name: 'report', version: 1, input: z.null(), run: async () => LARGE });
    const { workflows } = await fleet.worker([report]);

    expect(await (await workflows.start(report, { id: 'a', input: null })).result()).toBe(LARGE);
  });

  const { rows } =
    await pool.query(`SELECT pg_column_compression(result) AS result, pg_column_compression(entry) AS entry
    FROM ${schema}.workflow w JOIN ${schema}.workflow_entry e ON e.workflow = w.number WHERE length(entry) > ${LARGE.length}`);
  expect(rows).toEqual([{ result: 'lz4', entry: 'lz4' }]);
});
