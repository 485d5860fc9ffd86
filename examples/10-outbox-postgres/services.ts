// A shop that stores orders, and a handler that charges them. Each commits its rows and messages together.
import { ServiceOutage, days, effects, fixedBackoff, success, topic, type Delivery, type PayloadOf } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { postgresEffects, postgresOutbox } from 'pulsework/postgres';
import { z } from 'zod';
import { pool, pulseworkSchema } from './database.js';

export const orders = topic('shop-orders', {
  payload: z.object({ id: z.string(), customer: z.string(), cents: z.int() }),
});
export const receipts = topic('shop-receipts', { payload: z.object({ order: z.string(), cents: z.int() }) });

export const outbox = postgresOutbox({ pool, schema: pulseworkSchema });

/** Handles a customer request. The row and the message share one transaction. */
export async function placeOrder(id: string, customer: string, cents: number, inStock: boolean): Promise<void> {
  const client = await pool.connect();
  // The pool's listener covers only idle connections.
  client.on('error', console.error);
  try {
    await client.query('BEGIN');
    await client.query('INSERT INTO placed VALUES ($1, $2, $3)', [id, customer, cents]);
    await outbox.add(client, orders.message({ id, customer, cents }, { key: customer }));
    // The rollback discards both the order and its message.
    if (!inStock) throw new Error('out of stock');
    await client.query('COMMIT');
  } catch (error) {
    await client.query('ROLLBACK');
    console.log(`${id} was not placed: ${(error as Error).message}`);
  } finally {
    client.off('error', console.error);
    client.release();
  }
}

const store = postgresEffects({ pool, schema: pulseworkSchema });
const once = effects(orders, { key: ({ payload }) => payload.id, scope: 'charges', store, ttlMs: days(30) });
let failures = 1;

@Handler({
  subscription: 'billing',
  redelivery: { backoff: fixedBackoff(100) },
  outage: [{ dependency: 'database', errors: [ServiceOutage] }],
})
export class Billing {
  @Subscribe(orders, { effects: once, publishes: [receipts] })
  async charge(order: Delivery<PayloadOf<typeof orders>>) {
    const { id, cents, customer } = order.payload;
    const transaction = once.transaction(order);
    await transaction.query('INSERT INTO charge VALUES ($1, $2)', [id, cents]);
    await outbox.add(transaction, receipts.message({ order: id, cents }, { key: customer }));
    // Fails after the write. Without the transaction, the retry would charge the customer twice.
    if (id === 'O-2' && failures-- > 0) throw new Error('simulated failure');
    return success();
  }
}
