// SQL for the frequent workflow operations. Each statement takes a JSON array of calls for distinct workflows, and
// returns at most one row per call, with its `key`.
//
// A statement that waits for a row lock sees the latest version of that row, but its original snapshot of all other
// rows. All contended state therefore lives in the workflow row: epoch, version, lease expiry and the last event number.
import { SINGLE_RUN_EVENT_ID_PATTERNS, MAX_CONSUMED_EVENT_IDS } from '../../../ports/workflow/workflow-state.js';
import { SET_TCP_USER_TIMEOUT_SQL } from '../database/postgres-connection.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import { insertInOrderSql } from '../database/sequence-guard.js';
import type { WorkflowCall, OptionalWriteClause } from './workflow-calls.js';
import {
  RECORD_COLUMNS,
  RECORD_COLUMNS_WITHOUT_LARGE_INPUT,
  selectInboxSql,
  selectJournalSql,
  smallRecordColumnsSql,
} from './workflow-rows.js';

export const IS_SINGLE_RUN_ID_SQL: string = `event_id LIKE ANY ('{${SINGLE_RUN_EVENT_ID_PATTERNS.join().replaceAll('*', '%')}}')`;
/** The newest event stays, because `last_event` must be the highest stored `seq`. */
const IS_PRUNED_SQL = `(e.seq <= w.edge OR (${IS_SINGLE_RUN_ID_SQL} AND e.seq < w.last_event))`;

/** The most that one call of a grouped read returns of a journal, or of a record if the caller asks. */
export const MAX_BATCHED_READ_BYTES: number = 256 * 1_024;

/** A group skips locked workflows, so that it neither deadlocks nor waits for one of them. A single call waits. */
export type LockedRowPolicy = 'skip' | 'wait';
export type BatchableOperation =
  | 'start'
  | 'append'
  | 'buffer'
  | 'acquire'
  | 'renew'
  | 'write'
  | 'inbox'
  | 'get'
  | 'getWithoutInput'
  | 'read'
  | 'readSince'
  | 'readIfSmall'
  | 'stream';

/** Where a start finds its input, and a write its entries. */
export type ValueSource = 'calls' | 'parameter' | 'lz4Parameter';

/** A condition of the write's first change, so that it applies to a large result as well as to the entries. */
const WITH_LZ4_SQL = `AND set_config('default_toast_compression', 'lz4', true) = 'lz4'`;
const SELECT_INPUT_SQL: Readonly<Record<ValueSource, string>> = {
  calls: 'input FROM given',
  parameter: '$2::text FROM given',
  // The transaction of a start sets the method, because RDS Proxy pins a connection that calls `set_config`.
  lz4Parameter: '$2::text FROM given',
};
const SELECT_ENTRIES_SQL: Readonly<Record<ValueSource, string>> = {
  calls: 'SELECT number, entries FROM written WHERE entries IS NOT NULL',
  parameter: 'SELECT number, $2::text FROM written',
  lz4Parameter: 'SELECT number, $2::text FROM written',
};
const OPTIONAL_WRITE_CLAUSES: readonly OptionalWriteClause[] = [
  'events',
  'continued',
  'outgoing',
  'attributes',
  'stream',
];
/** With `IS NULL`, stale statistics can make the planner read the whole index of unfinished workflows. */
const IS_UNFINISHED_SQL = 'num_nulls(w.ended_ms) = 1';
/**
 * A write with `keepsInbox` marks its workflow with a negative lease expiry. Any other last write deletes the inbox, but
 * cannot see the events that arrived while it waited for the row lock. Readers hide those.
 */
export const HAS_INBOX_SQL = `(${IS_UNFINISHED_SQL} OR w.until_ms < 0)`;
/**
 * An SQL expression that lets the commit return before it is on disk. A crash or a failover may then forget it, which is
 * safe in three cases. A forgotten claim of outgoing messages is like one that has expired. A forgotten deletion repeats
 * a message with its id, as a worker's crash does. The owner of a forgotten lease has its first write rejected, and
 * nothing depends on a lease before that write, whose flush includes it.
 */
export const SKIP_FLUSH_SQL: string = `set_config('synchronous_commit', 'off', true)`;
/**
 * The server's time in microseconds. After a forgotten lease, a counter or a transaction id would give the same epoch to a
 * second owner. Release 2.0.0 adds one, and always flushes. A reused workflow id starts above its deleted predecessor.
 */
const NEXT_LEASE_EPOCH_SQL = `greatest(w.epoch + 1, ${microsecondsSql('clock_timestamp()')})`;
/** After the server's clock has gone back, epochs count up by one. Such a lease must not be forgotten. */
const SKIP_LEASE_FLUSH_SQL = `CASE WHEN (SELECT max(visible[4]) FROM given) < ${microsecondsSql('statement_timestamp()')}
  THEN ${SKIP_FLUSH_SQL} END`;
/** `xmin` has the lower 32 bits of the transaction that wrote the row. */
const IS_CHANGED_HERE_SQL = `w.xmin::text::bigint = txid_current_if_assigned() % ${2 ** 32}`;

function microsecondsSql(timestamp: string): string {
  return `(extract(epoch FROM ${timestamp}) * 1000000)::bigint`;
}

/** The assignments that make a workflow due for a new event. They also end the claim on its timer. */
export function wakeForEventSql(nowMs: string): string {
  return `wake_ms = greatest(${nowMs}, w.until_ms), until_ms = greatest(0, w.until_ms)`;
}

export class WorkflowBatchStatements {
  /**
   * Follows starts or events in their transaction, whose flush it must keep. It leases only the workflows that they have
   * changed, so it waits for no lock, and its inbox has the new event.
   */
  readonly earlyLeaseSql: string;
  readonly #workflowsTable: string;
  readonly #attributesTable: string;
  readonly #journalTable: string;
  readonly #eventsTable: string;
  readonly #signalsTable: string;
  readonly #outgoingMessagesTable: string;
  readonly #streamTable: string;
  readonly #sqlCache: Map<string, string> = new Map();

  constructor(schema: string) {
    const table = (name: string): string => `${quoteIdentifier(schema)}.${name}`;
    this.#workflowsTable = table('workflow');
    this.#attributesTable = table('workflow_attribute');
    this.#journalTable = table('workflow_entry');
    this.#eventsTable = table('workflow_event');
    this.#signalsTable = table('workflow_signal');
    this.#outgoingMessagesTable = table('workflow_outgoing');
    this.#streamTable = table('workflow_stream');
    this.earlyLeaseSql = this.#acquireLeaseSql('wait', IS_CHANGED_HERE_SQL);
  }

  sqlFor(
    operation: BatchableOperation,
    calls: readonly WorkflowCall[],
    locked: LockedRowPolicy,
    source: ValueSource = 'calls',
  ): string {
    const parts = OPTIONAL_WRITE_CLAUSES.filter((part) =>
      calls.some((call) => call.neededWriteClauses?.[part] === true),
    );
    const name = [operation, locked, source, ...parts].join();
    const text = this.#sqlCache.get(name) ?? this.#buildSql(operation, locked, parts, source);
    this.#sqlCache.set(name, text);
    return text;
  }

  #buildSql(
    operation: BatchableOperation,
    locked: LockedRowPolicy,
    parts: readonly OptionalWriteClause[],
    source: ValueSource,
  ): string {
    switch (operation) {
      case 'start':
        return this.#startWorkflowSql(source);
      case 'append':
        return this.#appendEventSql(locked);
      case 'buffer':
        return this.#bufferSignalSql();
      case 'acquire':
        return `${this.#acquireLeaseSql(locked)}, ${SKIP_LEASE_FLUSH_SQL} AS flush_setting`;
      case 'renew':
        return this.#renewLeaseSql(locked);
      case 'write':
        return this.#writeWorkflowSql(locked, parts, source);
      case 'inbox':
        return `SELECT w.key, CASE WHEN w.last_event > c.seen THEN (
            SELECT string_agg('[' || e.seq || ',' || e.event || ']', ',' ORDER BY e.seq) FROM ${this.#eventsTable} e
            WHERE e.workflow = w.number AND e.event IS NOT NULL AND e.seq > c.seen) END AS inbox
          FROM ${jsonCallsAsRowsSql('seen bigint')} JOIN ${this.#workflowsTable} w USING (key) WHERE ${HAS_INBOX_SQL}`;
      case 'read':
        return this.#readSql(RECORD_COLUMNS);
      case 'readIfSmall':
        return this.#readSql(smallRecordColumnsSql(MAX_BATCHED_READ_BYTES));
      case 'readSince':
        return this.#readSinceSql();
      case 'stream':
        return this.#readStreamSql();
      case 'get':
        return `SELECT key, ${RECORD_COLUMNS} FROM ${jsonCallsAsRowsSql()} JOIN ${this.#workflowsTable} USING (key)`;
      case 'getWithoutInput':
        return `SELECT key, ${RECORD_COLUMNS_WITHOUT_LARGE_INPUT}
          FROM ${jsonCallsAsRowsSql()} JOIN ${this.#workflowsTable} USING (key)`;
    }
  }

  #readSql(recordColumns: string): string {
    return `SELECT key, ${recordColumns}, ${selectJournalSql(this.#journalTable, 'w.number', 'c.max_bytes')},
        ${selectInboxSql(this.#eventsTable, `w.number AND ${HAS_INBOX_SQL}`, 'c.max_inbox_bytes')}
      FROM ${jsonCallsAsRowsSql('max_bytes float8, max_inbox_bytes float8')} JOIN ${this.#workflowsTable} w USING (key)`;
  }

  /** Consecutive events have the same difference between their `seq` and their rank, which groups them into ranges. */
  #readSinceSql(): string {
    const journal = `FROM ${this.#journalTable} j WHERE j.workflow = w.number`;
    return `SELECT key, ${RECORD_COLUMNS}, excess.bytes AS omitted_bytes, tail.seq AS last_seq, tail.entry AS last_row,
        (SELECT string_agg(j.entry, ',' ORDER BY j.seq) ${journal} AND j.seq >= c.from_seq AND j.seq < tail.seq) AS journal,
        known.ranges, ${selectInboxSql(this.#eventsTable, `w.number AND ${HAS_INBOX_SQL} AND i.seq >= known.seq`, 'c.max_inbox_bytes')}
      FROM ${jsonCallsAsRowsSql('max_bytes float8, max_inbox_bytes float8, from_seq bigint, seen bigint')} JOIN ${this.#workflowsTable} w USING (key)
      LEFT JOIN LATERAL (SELECT sum(octet_length(j.entry)) AS bytes ${journal}) excess ON excess.bytes > c.max_bytes
      LEFT JOIN LATERAL (SELECT j.seq, j.entry ${journal} AND j.seq >= c.from_seq ORDER BY j.seq DESC LIMIT 1) tail
        ON excess.bytes IS NULL
      CROSS JOIN LATERAL (SELECT string_agg('[' || low || ',' || high || ']', ',' ORDER BY low) AS ranges, coalesce(max(high), 0) AS seq
        FROM (SELECT min(seq) AS low, max(seq) AS high FROM (
          SELECT e.seq, e.seq - row_number() OVER (ORDER BY e.seq) AS gaps FROM ${this.#eventsTable} e
          WHERE e.workflow = w.number AND ${HAS_INBOX_SQL} AND e.event IS NOT NULL AND e.seq <= c.seen) unconsumed
        GROUP BY gaps) consecutive) known`;
  }

  /** The equivalent of `readStreamPage`. The server knows the length of a batch without reading it. */
  #readStreamSql(): string {
    const fillsPage = '((place > 1 AND bytes >= c.max_bytes) IS TRUE)';
    return `SELECT w.key, (SELECT string_agg('[' || seq || ',' || batch || ',' || ${fillsPage} || ']', ',' ORDER BY seq) FROM (
          SELECT *, row_number() OVER (ORDER BY seq) AS place, sum(octet_length(batch)) OVER (ORDER BY seq) AS bytes FROM (
            SELECT seq, batch FROM ${this.#streamTable} WHERE workflow = w.number AND seq >= c.from_seq
            ORDER BY seq LIMIT c.max_count) candidates) page
        WHERE (place > 2 AND bytes - octet_length(batch) >= c.max_bytes) IS NOT TRUE) AS batches
      FROM ${jsonCallsAsRowsSql('from_seq bigint, max_count bigint, max_bytes float8')} JOIN ${this.#workflowsTable} w USING (key)`;
  }

  /** Returns a row if the workflow is new, and moves early signals to its inbox. Requires the locks of the keys. */
  #startWorkflowSql(source: ValueSource): string {
    const fields = `name text, id text, beginning text, created_ms float8, version bigint, run bigint,
      run_started_ms float8, seed text, input text, status text, waits text, wake_ms float8, attributes text[]`;
    const columns = 'key, name, id, beginning, created_ms, version, run, run_started_ms, seed, status, waits, wake_ms';
    return `WITH given AS MATERIALIZED (SELECT * FROM ${jsonCallsAsRowsSql(fields)}),
      early AS MATERIALIZED (SELECT g.key, s.* FROM given g, LATERAL (
        SELECT DISTINCT ON (event_id) seq, event_id, event FROM ${this.#signalsTable}
        WHERE key = g.key AND until_ms - g.wake_ms > 0 ORDER BY event_id, seq) s),
      begun AS (INSERT INTO ${this.#workflowsTable} (${columns}, last_event, input)
        SELECT ${columns}, (SELECT count(*) FROM early WHERE early.key = given.key), ${SELECT_INPUT_SQL[source]}
        ON CONFLICT (key) DO NOTHING RETURNING key, number, wake_ms),
      indexed AS (INSERT INTO ${this.#attributesTable} (attribute, workflow)
        SELECT a, (SELECT number FROM begun WHERE key = g.key) FROM given g, unnest(g.attributes) a
        WHERE g.attributes <> '{}' AND g.key = ANY (ARRAY(SELECT key FROM begun))),
      arrived AS (INSERT INTO ${this.#eventsTable} (workflow, seq, event_id, event)
        SELECT number, row_number() OVER (PARTITION BY number ORDER BY seq), event_id, event
        FROM early JOIN begun USING (key)),
      gone AS (DELETE FROM ${this.#signalsTable} s USING begun WHERE s.key = begun.key AND s.until_ms - begun.wake_ms > 0)
      SELECT key FROM begun`;
  }

  /** Returns the answer of `append`, unless the workflow is locked or a concurrent statement has ended it. */
  #appendEventSql(locked: LockedRowPolicy): string {
    const isKnown = `EXISTS (SELECT 1 FROM ${this.#eventsTable} e
      WHERE e.workflow = w.number AND e.event_id = c.event_id OFFSET 0) AS is_known`;
    return `WITH ${this.#joinCallsToWorkflowsSql('event_id text, event text, now_ms float8', isKnown, locked, 'LEFT JOIN')},
      found AS (UPDATE ${this.#workflowsTable} w SET last_event = w.last_event + 1, ${wakeForEventSql('g.now_ms')}
        FROM given g WHERE w.number = g.number AND ${IS_UNFINISHED_SQL} AND NOT g.is_known RETURNING g.*, w.last_event),
      added AS (INSERT INTO ${this.#eventsTable} (workflow, seq, event_id, event)
        SELECT number, last_event, event_id, event FROM found),
      answered AS MATERIALIZED (SELECT key, CASE WHEN key IN (SELECT key FROM found) THEN 'added'
          WHEN g.number IS NOT NULL THEN (SELECT CASE WHEN g.is_known AND ${HAS_INBOX_SQL} THEN 'known'
            WHEN w.ended_ms IS NOT NULL THEN 'ended' END FROM ${this.#workflowsTable} w WHERE w.number = g.number)
          WHEN ${this.#isMissingSql('g.key')} THEN 'unknown' END AS answer
        FROM given g)
      SELECT key, answer FROM answered WHERE answer IS NOT NULL`;
  }

  /**
   * Answers `added` or `known` if the workflow does not exist. Requires the locks of the keys, except for lookups. A
   * lookup needs no row, but a group still writes one, so that it fails like any append if the server cannot write.
   */
  #bufferSignalSql(): string {
    const fields = 'event_id text, event text, now_ms float8, until_ms float8, is_lookup boolean';
    const columns = ['key', 'event_id', 'event', 'until_ms'] as const;
    const rows = `SELECT ${columns.join()} FROM given
      WHERE is_new AND (NOT is_lookup OR key = (SELECT min(key) FROM given WHERE is_new))`;
    return `WITH given AS MATERIALIZED (SELECT c.*, NOT EXISTS (SELECT FROM ${this.#signalsTable} s
          WHERE s.key = c.key AND s.event_id = c.event_id AND s.until_ms - c.now_ms > 0 OFFSET 0) AS is_new
        FROM ${jsonCallsAsRowsSql(fields)} WHERE ${this.#isMissingSql('c.key')}),
      ${insertInOrderSql('buffered', this.#signalsTable, columns, rows)}
      SELECT key, CASE WHEN is_new THEN 'added' ELSE 'known' END AS answer FROM given`;
  }

  #isMissingSql(key: string): string {
    return `NOT EXISTS (SELECT FROM ${this.#workflowsTable} WHERE key = ${key} OFFSET 0)`;
  }

  /**
   * Returns a row with the journal and inbox if the lease was acquired. `is_current` is false if a concurrent statement
   * changed them. Omits the journal if the caller has it cached. `was_taken_over` is true if the row still had an owner,
   * unless that owner has written concurrently, which may have released the lease.
   */
  #acquireLeaseSql(locked: LockedRowPolicy, condition = 'true'): string {
    const fields = `owner text, now_ms float8, until_ms float8, known_version bigint, known_seed text, versions bigint[],
      max_bytes float8, max_inbox_bytes float8, omits_journal boolean, omits_inbox boolean`;
    const isUnknown = '(g.omits_journal OR (w.write_version = g.known_version AND w.seed = g.known_seed)) IS NOT TRUE';
    const visible = `(SELECT ARRAY[v.write_version, v.last_event, num_nonnulls(v.owner), v.epoch]
      FROM ${this.#workflowsTable} v WHERE v.number = w.number) AS visible`;
    return `WITH ${this.#joinCallsToWorkflowsSql(fields, visible, locked)}
      UPDATE ${this.#workflowsTable} w SET epoch = ${NEXT_LEASE_EPOCH_SQL}, owner = g.owner, until_ms = g.until_ms, wake_ms = g.until_ms
      FROM given g WHERE w.number = g.number AND ${IS_UNFINISHED_SQL} AND w.until_ms <= g.now_ms
        AND (g.versions IS NULL OR w.version = ANY (g.versions)) AND ${condition}
      RETURNING ${SET_TCP_USER_TIMEOUT_SQL}, w.key, w.number, w.epoch, w.write_version, ${RECORD_COLUMNS},
        ${selectInboxSql(this.#eventsTable, 'w.number AND g.omits_inbox IS NOT TRUE', 'g.max_inbox_bytes')},
        (g.visible[1:2] = ARRAY[w.write_version, w.last_event])::text AS is_current,
        (g.visible[1] = w.write_version AND g.visible[3] = 1)::text AS was_taken_over,
        ${selectJournalSql(this.#journalTable, 'w.number', 'g.max_bytes', isUnknown)}`;
  }

  /** Returns a row if the caller still has the lease. A group that arrives late must not undo a newer renewal. */
  #renewLeaseSql(locked: LockedRowPolicy): string {
    const maxSeq = `SELECT coalesce(max(e.seq), 0) FROM ${this.#eventsTable} e WHERE e.workflow = w.number`;
    const inbox = `(${maxSeq}) AS newest, (${maxSeq} AND e.event IS NOT NULL) AS unread`;
    return `WITH ${this.#joinCallsToWorkflowsSql('epoch bigint, until_ms float8', inbox, locked)}
      UPDATE ${this.#workflowsTable} w SET until_ms = g.until_ms, wake_ms = g.until_ms
      FROM given g WHERE w.number = g.number AND w.epoch = g.epoch AND w.owner IS NOT NULL
        ${locked === 'skip' ? 'AND w.until_ms <= g.until_ms' : ''}
      RETURNING w.key, CASE WHEN w.last_event > g.newest THEN w.last_event ELSE g.unread END AS inbox_seq`;
  }

  /** Returns a row if the write is accepted. A call has `seen` if it releases the lease, and `seed` if it continues. */
  #writeWorkflowSql(locked: LockedRowPolicy, parts: readonly OptionalWriteClause[], source: ValueSource): string {
    const fields = `epoch bigint, write_version bigint, entries text, consumed bigint[], seen bigint, wake_ms float8,
      status text, waits text, error text, result text, ended_ms float8, run_started_ms float8, input text, seed text,
      version bigint, sender text, message_ids text[], messages text[], beginning text, attributes text[],
      keeps_inbox boolean, unless_new_event boolean, last_consumed bigint, batches text[],
      claim_owner text, claim_until_ms float8, held_ids text[]`;
    const events = `${this.#eventsTable} e WHERE e.workflow = w.number`;
    const handled = `CASE WHEN c.seen IS NOT NULL AND NOT EXISTS (
        SELECT 1 FROM ${events} AND e.event IS NOT NULL AND e.seq > c.seen AND e.seq <> ALL (c.consumed))
      THEN coalesce((SELECT max(e.seq) FROM ${events}), 0) ELSE -1 END AS handled`;
    // An event added during the wait for the row lock is not in the snapshot, but `last_event` reveals it. It does not
    // keep the lease of a worker that leaves whatever arrives, and whose `seen` is therefore beyond every event.
    const releases = '(g.ended_ms IS NOT NULL OR w.last_event <= greatest(g.handled, g.seen))';
    const onRelease = (column: string, value: string): string =>
      `${column} = CASE WHEN ${releases} THEN ${value} ELSE w.${column} END`;
    const nextRun = `, run = w.run + num_nonnulls(g.seed), run_started_ms = coalesce(g.run_started_ms, w.run_started_ms),
      seed = coalesce(g.seed, w.seed), version = coalesce(g.version, w.version),
      input = CASE WHEN g.seed IS NULL THEN w.input ELSE g.input END`;
    const claimedCount = ', (SELECT count(owner) FROM sends WHERE workflow = written.number)::text AS claimed_count';
    return `WITH ${this.#joinCallsToWorkflowsSql(fields, handled, locked)},
      written AS (UPDATE ${this.#workflowsTable} w
        SET status = g.status, waits = g.waits, result = g.result, ended_ms = g.ended_ms,
          error = CASE WHEN g.seed IS NULL THEN g.error ELSE w.error END,
          write_version = w.write_version + 1, last_epoch = w.epoch, was_released = ${releases},
          ${onRelease('owner', 'NULL')}, ${onRelease('until_ms', 'CASE WHEN g.keeps_inbox THEN -1 ELSE 0 END')}, ${onRelease('wake_ms', 'g.wake_ms')}
          ${parts.includes('continued') ? nextRun : ''}
          ${parts.includes('attributes') ? ', beginning = coalesce(g.beginning, w.beginning)' : ''}
        FROM given g
        WHERE w.number = g.number AND w.epoch = g.epoch AND w.write_version = g.write_version AND ${IS_UNFINISHED_SQL}
          AND (g.unless_new_event IS NOT TRUE OR w.last_event <= g.handled) ${source === 'lz4Parameter' ? WITH_LZ4_SQL : ''}
        RETURNING g.*, w.was_released, w.last_event),
      ${parts.map((part) => `${this.#writeClauseSql(part)},`).join(' ')}
      ${insertInOrderSql('added', this.#journalTable, ['workflow', 'entry'], SELECT_ENTRIES_SQL[source])}
      SELECT key, was_released::text,
        CASE WHEN keeps_inbox AND last_event <= handled THEN '0' ELSE last_event::text END AS last_event
        ${parts.includes('outgoing') ? claimedCount : ''}
      FROM written`;
  }

  #writeClauseSql(part: OptionalWriteClause): string {
    // `last_consumed` saves searching the array for each event of a backlog.
    const isDone =
      'e.workflow = w.number AND (e.event IS NULL OR (e.seq <= w.last_consumed AND e.seq = ANY (w.consumed)))';
    switch (part) {
      case 'events':
        return `gone AS (DELETE FROM ${this.#eventsTable} e USING written w
            WHERE e.workflow = w.number AND w.ended_ms IS NOT NULL AND w.keeps_inbox IS NOT TRUE AND w.last_event > 0),
          consumed AS (UPDATE ${this.#eventsTable} e SET event = NULL FROM written w
            WHERE e.workflow = w.number AND e.event IS NOT NULL AND e.seq = ANY (w.consumed)
              AND (w.ended_ms IS NULL OR w.keeps_inbox) AND w.seed IS NULL)`;
      // A statement cannot both update and delete a row, so events that are consumed and pruned together are only deleted.
      case 'continued':
        return `continued AS MATERIALIZED (SELECT w.number, w.consumed, w.last_event, w.last_consumed, coalesce((SELECT e.seq FROM ${this.#eventsTable} e
              WHERE ${isDone} AND NOT ${IS_SINGLE_RUN_ID_SQL} ORDER BY e.seq DESC OFFSET ${MAX_CONSUMED_EVENT_IDS} LIMIT 1), 0) AS edge
            FROM written w WHERE w.seed IS NOT NULL),
          pruned AS (DELETE FROM ${this.#eventsTable} e USING continued w WHERE ${isDone} AND ${IS_PRUNED_SQL}),
          remembered AS (UPDATE ${this.#eventsTable} e SET event = NULL FROM continued w
            WHERE ${isDone} AND e.event IS NOT NULL AND NOT ${IS_PRUNED_SQL}),
          emptied AS (DELETE FROM ${this.#journalTable} j USING continued w WHERE j.workflow = w.number)`;
      case 'attributes':
        return `unindexed AS (DELETE FROM ${this.#attributesTable} a USING written w
            WHERE a.workflow = w.number AND a.attribute <> ALL (w.attributes)),
          indexed AS (INSERT INTO ${this.#attributesTable} (attribute, workflow)
            SELECT a, w.number FROM written w, unnest(w.attributes) a ON CONFLICT DO NOTHING)`;
      case 'stream':
        return insertInOrderSql(
          'streamed',
          this.#streamTable,
          ['workflow', 'batch'],
          `SELECT w.number, b.batch FROM written w, unnest(w.batches) WITH ORDINALITY AS b (batch, place)
          ORDER BY w.number, b.place`,
        );
      case 'outgoing':
        return insertInOrderSql(
          'sends',
          this.#outgoingMessagesTable,
          ['workflow', 'key', 'message_id', 'message', 'owner', 'until_ms'],
          `SELECT w.number, w.sender, m.id, m.message, claim.owner, coalesce(claim.until_ms, 0)
          FROM written w LEFT JOIN LATERAL (${this.#earlyClaimSql()}) claim ON true,
            unnest(w.message_ids, w.messages) WITH ORDINALITY AS m (id, message, place)
          ORDER BY w.number, m.place ON CONFLICT (message_id) DO NOTHING`,
        );
    }
  }

  /**
   * Returns a row if the write `w` may claim its messages. Unlike `leaseOutgoingMessages`, it needs no lock, because no
   * other transaction sees them before they have their owner. The order makes the planner use the workflow's index.
   */
  #earlyClaimSql(): string {
    return `SELECT w.claim_owner AS owner, w.claim_until_ms AS until_ms WHERE w.claim_owner IS NOT NULL AND (
      SELECT 1 FROM ${this.#outgoingMessagesTable} o WHERE o.workflow = ANY (ARRAY[w.number]) AND o.message_id <> ALL (w.held_ids)
      ORDER BY o.workflow, o.seq LIMIT 1) IS NULL OFFSET 0`;
  }

  /** The calls, with the `number` of their workflow and the column `extra`. */
  #joinCallsToWorkflowsSql(
    fields: string,
    extra: string,
    locked: LockedRowPolicy,
    join: 'JOIN' | 'LEFT JOIN' = 'JOIN',
  ): string {
    return `given AS MATERIALIZED (SELECT c.*, w.number, ${extra} FROM ${jsonCallsAsRowsSql(fields)} ${join} LATERAL (
      SELECT number FROM ${this.#workflowsTable} WHERE key = c.key ${locked === 'skip' ? 'FOR NO KEY UPDATE SKIP LOCKED' : ''}) w ON true)`;
  }
}

/** The condition is always true. It makes the planner expect one call, and so choose index lookups over table scans. */
function jsonCallsAsRowsSql(...fields: readonly string[]): string {
  return `(SELECT * FROM json_to_recordset($1::json) AS r (${['key text', ...fields].join(', ')}) WHERE num_nulls(r.key) = 0) c`;
}
