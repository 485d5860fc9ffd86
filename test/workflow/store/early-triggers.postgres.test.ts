// One message can cause several events for a workflow. An early lease must not run the workflow between them.
import { Runtime, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { Workflows, defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';
import { NO_SCANS } from '../../support/workflow/fleet-tools.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const Item = z.object({ cart: z.string() });
const items = topic('items', { payload: Item });

test('a workflow that a message starts and signals begins with that signal', async ({ postgres }) => {
  const { pool, schema } = postgres;
  const cart = defineWorkflow({
    name: 'cart',
    version: 1,
    input: Item,
    triggers: [
      startOn(items, { id: ({ payload }) => payload.cart }),
      signalOn(items, { signal: 'added', id: ({ payload }) => payload.cart }),
    ],
    async run(flow) {
      const added: unknown[] = [];
      flow.onSignal('added', (item) => void added.push(item));
      await flow.step('open', () => undefined);
      return added;
    },
  });
  const runtime = closedAfterTest(await Runtime.start({ transport: embedded(), handlers: [], logger: SILENT_LOGGER }));
  const store = postgresWorkflowStore({ pool, schema });
  const workflows = await Workflows.start({ runtime, store, definitions: [cart], ...NO_SCANS });
  await pool.query(`CREATE TABLE ${schema}.lease_log (event_count bigint);
    CREATE FUNCTION ${schema}.log_lease() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO ${schema}.lease_log VALUES (NEW.last_event); RETURN NULL; END $$;
    CREATE TRIGGER log_lease AFTER UPDATE ON ${schema}.workflow FOR EACH ROW
      WHEN (OLD.epoch <> NEW.epoch AND NEW.name = 'cart') EXECUTE FUNCTION ${schema}.log_lease()`);

  await runtime.publisher(items).publish({ cart: 'a' });
  await eventually(async () => (await store.get({ name: 'cart', id: 'a' }))?.status).toBe('completed');

  expect(await workflows.handle('cart', 'a').result()).toEqual([{ cart: 'a' }]);
  expect((await pool.query(`SELECT event_count FROM ${schema}.lease_log`)).rows).toEqual([{ event_count: '1' }]);
});
