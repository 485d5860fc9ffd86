// The stores of `service.ts`, in SQLite or PostgreSQL.
import { join } from 'node:path';
import Database from 'libsql';
import pg from 'pg';
import type { Clock, EffectStore, OutgoingMessage } from 'pulsework';
import * as postgres from 'pulsework/postgres';
import * as sqlite from 'pulsework/sqlite';

export function sqliteStores(dir: string, clock: Clock) {
  const path = join(dir, 'application.db');
  const database = new Database(path);
  const outbox = sqlite.sqliteOutbox({ database, clock });
  const effects: EffectStore<object> = sqlite.sqliteEffects({ path, driver: Database, clock });
  return {
    attempts: sqlite.sqliteAttemptStore({ path: join(dir, 'attempts.db'), takeOverFromOtherHosts: true, clock }),
    idempotency: sqlite.sqliteIdempotencyStore({ path: join(dir, 'keys.db'), clock }),
    workflows: sqlite.sqliteWorkflowStore({ path: join(dir, 'workflows.db'), clock }),
    effects,
    outbox,
    async addToOutbox(message: OutgoingMessage) {
      await outbox.open();
      database.exec('BEGIN');
      outbox.add(database, message);
      database.exec('COMMIT');
    },
    close: () => Promise.resolve(void database.close()),
  };
}

export function postgresStores(connectionString: string, schema: string, clock: Clock) {
  const pool = new pg.Pool({ connectionString });
  const outbox = postgres.postgresOutbox({ pool, schema, clock });
  const effects: EffectStore<object> = postgres.postgresEffects({ pool, schema, clock });
  return {
    attempts: postgres.postgresAttemptStore({ pool, schema, clock }),
    idempotency: postgres.postgresIdempotencyStore({ pool, schema, clock }),
    workflows: postgres.postgresWorkflowStore({ pool, schema, clock }),
    effects,
    outbox,
    async addToOutbox(message: OutgoingMessage) {
      await outbox.open();
      const client = await pool.connect();
      await client.query('BEGIN');
      await outbox.add(client, message);
      await client.query('COMMIT');
      client.release();
    },
    close: () => pool.end(),
  };
}
