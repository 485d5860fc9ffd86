// Counts the pages that the relays read while another transaction keeps vacuum from removing their published messages.
// The planner then sees a large table without live rows.
import pg from 'pg';
import { postgresOutbox, postgresWorkflowStore, type PostgresPool } from '../../../src/postgres.js';
import { LEASE_REQUEST } from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { nodesOf, openExplainingPool, summarizeSql } from './explaining-pool.js';

const MESSAGES_PER_BATCH = 100;
const MESSAGES_PER_CLAIM = 10;
/** A statement may read each page of published messages once. A bad plan reads two pages for each message. */
const MAX_PAGES_PER_MESSAGE = 0.1;
/** For the pages that a statement reads and writes in any case. */
const SPARE_PAGES = 200;

interface Relay {
  readonly table: string;
  /** The columns, and a SELECT of the values for message number `n`. */
  readonly fill: string;
  /** The assignments of a claim. */
  readonly claim: string;
  /** The column that orders the messages. */
  readonly position: string;
  /** Runs the recurring statements, and returns the number of messages that they claimed. */
  readonly run: (options: { readonly pool: PostgresPool; readonly schema: string }) => Promise<number>;
}

export const RELAYS: Readonly<Record<string, Relay>> = {
  outbox: {
    table: 'outbox',
    fill: `(topic, ordered_by, payload, headers) SELECT 'debits', n % 250, repeat('x', 200)::bytea, '{}'`,
    claim: 'number = id',
    position: 'id',
    async run(options) {
      const { store } = postgresOutbox(options);
      const lead = await store.lead();
      if (lead === undefined) throw new Error('the outbox already has a leader');
      const rows = await lead.claim({ limit: 512, exceptTopics: [], nowMs: 0 });
      // The notification makes the leader busy. Its second claim then also checks whether the backlog has grown.
      await store.release(0);
      await lead.claimed();
      await lead.claim({ limit: 512, exceptTopics: ['stalled'], nowMs: 0 });
      await lead.claim({ limit: 512, exceptTopics: ['stalled'], nowMs: 0 });
      await lead.summary();
      await lead.refuse(rows[0]?.id ?? 0, { reason: 'too large', nowMs: 0 });
      await lead.delete(rows.map(({ id }) => id));
      await lead.end();
      return rows.length;
    },
  },
  workflows: {
    table: 'workflow_outgoing',
    fill: `(workflow, key, message_id, message)
      SELECT n / 2, '["fulfil","' || n / 2 || '"]', n, '{"messageId":"' || n || '","message":"' || repeat('x', 200) || '"}'`,
    claim: `owner = 'gone'`,
    position: 'seq',
    async run(options) {
      const store = postgresWorkflowStore(options);
      await store.open();
      const rows = await store.takeOutgoing({ ...LEASE_REQUEST, limit: 100 });
      await store.sent(rows.map(({ messageId }) => messageId));
      await store.takeOutgoing({ ...LEASE_REQUEST, limit: 100 });
      await store.close();
      return rows.length;
    },
  },
};

export interface SnapshotCheck {
  readonly url: string;
  readonly schema: string;
  /** How many messages were published since the snapshot was taken. */
  readonly messages: number;
}

export interface PageCount {
  readonly text: string;
  readonly pages: number;
}

/** Describes each statement that read too many pages. */
export async function findRereads(relay: Relay, check: SnapshotCheck): Promise<readonly string[]> {
  const limit = check.messages * MAX_PAGES_PER_MESSAGE + SPARE_PAGES;
  // The outbox's summary looks at both the waiting and the claimed rows.
  return (await countPagesBehindSnapshot(relay, check))
    .filter(({ text, pages }) => pages > (text.includes('AS waiting') ? 2 * limit : limit))
    .map(({ text, pages }) => `old snapshot: read ${pages} pages in ${summarizeSql(text)}`);
}

export async function countPagesBehindSnapshot(
  { table, fill, claim, position, run }: Relay,
  { url, schema, messages }: SnapshotCheck,
): Promise<readonly PageCount[]> {
  const admin = new pg.Pool({ connectionString: url, options: `-c search_path=${schema}` });
  const { pool, takePlans } = openExplainingPool(url);
  const backup = await admin.connect();
  const insert = (first: string, count: number): string =>
    `INSERT INTO ${table} ${fill} FROM generate_series(${first}, ${first} + ${count - 1}) n`;
  try {
    await postgresOutbox({ pool: admin, schema }).open();
    await admin.query(`ALTER TABLE ${table} SET (autovacuum_enabled = off)`);
    await backup.query('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1');
    await admin.query(`DO $$ BEGIN FOR head IN 1..${messages} BY ${MESSAGES_PER_BATCH} LOOP
      SET LOCAL enable_seqscan = off;
      ${insert('head', MESSAGES_PER_BATCH)};
      UPDATE ${table} SET ${claim} WHERE ${position} >= head;
      DELETE FROM ${table} WHERE ${position} >= head;
      COMMIT;
    END LOOP; END $$`);
    await admin.query(`VACUUM ANALYZE ${table}`);
    await admin.query(insert(String(messages + 1), MESSAGES_PER_CLAIM));
    const claimed = await run({ pool, schema });
    if (claimed !== MESSAGES_PER_CLAIM) throw new Error(`the relay claimed ${claimed} messages`);
    // A store also reads the catalog, whose size depends on the other schemas that the server has had.
    const plans = takePlans().filter(({ root }) => nodesOf(root).some((node) => node['Relation Name'] === table));
    if (plans.length === 0) throw new Error(`no statement has read ${table}`);
    // The root of a plan omits the pages of a write whose result is not read.
    return plans.map(({ text, root }) => ({
      text,
      pages: Math.max(...nodesOf(root).map((node) => node['Shared Hit Blocks'] + node['Shared Read Blocks'])),
    }));
  } finally {
    backup.release(true);
    void pool.end();
    await admin.query(`DROP SCHEMA ${schema} CASCADE`);
    await admin.end();
  }
}
