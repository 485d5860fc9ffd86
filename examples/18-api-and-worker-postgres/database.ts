// The database of the API and the worker. Tests replace it with one in memory.
import pg from 'pg';
import type { Outbox } from 'pulsework';
import { postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import type { WorkflowStore } from 'pulsework/workflow';
import { ordersPlaced, type Order } from './contracts.js';

export interface Database {
  readonly outbox: Outbox;
  readonly workflowStore: WorkflowStore;
  /** Stores the order and its message together. Returns false if the id is taken. */
  place(order: Order): Promise<boolean>;
  find(id: string): Promise<(Order & { readonly tracking: string | null }) | undefined>;
  setTracking(id: string, tracking: string): Promise<void>;
  open(): Promise<void>;
  close(): Promise<void>;
}

function logLostConnection({ message }: Error): void {
  console.error(`database connection lost: ${message}`);
}

/** Connects on first use. Pulsework keeps its tables in a second schema. */
export function postgresDatabase(schema = 'shop'): Database {
  const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'] });
  pool.on('error', logLostConnection);
  const stores = { pool, schema: `${schema}_pulsework` };
  const outbox = postgresOutbox(stores);
  const orders = `${schema}.orders`;
  return {
    outbox,
    workflowStore: postgresWorkflowStore(stores),
    async place(order) {
      const client = await pool.connect();
      // The pool's listener covers only idle connections.
      client.on('error', logLostConnection);
      try {
        await client.query('BEGIN');
        const insert = `INSERT INTO ${orders} VALUES ($1, $2) ON CONFLICT DO NOTHING`;
        const isNew = (await client.query(insert, [order.id, order.cents])).rowCount === 1;
        if (isNew) await outbox.add(client, ordersPlaced.message(order, { key: order.id }));
        await client.query('COMMIT');
        return isNew;
      } catch (error) {
        await client.query('ROLLBACK');
        throw error;
      } finally {
        client.off('error', logLostConnection);
        client.release();
      }
    },
    async find(id) {
      const select = `SELECT id, cents, tracking FROM ${orders} WHERE id = $1`;
      return (await pool.query<Order & { tracking: string | null }>(select, [id])).rows[0];
    },
    async setTracking(id, tracking) {
      await pool.query(`UPDATE ${orders} SET tracking = $2 WHERE id = $1`, [id, tracking]);
    },
    async open() {
      // The lock lets the API and the worker start at the same time.
      await pool.query(`SELECT pg_advisory_xact_lock(hashtext('${orders}'));
        CREATE SCHEMA IF NOT EXISTS ${schema};
        CREATE TABLE IF NOT EXISTS ${orders} (id text PRIMARY KEY, cents int NOT NULL, tracking text)`);
      await outbox.open();
    },
    close: () => pool.end(),
  };
}
