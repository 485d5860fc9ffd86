// Runs the recurring operations of the SQLite stores on large tables. The `sqlite_stmt` table of libsql reports how many
// virtual machine steps each statement took, which grows with the rows that it read.
import Database from 'libsql';
import { PENDING_ROW_COUNT_LIMIT } from '../../../src/core/formats/outbox-record.js';
import { sqliteIdempotencyStore, sqliteOutbox, sqliteWorkflowStore } from '../../../src/sqlite.js';
import { REJECTED_KEYS, runOutboxCalls, runRejectedPolls, runWorkflowCalls } from './workloads.js';

/** Reading a row takes at least three steps, so a scan of 20,000 rows exceeds this. */
const MAX_STEPS_PER_RUN = 40_000;

interface SqliteWorkload {
  /** By table: the columns, and a SELECT of the values for row number `n`. */
  readonly fill: Readonly<Record<string, string>>;
  /** Replaces the size of the tables, and the limit. */
  readonly size?: { readonly rows: number; readonly maxSteps: number };
  readonly run: (database: Database.Database, key: string) => Promise<void>;
}

export const SQLITE_WORKLOADS: Readonly<Record<string, SqliteWorkload>> = {
  idempotency: {
    fill: { idempotency: `(key, owner, outcome, until_ms) SELECT n, 'old', '{}', iif(n < 100, 0, 1e15)` },
    async run(database, key) {
      const store = sqliteIdempotencyStore({ database });
      const times = { nowMs: 0, leaseMs: 600_000, ttlMs: 600_000 };
      await store.claim(key, 'me', times);
      await store.renew(key, 'me', times);
      await store.record(key, 'me', { version: 1, kind: 'success', messages: [] }, times);
      await store.release(key, 'me');
      await store.purgeExpired?.();
      kept.push(store);
    },
  },
  outbox: {
    fill: {
      outbox: `(topic, ordered_by, headers, added_ms) SELECT iif(n % 5000 = 0, 'rare', 'busy'), n % 100, '{}', 0`,
    },
    run: async (database) => runOutboxCalls(await opened(sqliteOutbox({ database }).store)),
  },
  rejections: {
    fill: {
      outbox: `(topic, ordered_by, headers, added_ms, refused_ms) SELECT 'busy', n % ${REJECTED_KEYS}, '{}', 0, iif(n <= ${REJECTED_KEYS}, 1, NULL)`,
    },
    size: { rows: 4 * REJECTED_KEYS, maxSteps: 50 * 4 * REJECTED_KEYS },
    run: async (database) => runRejectedPolls(await opened(sqliteOutbox({ database }).store)),
  },
  workflows: {
    fill: {
      workflow: `(name, id, status, state, created_ms, ended_ms, epoch, until_ms, write_version, last_epoch, was_released)
        SELECT 'fulfil', n, 'completed', '{}', n, n, 0, 0, 0, 0, 0`,
      workflow_attribute: `SELECT n, 'customer', n`,
      workflow_entry: `SELECT n, 1, '{}'`,
      workflow_event: '(workflow, event_id) SELECT n, n',
      workflow_signal: `(name, id, event_id, event, until_ms) SELECT 'fulfil', n, n, '{}', n`,
      workflow_outgoing: `(key, message_id, message, until_ms) SELECT '["fulfil","' || n || '"]', n, '{"messageId":"' || n || '"}', 0`,
    },
    run: async (database, id) => runWorkflowCalls(await opened(sqliteWorkflowStore({ database })), id),
  },
};

/** A statement leaves `sqlite_stmt` when its store is collected. */
const kept: object[] = [];

async function opened<Store extends { open(): Promise<void> }>(store: Store): Promise<Store> {
  kept.push(store);
  await store.open();
  return store;
}

/** Describes each statement that took too many steps, first without statistics and then with them. */
export async function findSqliteScans({ fill, size, run }: SqliteWorkload, rows: number): Promise<readonly string[]> {
  const database = new Database(':memory:');
  await sqliteOutbox({ database }).open();
  const numbers = `WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT ${size?.rows ?? rows})`;
  for (const [table, select] of Object.entries(fill)) {
    database.exec(`${numbers} INSERT INTO pulsework_${table} ${select} FROM numbers`);
  }
  const scans = new Map<string, string>();
  for (const statistics of ['no', 'fresh']) {
    if (statistics === 'fresh') database.exec('ANALYZE');
    await run(database, statistics);
    const statements = database
      .prepare(
        `SELECT sql, nstep / run AS steps FROM sqlite_stmt WHERE run > 0 AND sql LIKE '%pulsework!_%' ESCAPE '!'`,
      )
      .all() as { readonly sql: string; readonly steps: number }[];
    if (statements.length === 0) throw new Error('sqlite_stmt reported no statements');
    for (const { sql, steps } of statements) {
      // The outbox caps its count of waiting rows.
      const counted = sql.includes('count(*) AS rows FROM (SELECT 1') ? 20 * PENDING_ROW_COUNT_LIMIT : 0;
      if (steps > (size?.maxSteps ?? MAX_STEPS_PER_RUN) + counted && !scans.has(sql)) {
        scans.set(
          sql,
          `SQLite with ${statistics} statistics: ${steps} steps in ${sql.replace(/\s+/g, ' ').slice(0, 110)}`,
        );
      }
    }
  }
  kept.length = 0;
  database.close();
  return [...scans.values()];
}
