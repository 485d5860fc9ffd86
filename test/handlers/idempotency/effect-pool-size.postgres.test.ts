// The pool size that docs/guides/handlers/idempotency.md recommends, with a backlog that fills every slot.
import { brokerMessageKey, consoleLogger, days, effects, success } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { postgresEffects, postgresOutbox } from 'pulsework/postgres';
import { expect } from 'vitest';
import { billing, orders, reader, receipts } from '../../stories/support/shop.js';
import { ids } from '../../stories/support/story.js';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { inTransaction } from '../../support/servers/postgres/in-transaction.js';

test('the relay publishes while every slot of a handler holds a connection', async ({ postgres }) => {
  const { schema } = postgres;
  const pool = postgres.newPool({ max: 20 });
  const outbox = postgresOutbox({ pool, schema });
  const inbox = effects(orders, {
    key: brokerMessageKey,
    store: postgresEffects({ pool, schema }),
    scope: 'charges',
    ttlMs: days(30),
  });
  const read: string[] = [];
  const state = { waiting: 0, release: (): void => undefined };
  const released = new Promise<void>((resolve) => (state.release = resolve));
  const charge = billing(
    async (order) => {
      state.waiting += 1;
      await released;
      await outbox.add(inbox.transaction(order), receipts.message(order.payload));
      return success();
    },
    { effects: inbox, concurrency: 16 },
  );
  const handlers = [...charge.handlers, ...reader(receipts, read).handlers];
  const logger = consoleLogger({ level: 'silent' });
  const { runtime } = await startApplication({ handlers, outbox, logger }, embedded());
  try {
    const backlog = ids('order', 40);
    for (const id of backlog) await runtime.publisher(orders).publish(id);
    await expect.poll(() => state.waiting).toBe(16);

    await inTransaction(postgres.pool, (client) => outbox.add(client, receipts.message('earlier')));

    await expect.poll(() => read).toEqual(['earlier']);
    state.release();
    await expect.poll(() => read.toSorted()).toEqual(['earlier', ...backlog]);
  } finally {
    state.release();
    await runtime.drain();
  }
});
