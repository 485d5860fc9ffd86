// The application of the drills: the guide's config, with handlers and workflows added as its comment says.
import type pg from 'pg';
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  poison,
  retry,
  retryAfter,
  seconds,
  skip,
  success,
  table,
  topic,
  type Effects,
  type HandlerDefinition,
  type Topic,
} from 'pulsework';
import { defineConfig, type PulseworkConfig } from 'pulsework/operations';
import { postgresEffects, postgresOutbox, postgresWorkflowStore, type PostgresQuerier } from 'pulsework/postgres';
import { defineWorkflow, startOn, type WorkflowTrigger } from 'pulsework/workflow';
import { z } from 'zod';
import { callBank } from '../drills/bank.js';
import { tickSchedule } from '../drills/ticks.js';
import { loadSample } from './guide.js';

export interface ShopSettings {
  readonly tenant: string;
  readonly databaseUrl: string;
  readonly bankUrl: string;
  /** Adds a handler whose `effects` has no `key`. It is safe in a move, but not in a failover. */
  readonly hasKeylessHandler: boolean;
}

interface Order {
  readonly orderId: string;
}

interface GuideExports {
  readonly default: PulseworkConfig;
  readonly orders: Topic<Order, Order>;
  readonly pool: pg.Pool;
  readonly inbox: Effects<PostgresQuerier, Order>;
  readonly onPayment: WorkflowTrigger<never>;
}

/** Long enough to wait on the retry topic. */
const RETRY_MS = seconds(15);

export const isStolen = (orderId: string): boolean => orderId.startsWith('stolen');
const isLocked = (orderId: string): boolean => orderId.startsWith('locked');

export function openShop(settings: ShopSettings): { readonly config: PulseworkConfig; readonly pool: pg.Pool } {
  const { tenant, databaseUrl, bankUrl, hasKeylessHandler } = settings;
  const guide = loadSample('Prepare a standby', tenant, { databaseUrl }) as GuideExports;
  const { orders, pool, inbox, onPayment } = guide;
  const outbox = postgresOutbox({ pool });
  const prices = table(topic<number>('prices'));
  const receipts = topic<Order>('receipts');

  const record = defineHandler({
    name: 'record',
    source: orders,
    subscription: 'billing',
    concurrency: 4,
    effects: inbox,
    retryTopic: true,
    tables: [prices],
    publishes: [receipts],
    async handle(delivery) {
      const { orderId } = delivery.payload;
      const cents = prices.get('tea');
      if (isStolen(orderId)) return poison('card stolen');
      if (isLocked(orderId) && delivery.attempt === 1) return retryAfter(RETRY_MS);
      if (cents === undefined) return retry('no price');
      const tx = inbox.transaction(delivery);
      await tx.query('INSERT INTO orders VALUES ($1, $2)', [orderId, cents]);
      await outbox.add(tx, receipts.message({ orderId }, { key: orderId }));
      return success();
    },
  });

  const checkout = defineWorkflow({
    name: 'checkout',
    version: 1,
    input: z.object({ orderId: z.string() }),
    triggers: [
      startOn(orders, { id: ({ payload }) => (isStolen(payload.orderId) ? skip('stolen') : payload.orderId) }),
      onPayment,
    ],
    async run(flow, { orderId }) {
      // With two instalments, a repeated signal shows in the result.
      const payload = z.object({ paymentId: z.string() });
      const paid = [await flow.signal('paid', { payload }), await flow.signal('paid', { payload })];
      await flow.sleep('cooling off', seconds(1));
      await flow.step('charge', ({ idempotencyKey }) =>
        callBank(bankUrl, { subject: orderId, key: orderId, idempotencyKey }),
      );
      return paid
        .map(({ paymentId }) => paymentId)
        .toSorted()
        .join();
    },
  });

  const ticks = tickSchedule(bankUrl);
  const config = defineConfig({
    ...guide.default,
    handlers: hasKeylessHandler ? [record, keylessHandler(guide)] : [record],
    outbox,
    workflows: {
      store: postgresWorkflowStore({ pool }),
      definitions: [checkout, ticks.workflow],
      schedules: [ticks],
    },
  });
  return { config, pool };
}

function keylessHandler({ orders, pool }: GuideExports): HandlerDefinition {
  const inbox = effects(orders, {
    key: brokerMessageKey,
    scope: 'orders',
    store: postgresEffects({ pool }),
    ttlMs: days(30),
  });
  return defineHandler({
    name: 'count',
    source: orders,
    subscription: 'counting',
    concurrency: 2,
    effects: inbox,
    async handle(delivery) {
      await inbox.transaction(delivery).query('INSERT INTO counted VALUES ($1)', [delivery.payload.orderId]);
      return success();
    },
  });
}
