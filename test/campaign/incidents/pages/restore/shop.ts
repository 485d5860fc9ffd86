// The customers, the API and the books of services/database-shop.ts.
import assert from 'node:assert/strict';
import pg from 'pg';
import { consoleLogger, Runtime, topic } from 'pulsework';
import { postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { WorkflowClient, workflowContract } from 'pulsework/workflow';
import { z } from 'zod';
import { untilNoBacklog } from '../../backlogs.js';
import type { HealthyWork } from '../../healthy-work.js';
import type { Site } from '../../site.js';

export const service = new URL('../../services/database-shop.ts', import.meta.url);

export const SHIPPED = ['charge', 'ship'];

/** Starts a worker, and healthy orders beside the drill. */
export async function openShop(site: Site): Promise<HealthyWork> {
  await site.sql('CREATE TABLE invoices (id text)');
  await site.startWorker();
  return site.keepBusy({ send: (id) => orderAndPay(site, [id]), effects: SHIPPED, everyMs: 3_000 });
}

/** Resolves once each order has its run. */
export async function order(site: Site, ids: readonly string[]): Promise<void> {
  await site.publishIds('orders', ids);
  for (const id of ids) await site.untilStatus('checkout', id, 'running');
}

export async function orderAndPay(site: Site, ids: readonly string[]): Promise<void> {
  await site.publishIds('orders', ids);
  await site.publishIds('payments', ids);
}

export async function complete(site: Site, ids: readonly string[]): Promise<void> {
  await orderAndPay(site, ids);
  for (const id of ids) await site.untilStatus('checkout', id, 'completed');
}

/** Adds mails to the outbox, and resolves once their consumer has sent or dropped each. */
export async function sendMails(site: Site, ids: readonly string[]): Promise<void> {
  const received = () => site.ledger.effects.filter(({ detail }) => ids.includes(detail)).length;
  const expected = received() + ids.length;
  const pool = poolOf(site);
  const outbox = postgresOutbox({ pool });
  await outbox.open();
  const client = await pool.connect();
  await client.query('BEGIN');
  for (const id of ids) await outbox.add(client, topic<string>('mails').message(id));
  await client.query('COMMIT');
  client.release();
  await pool.end();
  await site.until('the delivery of the mails', () => received() >= expected);
}

export async function connectClient(site: Site): Promise<WorkflowClient> {
  const { serviceUrl, namespace } = site.servers;
  const logger = consoleLogger({ level: 'silent' });
  const pool = poolOf(site);
  site.atEnd(() => pool.end());
  const transport = wire({ serviceUrl, logger });
  site.atEnd(() => transport.close());
  const runtime = await Runtime.start({ transport, namespace, logger, handlers: [] });
  site.atEnd(() => runtime.close());
  const contracts = [workflowContract({ name: 'checkout', version: 1, input: z.string() })];
  return WorkflowClient.connect({ runtime, contracts, store: postgresWorkflowStore({ pool }) });
}

/** Waits until the workers have read all orders, payments and workflow events. */
export async function untilCaughtUp(site: Site): Promise<void> {
  const subscriptions = [
    ['orders', 'billing'],
    ['orders', 'pulsework-workflow-checkout'],
    ['payments', 'pulsework-workflow-checkout'],
    ['pulsework-workflow-checkout', 'pulsework-workflows'],
  ] as const;
  for (const [name, subscription] of subscriptions) {
    await untilNoBacklog(site, name, subscription);
  }
}

/** @throws unless `billing` has written one invoice for each order, and no other */
export async function expectInvoices(site: Site, ids: readonly string[]): Promise<void> {
  await untilCaughtUp(site);
  const rows = await site.sql<{ id: string }>('SELECT id FROM invoices');
  assert.deepEqual(rows.map(({ id }) => id).toSorted(), ids.toSorted());
}

function poolOf(site: Site): pg.Pool {
  return new pg.Pool({ connectionString: site.servers.databaseUrl }).on('error', () => undefined);
}
