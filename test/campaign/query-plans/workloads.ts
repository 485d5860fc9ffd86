// The table contents and the recurring operations of each PostgreSQL store. SQLite shares the operations.
import {
  postgresAttemptStore,
  postgresOutbox,
  postgresWorkflowStore,
  type PostgresPool,
} from '../../../src/postgres.js';
import type { OutboxStore } from '../../../src/ports/outbox-store.js';
import type { WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import {
  IdempotencyStatements,
  type RunStatement,
} from '../../../src/stores/postgres/idempotency/idempotency-statements.js';
import {
  SIGNAL_RETENTION,
  LEASE_REQUEST,
  startAndAcquireLease,
  createStepJournalEntry,
  createSignalEvent,
  createWorkflowWrite,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';

export const REJECTED_KEYS = 2_000;

export interface Workload {
  /** By table: the columns, and a SELECT of the values for row number `n`. */
  readonly fill: Readonly<Record<string, string>>;
  /** Replaces the size of the tables, and the limit. */
  readonly size?: { readonly rows: number; readonly maxRowsRead: number };
  /** @param key `stale` or `fresh`, after the state of the statistics */
  run(options: { readonly pool: PostgresPool; readonly schema: string }, key: string): Promise<void>;
}

const idempotency: Workload = {
  fill: { idempotency: `(key, owner, outcome, until) SELECT n, 'old', '{}', now() + (n - 100) * interval '1 hour'` },
  async run({ pool, schema }, key) {
    const statements = new IdempotencyStatements(schema);
    const run: RunStatement = (_, text, values) => pool.query(text, values);
    for (const owner of ['me', 'other']) await statements.claim(run, key, owner, 600_000);
    await statements.renewClaim(run, key, 'me', 600_000);
    await statements.recordOutcome(run, key, 'me', { version: 1, kind: 'success', messages: [] }, 600_000);
    await statements.releaseClaim(run, key, 'me');
    await statements.purgeExpired(run);
    const columns = [[`${key} a`, `${key} b`], ...['me', '600000', '600000'].map((value) => [value, value])];
    for (const groupSql of statements.groupSqlBySql.values()) await pool.query(groupSql, columns);
  },
};

const attempts: Workload = {
  fill: {
    attempt: `(key, state, attempts, deaths, process, touched) SELECT n, CASE WHEN n < 9 THEN 'open' ELSE 'closed' END, 1, 0, -1, n`,
  },
  async run(options, key) {
    const store = postgresAttemptStore({ ...options, maxRecords: 1_000_000 });
    await store.open();
    await store.find(key);
    await store.begin(key, { attempt: 1, alone: false });
    await store.end(key, { attempts: 1, notBeforeMs: undefined });
    await store.delete(key);
    await store.close();
  },
};

const outbox: Workload = {
  fill: {
    outbox: `(topic, ordered_by, payload, headers) SELECT CASE WHEN n % 5000 = 0 THEN 'rare' ELSE 'busy' END, n % 100, 'x', '{}'`,
  },
  async run(options) {
    await runOutboxCalls(postgresOutbox(options).store);
  },
};

/** Each key has one rejected row, and three rows behind it. */
const rejections: Workload = {
  fill: {
    outbox: `(topic, ordered_by, headers, refused) SELECT 'busy', n % ${REJECTED_KEYS}, '{}', CASE WHEN n <= ${REJECTED_KEYS} THEN now() END`,
  },
  size: { rows: 4 * REJECTED_KEYS, maxRowsRead: 3 * 4 * REJECTED_KEYS },
  run: (options) => runRejectedPolls(postgresOutbox(options).store),
};

const workflows: Workload = {
  fill: {
    workflow: `(key, name, id, beginning, created_ms, version, run, run_started_ms, seed, status, waits, ended_ms)
      SELECT n, 'fulfil', n, '{}', n, 1, 1, n, '""', 'completed', '[]', n`,
    workflow_attribute: '(attribute, workflow) SELECT n, n',
    workflow_entry: `(workflow, entry) SELECT n, '{}'`,
    workflow_event: '(workflow, seq, event_id) SELECT n, 1, n',
    workflow_signal: `(key, event_id, event, until_ms) SELECT n, n, '{}', n`,
    workflow_outgoing: `(workflow, key, message_id, message) SELECT n, '["fulfil","' || n || '"]', n, '{"messageId":"' || n || '"}'`,
  },
  async run(options, id) {
    const store = postgresWorkflowStore(options);
    await store.open();
    await runWorkflowCalls(store, id);
    await store.close();
  },
};

/** A busy workflow with many failures, one that mostly waits, and a rare one. */
const searches: Workload = {
  fill: {
    workflow: `(key, name, id, beginning, created_ms, version, run, run_started_ms, seed, status, waits, ended_ms)
      SELECT n, CASE WHEN n % 5000 = 0 THEN 'rare' WHEN n % 4 = 0 THEN 'waiting' ELSE 'busy' END, n, '{}', n, 1, 1, n, '""',
        (ARRAY['running', 'failed', 'completed', 'completed'])[n % 4 + 1], '[]', CASE WHEN n % 4 > 0 THEN n END`,
    workflow_attribute: `(attribute, workflow)
      SELECT unnest(ARRAY['["customer","' || n || '"]', '["region","' || n % 3 || '"]']), n`,
  },
  async run(options, statistics) {
    const store = postgresWorkflowStore(options);
    const filters = [
      {},
      ...(['running', 'failed', 'completed', 'stuck'] as const).map((status) => ({ status })),
      // The plan for attributes depends on statistics.
      ...(statistics === 'fresh' ? [{ attributes: { customer: '77' } }, { attributes: { region: '1' } }] : []),
    ];
    await store.open();
    for (const name of [undefined, 'busy', 'waiting', 'rare', 'unused']) {
      for (const after of [undefined, { createdMs: 10_000, name: 'busy', id: '' }]) {
        for (const filter of filters) await store.list({ ...filter, name, after, order: 'newest', limit: 51 });
      }
    }
    await store.close();
  },
};

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  idempotency,
  attempts,
  outbox,
  rejections,
  workflows,
  searches,
};

export async function runOutboxCalls(store: OutboxStore): Promise<void> {
  const lead = await store.lead();
  if (lead === undefined) throw new Error('the outbox already has a leader');
  for (const exceptTopics of [[], ['busy'], ['rare']]) {
    const [first = 0, ...rest] = (await lead.claim({ limit: 512, exceptTopics, nowMs: 0 })).map(({ id }) => id);
    await lead.claimed();
    await lead.refuse(first, { reason: 'too large', nowMs: 0 });
    await lead.summary();
    await lead.delete(rest);
  }
  for (const { id } of await store.refused(100)) await store.skip(id);
  await lead.end();
}

export async function runRejectedPolls(store: OutboxStore): Promise<void> {
  const lead = await store.lead();
  if (lead === undefined) throw new Error('the outbox already has a leader');
  for (const exceptTopics of [[], ['rare']]) {
    if ((await lead.claim({ limit: 512, exceptTopics, nowMs: 0 })).length > 0) {
      throw new Error('a blocked row was claimed');
    }
  }
  await lead.summary();
  await lead.end();
}

export async function runWorkflowCalls(store: WorkflowStore, id: string): Promise<void> {
  const key = { name: 'fulfil', id };
  await store.append(key, createSignalEvent('early'), SIGNAL_RETENTION);
  const lease = await startAndAcquireLease(store, key);
  for (const eventId of ['early', 'late']) await store.append(key, createSignalEvent(eventId), SIGNAL_RETENTION);
  await store.renew(key, lease.epoch, LEASE_REQUEST);
  await store.inbox(key, 0);
  await store.write(
    key,
    createWorkflowWrite(lease, {
      entries: [createStepJournalEntry(0)],
      consumed: [1],
      release: { seen: 1, wakeMs: 5 },
    }),
  );
  await store.due({ names: [key.name], versions: [{ name: key.name, version: 1 }], beforeMs: 10_000, limit: 100 });
  await store.count([key.name]);
  await store.write(
    key,
    createWorkflowWrite(lease, {
      expectedVersion: lease.writeVersion + 1,
      change: { status: 'completed', result: 1 },
    }),
  );
  await store.get(key);
  await store.read(key);
  await store.list({ status: 'blocked', limit: 100 });
  await store.sent((await store.takeOutgoing({ ...LEASE_REQUEST, limit: 20 })).map(({ messageId }) => messageId));
  const expired = await store.listExpiredSignals({ nowMs: 100, afterSeq: 0, limit: 100 });
  await store.deleteBufferedSignals(expired.map(({ event }) => event.seq));
  await store.purge({ nowMs: 100, endedBeforeMs: 500, limit: 100 });
  // The second finds nothing among the many expired workflows of another type, and the third finds few of its own.
  for (const [name, endedBeforeMs] of [
    ['fulfil', 1e9],
    ['other', 1e9],
    ['fulfil', 0],
  ] as const) {
    await store.purge({ names: ['unused', name], nowMs: 100, endedBeforeMs, limit: 100 });
  }
}
