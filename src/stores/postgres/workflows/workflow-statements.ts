// SQL for the workflow operations that are not grouped. `workflow-batch-statements.ts` explains the locking.
import type {
  AcquireRequest,
  DueQuestion,
  OutgoingRequest,
  TextMatch,
  WorkflowKey,
  WorkflowRecord,
  WorkflowStore,
} from '../../../ports/workflow/workflow-store.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import { toIndexableKey } from '../database/indexable-key.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import { HAS_INBOX_SQL, SKIP_FLUSH_SQL, wakeForEventSql } from './workflow-batch-statements.js';
import { selectInboxSql, selectJournalSql, serializeWorkflowKey, toWorkflowIndexKey } from './workflow-rows.js';

/** A claim compares each row with all of these, which must cost less than the lookup that it saves. */
const MAX_REMEMBERED_BLOCKED_WORKFLOWS = 64;

export interface Statement {
  readonly text: string;
  readonly values: unknown[];
}

/** Collects statement parameters. `put` returns the placeholder. */
export class StatementParameters {
  readonly boundValues: unknown[] = [];

  readonly put = (value: unknown, type: string): string => `$${this.boundValues.push(value)}::${type}`;
}

export class WorkflowStatements {
  readonly workflowsTable: string;
  readonly #attributesTable: string;
  readonly #journalTable: string;
  readonly #eventsTable: string;
  readonly #signalsTable: string;
  readonly #outgoingMessagesTable: string;

  constructor(schema: string) {
    const table = (name: string): string => `${quoteIdentifier(schema)}.${name}`;
    this.workflowsTable = table('workflow');
    this.#attributesTable = table('workflow_attribute');
    this.#journalTable = table('workflow_entry');
    this.#eventsTable = table('workflow_event');
    this.#signalsTable = table('workflow_signal');
    this.#outgoingMessagesTable = table('workflow_outgoing');
  }

  /** Reads the inbox and journal of a leased workflow. */
  readInboxAndJournal(
    number: unknown,
    isKnown: boolean,
    { omits, maxJournalBytes, maxInboxBytes }: AcquireRequest,
  ): Statement {
    const withJournal = !isKnown && omits?.journal !== true;
    const text = `SELECT ${selectInboxSql(this.#eventsTable, `$1::bigint AND ${omits?.inbox !== true}`, '$3::float8')},
      ${selectJournalSql(this.#journalTable, '$1::bigint', '$2::float8', String(withJournal))}`;
    return { text, values: [number, maxJournalBytes ?? null, maxInboxBytes ?? null] };
  }

  /**
   * Appends events in order. If the workflow is unfinished, returns a row whose `places` is a JSON array with the
   * indexes of the new events. Known events alone do not wake it.
   */
  appendEvents(key: WorkflowKey, eventIds: readonly string[], events: readonly string[], nowMs: number): Statement {
    const text = `WITH fresh AS MATERIALIZED (SELECT given.*, row_number() OVER (ORDER BY place DESC) - 1 AS later
        FROM unnest($2::text[], $3::text[]) WITH ORDINALITY AS given (id, event, place)
        WHERE NOT EXISTS (SELECT FROM ${this.#eventsTable} e
          WHERE e.workflow = (SELECT number FROM ${this.workflowsTable} WHERE key = $1) AND e.event_id = given.id OFFSET 0)),
      found AS (UPDATE ${this.workflowsTable} w
        SET last_event = w.last_event + (SELECT count(*) FROM fresh), ${wakeForEventSql('$4::float8')}
        WHERE w.key = $1 AND num_nulls(w.ended_ms) = 1 AND EXISTS (SELECT FROM fresh) RETURNING w.number, w.last_event),
      added AS (INSERT INTO ${this.#eventsTable} (workflow, seq, event_id, event)
        SELECT number, last_event - later, id, event FROM found, fresh)
      SELECT to_json(ARRAY(SELECT place - 1 FROM fresh))::text AS places FROM ${this.workflowsTable} w
      WHERE w.key = $1 AND num_nulls(w.ended_ms) = 1 AND (EXISTS (SELECT FROM found) OR NOT EXISTS (SELECT FROM fresh))`;
    return { text, values: [toWorkflowIndexKey(key), eventIds.map(toIndexableKey), events, nowMs] };
  }

  /** Finds out whether a rejected write is a retry of one that succeeded. */
  selectLastWrite(key: WorkflowKey): Statement {
    const text = `SELECT epoch, write_version, last_epoch, was_released, last_event FROM ${this.workflowsTable} WHERE key = $1`;
    return { text, values: [toWorkflowIndexKey(key)] };
  }

  /**
   * The end of a claim is stored as a negative lease expiry, which every release reads as a free lease. A workflow whose
   * lease is about to expire is returned without a claim.
   */
  listDueWorkflows({ names, versions, beforeMs, limit, claim }: DueQuestion): Statement {
    const { boundValues: values, put } = new StatementParameters();
    const due = `SELECT number, name, id, beginning, wake_ms, until_ms, epoch FROM ${this.workflowsTable}
      WHERE wake_ms IS NOT NULL AND wake_ms <= ${put(beforeMs, 'double precision')}
        AND name = ANY (${put(names.map(toStorableText), 'text[]')}) AND ${versionConditionSql(versions, put)}`;
    // A group of children shares one time, so children that have never had a lease keep the order of their creation.
    const order = `ORDER BY wake_ms, name, CASE WHEN epoch = 0 AND strpos(beginning, '"parent":{') > 0 THEN number END, id`;
    if (claim === undefined) return { text: `${due} ${order} LIMIT ${put(limit, 'bigint')}`, values };
    const now = put(claim.nowMs, 'float8');
    const text = `WITH due AS MATERIALIZED (${due} AND sign(until_ms + ${now}) <> -1
        ORDER BY wake_ms LIMIT (SELECT ${put(limit, 'bigint')}) FOR NO KEY UPDATE SKIP LOCKED),
      claimed AS (UPDATE ${this.workflowsTable} SET until_ms = -(greatest(wake_ms, ${now}) + ${put(claim.forMs, 'float8')})
        WHERE number = ANY (ARRAY(SELECT number FROM due WHERE until_ms <= ${now})))
      SELECT beginning, wake_ms FROM due ${order}`;
    return { text, values };
  }

  selectNews(keys: readonly string[]): Statement {
    return {
      text: `SELECT key, ended_ms, last_event, write_version FROM ${this.workflowsTable} WHERE key = ANY ($1::text[])`,
      values: [keys],
    };
  }

  selectAnyLeasableMessage(owner: string, nowMs: number): Statement {
    const text = `SELECT 1 FROM ${this.#outgoingMessagesTable} WHERE owner IS NULL OR owner = $1 OR until_ms <= $2 LIMIT 1`;
    return { text, values: [toStorableText(owner), nowMs] };
  }

  /**
   * Requires a lock, because the statement cannot see concurrent claims. Behind an old snapshot, all indexes
   * look equally cheap, so the update finds its rows by address.
   *
   * A row is blocked if another owner holds an earlier row of its workflow, and then so are all later ones. The search goes
   * page by page and remembers these workflows, which spares the long queue of a fan-out a lookup for each row.
   */
  leaseOutgoingMessages({ owner, nowMs, leaseMs, limit, exceptWorkflows = [] }: OutgoingRequest): Statement {
    const isOthers = (table: string): string =>
      `(${table}.owner <> $1::text AND ${table}.until_ms > $2::double precision)`;
    // Only one index has this order. CASE makes the planner expect an early match, because a high estimate would cause
    // a JIT compilation under the lock.
    const findHeldRow = `SELECT 1 FROM ${this.#outgoingMessagesTable} earlier
          WHERE earlier.workflow = ANY (ARRAY[own.workflow]) AND earlier.seq < own.seq AND CASE WHEN ${isOthers('earlier')} THEN true END
          ORDER BY earlier.workflow, earlier.seq LIMIT 1`;
    // With `<> ALL (search.blocked)`, the statistics of one long queue would make the planner sort the table.
    const nextPage = `SELECT own.ctid AS address, own.seq, own.workflow, (${findHeldRow}) IS NOT NULL AS is_blocked
        FROM ${this.#outgoingMessagesTable} own
        WHERE own.seq > search.last_seq AND NOT ARRAY[own.workflow] <@ search.blocked
          AND own.key <> ALL ($5::text[]) AND ${isOthers('own')} IS NOT TRUE
        ORDER BY own.seq LIMIT $4::bigint`;
    const text = `WITH RECURSIVE search (step, last_seq, blocked, picked, has_more) AS (
        SELECT 0, 0::bigint, '{}'::bigint[], '{}'::tid[], true
        UNION ALL SELECT step + 1, page.last_seq, (page.blocked || search.blocked)[:${MAX_REMEMBERED_BLOCKED_WORKFLOWS}],
          picked || page.free, page.size = $4::bigint
        FROM search, LATERAL (SELECT max(seq) AS last_seq, count(*) AS size,
            array_agg(DISTINCT workflow) FILTER (WHERE is_blocked) AS blocked,
            array_agg(address ORDER BY seq) FILTER (WHERE NOT is_blocked) AS free
          FROM (${nextPage}) candidates) page
        WHERE has_more AND cardinality(picked) < $4::bigint),
      taken AS (UPDATE ${this.#outgoingMessagesTable} o SET owner = $1::text, until_ms = $3
        WHERE o.ctid = ANY (ARRAY(SELECT unnest((SELECT picked FROM search ORDER BY step DESC LIMIT 1)) LIMIT $4::bigint))
        RETURNING o.seq, o.key, o.message)
      SELECT key, message, ${SKIP_FLUSH_SQL} FROM taken ORDER BY seq`;
    return {
      text,
      values: [toStorableText(owner), nowMs, nowMs + leaseMs, limit, exceptWorkflows.map(serializeWorkflowKey)],
    };
  }

  deleteSentMessages(messageIds: readonly string[]): Statement {
    const text = `WITH gone AS (DELETE FROM ${this.#outgoingMessagesTable} WHERE message_id = ANY ($1::text[]))
      SELECT ${SKIP_FLUSH_SQL}`;
    return { text, values: [messageIds.map(toIndexableKey)] };
  }

  /** A row of the journal has all entries of one write. OFFSET 0 keeps the server from parsing the other rows. */
  selectExcerpt(key: WorkflowKey, matching: readonly TextMatch[]): Statement {
    const { boundValues: values, put } = new StatementParameters();
    const passes = (column: string, { contains, lacks }: TextMatch): string =>
      `strpos(${column}, ${put(contains, 'text')}) > 0 AND coalesce(strpos(${column}, ${put(lacks ?? null, 'text')}), 0) = 0`;
    const matches = (column: string, tests = matching): string =>
      `(${['false', ...tests.map((test) => passes(column, test))].join(' OR ')})`;
    const rowTests = matching.map(({ contains }) => ({ contains }));
    const text = `SELECT beginning, version, run, run_started_ms, seed, status, '[]' AS waits, error, ended_ms, wake_ms,
        (SELECT string_agg(e.entry::text, ',' ORDER BY j.seq, e.place)
          FROM (SELECT seq, entry FROM ${this.#journalTable} WHERE workflow = w.number AND ${matches('entry', rowTests)} OFFSET 0) j,
            json_array_elements(('[' || j.entry || ']')::json) WITH ORDINALITY AS e (entry, place)
          WHERE ${matches('e.entry::text')}) AS journal,
        ${selectInboxSql(this.#eventsTable, `w.number AND ${HAS_INBOX_SQL} AND ${matches('i.event')}`)}
      FROM ${this.workflowsTable} w WHERE w.key = ${put(toWorkflowIndexKey(key), 'text')}`;
    return { text, values };
  }

  /** Searches `waits` as text, because the server's JSON parser rejects some strings. Only a heartbeat has user data. */
  countUnfinished(names: readonly string[], nowMs: number | undefined): Statement {
    const text = `SELECT name, status, count(*) AS count,
        CASE WHEN wake_ms <= $2::float8 THEN 'worker'
          WHEN $2 IS NOT NULL AND strpos(split_part(waits, '"heartbeat":', 1), '"limiter":') > 0 THEN 'limit' END AS reason,
        min(CASE WHEN wake_ms <= $2 THEN wake_ms ELSE run_started_ms END) AS since_ms
      FROM ${this.workflowsTable} WHERE ended_ms IS NULL AND name = ANY ($1::text[]) GROUP BY name, status, reason`;
    return { text, values: [names.map(toStorableText), nowMs ?? null] };
  }

  countAhead(record: WorkflowRecord): Statement {
    const text = `SELECT count(*) AS count FROM ${this.workflowsTable}
      WHERE name = $1 AND status = 'running' AND starts_with(waits, $2)
        AND (run_started_ms, number) < ($3::float8, (SELECT number FROM ${this.workflowsTable} WHERE key = $4))`;
    const firstWait = `[${JSON.stringify(record.waits[0])}`;
    return { text, values: [toStorableText(record.name), firstWait, record.runStartedMs, toWorkflowIndexKey(record)] };
  }

  /**
   * Few signals have expired. A null limit is no limit, but the planner cannot see its value, so it uses the index on
   * `until_ms` even with stale statistics.
   */
  listExpiredSignals({
    nowMs,
    afterSeq,
    limit,
    maxBytes,
  }: Parameters<WorkflowStore['listExpiredSignals']>[0]): Statement {
    const candidates = `${this.#signalsTable} WHERE seq = ANY (ARRAY(
      SELECT seq FROM (
        SELECT seq FROM ${this.#signalsTable} WHERE until_ms <= $1 ORDER BY until_ms LIMIT (SELECT NULL::bigint)) expired
      WHERE seq > $2::bigint ORDER BY seq LIMIT $3::bigint))`;
    const text = `SELECT seq, key, event FROM (
      SELECT seq, key, event, sum(octet_length(event)) OVER (ORDER BY seq) AS bytes FROM ${candidates}) page
      WHERE (bytes - octet_length(event) >= $4::float8) IS NOT TRUE ORDER BY seq`;
    return { text, values: [nowMs, afterSeq, limit, maxBytes ?? null] };
  }

  /** The planner cannot see the length of the array, so it uses the index even with stale statistics. */
  deleteBufferedSignals(seqs: readonly number[]): Statement {
    const text = `DELETE FROM ${this.#signalsTable} WHERE seq = ANY (ARRAY(
      SELECT seq FROM ${this.#signalsTable} WHERE seq = ANY (ARRAY(SELECT unnest($1::bigint[])))
      FOR UPDATE SKIP LOCKED))`;
    return { text, values: [seqs] };
  }

  /** Skips workflows that another process is purging. */
  purgeEndedWorkflows(endedBeforeMs: number, limit: number, names: readonly string[] | undefined): Statement {
    const ended = (condition: string, order: string): string =>
      `SELECT number FROM ${this.workflowsTable} WHERE ${condition} ORDER BY ${order} LIMIT (SELECT $2::bigint) FOR UPDATE SKIP LOCKED`;
    // With `name = own`, the planner could follow the index on `ended_ms` through the workflows of other services.
    const isOwn = 'name = ANY (ARRAY[own]) AND ended_ms < $1::float8';
    const numbers =
      names === undefined
        ? ended('ended_ms < $1', 'ended_ms')
        : `SELECT number FROM unnest($3::text[]) own, LATERAL (${ended(isOwn, 'name, ended_ms')}) found LIMIT $2::bigint`;
    const of = (table: string): string => `DELETE FROM ${table} WHERE workflow = ANY (ARRAY(SELECT number FROM gone))`;
    const text = `WITH gone AS (DELETE FROM ${this.workflowsTable} WHERE number = ANY (ARRAY(${numbers}))
        RETURNING number),
      attributes AS (${of(this.#attributesTable)}), entries AS (${of(this.#journalTable)}), events AS (${of(this.#eventsTable)})
      SELECT count(*) AS purged FROM gone`;
    return { text, values: [endedBeforeMs, limit, ...(names === undefined ? [] : [names.map(toStorableText)])] };
  }
}

function versionConditionSql(versions: DueQuestion['versions'], put: StatementParameters['put']): string {
  if (versions === undefined) return 'true';
  const wanted = versions.map(({ name, version }) => `${version}/${toStorableText(name)}`);
  // With `= ANY`, the planner would expect few matches and might sort all due rows instead of following the wake index.
  return `array_position(${put(wanted, 'text[]')}, version || '/' || name) IS NOT NULL`;
}
