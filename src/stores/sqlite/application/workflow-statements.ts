// SQL for the workflow tables. Call each method in a transaction. Values are stored as JSON, with separate columns for
// searchable fields.
import { fromStorableText, toStorableText } from '../../../core/formats/stored-text.js';
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import { readStreamPage, takeUpToBytes } from '../../../ports/workflow/partial-reads.js';
import { WAIT_REASONS, sumCountedRows, type CountedGroup } from '../../../ports/workflow/workflow-counts.js';
import type { WorkflowCount } from '../../../ports/workflow/workflow-progress.js';
import type {
  DueQuestion,
  DueWorkflow,
  ExpiredSignal,
  InboxEvent,
  OutgoingRequest,
  OutgoingRow,
  StoredStreamBatch,
  StreamBatch,
  StreamRange,
  TakenOutgoing,
  TextMatch,
  WorkflowFilter,
  WorkflowKey,
  WorkflowNews,
  WorkflowRecord,
  WorkflowSnapshot,
  WorkflowStore,
} from '../../../ports/workflow/workflow-store.js';
import { SINGLE_RUN_EVENT_ID_PATTERNS, type WorkflowState } from '../../../ports/workflow/workflow-state.js';
import { createStatementCache } from '../database/prepared-statements.js';
import type { SqliteConnection, SqliteRow, SqliteStatement } from '../database/sqlite-driver.js';
import { ignoreErrors } from '../database/sqlite-errors.js';
import { searchWorkflowPage, type SearchPage } from './workflow-search.js';

export interface WorkflowRow {
  readonly number: number;
  readonly state: WorkflowState;
  readonly wakeMs: number | undefined;
  readonly epoch: number;
  readonly owner: string | undefined;
  readonly untilMs: number;
  readonly writeVersion: number;
  readonly lastEpoch: number;
  readonly wasReleased: boolean;
}

/** One row is faster to read than many, but a large journal would be in memory twice. */
const MAX_JOINED_JOURNAL_BYTES = 256 * 1_024;
/** Parsing this many states takes about 10 ms. */
const COUNT_PAGE_SIZE = 1_000;
const WORKFLOW_COLUMNS_SQL = 'number, state, wake_ms, epoch, owner, until_ms, write_version, last_epoch, was_released';
const IS_UNFINISHED_SQL = "status IN ('running', 'blocked', 'stuck')";
/** Only a workflow that may be queued is parsed, and SQLite rejects deeply nested inputs. */
const QUEUED_SINCE_SQL = `CASE WHEN state GLOB '*limiter":*' AND json_valid(state)
  AND json_extract(state, '$.waits[0].limiter') IS NOT NULL THEN json_extract(state, '$.runStartedMs') END`;

interface CountedPage {
  readonly groups: readonly CountedGroup[];
  /** The creation time at which the next page begins. */
  readonly nextMs: number | undefined;
}

export class WorkflowStatements {
  readonly #connection: SqliteConnection;
  readonly #prepareCached: (text: string) => SqliteStatement;

  constructor(connection: SqliteConnection) {
    this.#connection = connection;
    this.#prepareCached = createStatementCache(connection);
  }

  /** Lets the queries in `read` see one state, while other processes commit. Also works inside the user's transaction. */
  inReadTransaction<T>(read: () => T): T {
    this.#connection.exec('SAVEPOINT pulsework_read');
    try {
      return read();
    } finally {
      // After some errors, SQLite has already ended the transaction.
      ignoreErrors(() => this.#connection.exec('RELEASE pulsework_read'));
    }
  }

  hasTables(): boolean {
    return this.#prepareCached(`SELECT 1 FROM sqlite_schema WHERE name = 'pulsework_workflow'`).get() !== undefined;
  }

  find({ name, id }: WorkflowKey): WorkflowRow | undefined {
    const sql = `SELECT ${WORKFLOW_COLUMNS_SQL} FROM pulsework_workflow WHERE name = ? AND id = ?`;
    const row = this.#prepareCached(sql).get(toStorableText(name), toStorableText(id));
    return row && parseWorkflowRow(row);
  }

  readNews({ name, id }: WorkflowKey): WorkflowNews | undefined {
    const sql = 'SELECT number, ended_ms, write_version FROM pulsework_workflow WHERE name = ? AND id = ?';
    const row = this.#prepareCached(sql).get(toStorableText(name), toStorableText(id));
    if (row === undefined) return undefined;
    const inboxSeq = this.readNewestInboxSeq(Number(row['number']));
    return { ended: row['ended_ms'] !== null, inboxSeq, writeVersion: Number(row['write_version']) };
  }

  /** @returns the new row's number */
  insert(state: WorkflowState, wakeMs: number): number {
    const { name, id, status, createdMs, attributes } = state;
    this.#prepareCached(
      `INSERT INTO pulsework_workflow (name, id, status, state, created_ms, wake_ms, epoch, until_ms, write_version, last_epoch, was_released)
       VALUES (?, ?, ?, ?, ?, ?, (SELECT coalesce(max(epoch), 0) FROM pulsework_workflow_epoch), 0, 0, 0, 0)`,
    ).run(toStorableText(name), toStorableText(id), status, JSON.stringify(state), createdMs, wakeMs);
    const number = this.find(state)?.number ?? 0;
    this.replaceAttributes(number, attributes);
    return number;
  }

  replaceAttributes(number: number, attributes: WorkflowState['attributes']): void {
    this.#prepareCached('DELETE FROM pulsework_workflow_attribute WHERE workflow = ?').run(number);
    for (const [key, value] of Object.entries(attributes)) {
      this.#prepareCached('INSERT INTO pulsework_workflow_attribute VALUES (?, ?, ?)').run(
        number,
        toStorableText(key),
        toStorableText(value),
      );
    }
  }

  update(number: number, row: Omit<WorkflowRow, 'number'>): void {
    const { state, wakeMs, epoch, owner, untilMs, writeVersion, lastEpoch, wasReleased } = row;
    this.#prepareCached(
      `UPDATE pulsework_workflow SET status = ?, state = ?, ended_ms = ?, wake_ms = ?, epoch = ?, owner = ?, until_ms = ?,
       write_version = ?, last_epoch = ?, was_released = ? WHERE number = ?`,
    ).run(
      state.status,
      JSON.stringify(state),
      state.endedMs ?? null,
      wakeMs ?? null,
      epoch,
      owner ?? null,
      untilMs,
      writeVersion,
      lastEpoch,
      wasReleased ? 1 : 0,
      number,
    );
  }

  /** Separate from `update`, because setting this column rewrites four indexes. */
  setCreationTime(number: number, createdMs: number): void {
    this.#prepareCached('UPDATE pulsework_workflow SET created_ms = ? WHERE number = ?').run(createdMs, number);
  }

  /** Acquires or renews the lease. */
  setLease(number: number, epoch: number, owner: string | undefined, untilMs: number): void {
    const sql =
      'UPDATE pulsework_workflow SET epoch = ?, owner = coalesce(?, owner), until_ms = ?, wake_ms = ? WHERE number = ?';
    this.#prepareCached(sql).run(epoch, owner ?? null, untilMs, untilMs, number);
  }

  setWakeTime(number: number, wakeMs: number): void {
    this.#prepareCached('UPDATE pulsework_workflow SET wake_ms = ? WHERE number = ?').run(wakeMs, number);
  }

  readJournal(number: number, bytes: number, fromSeq: number): readonly JournalEntry[] {
    const sql = 'SELECT entry FROM pulsework_workflow_entry WHERE workflow = ? AND seq >= ? ORDER BY seq';
    if (bytes <= MAX_JOINED_JOURNAL_BYTES) {
      // SQLite keeps the order of a subquery for `group_concat`.
      const joined = this.#prepareCached(`SELECT group_concat(entry) AS entries FROM (${sql})`).get(number, fromSeq);
      return JSON.parse(`[${String(joined?.['entries'] ?? '')}]`) as JournalEntry[];
    }
    const rows = this.#prepareCached(sql).all(number, fromSeq);
    return rows.map((row) => JSON.parse(String(row['entry'])) as JournalEntry);
  }

  readExcerpt(number: number, matching: readonly TextMatch[]): Pick<WorkflowSnapshot, 'journal' | 'inbox'> {
    const select = (column: 'entry' | 'event'): readonly SqliteRow[] => {
      const tests = matching.map(() => `instr(${column}, ?) AND NOT coalesce(instr(${column}, ?), 0)`);
      const sql = `SELECT seq, ${column} FROM pulsework_workflow_${column}
        WHERE workflow = ? AND ${column} IS NOT NULL AND (${['0', ...tests].join(' OR ')}) ORDER BY seq`;
      return this.#prepareCached(sql).all(
        number,
        ...matching.flatMap(({ contains, lacks }) => [contains, lacks ?? null]),
      );
    };
    return {
      journal: select('entry').map((row) => JSON.parse(String(row['entry'])) as JournalEntry),
      inbox: select('event').map(toInboxEvent),
    };
  }

  readJournalBytes(number: number): number {
    const sql = 'SELECT total(length(CAST(entry AS BLOB))) AS bytes FROM pulsework_workflow_entry WHERE workflow = ?';
    return Number(this.#prepareCached(sql).get(number)?.['bytes']);
  }

  readLastJournalSeq(number: number): number {
    const sql = 'SELECT max(seq) AS seq FROM pulsework_workflow_entry WHERE workflow = ?';
    return Number(this.#prepareCached(sql).get(number)?.['seq'] ?? 0);
  }

  addJournalEntries(number: number, entries: readonly JournalEntry[]): void {
    let seq = this.readLastJournalSeq(number);
    for (const entry of entries) {
      this.#prepareCached('INSERT INTO pulsework_workflow_entry VALUES (?, ?, ?)').run(
        number,
        ++seq,
        JSON.stringify(entry),
      );
    }
  }

  removeJournalEntries(number: number): void {
    this.#prepareCached('DELETE FROM pulsework_workflow_entry WHERE workflow = ?').run(number);
  }

  addStreamBatches(number: number, batches: readonly StreamBatch[]): void {
    const sql = 'INSERT INTO pulsework_workflow_stream (workflow, batch) VALUES (?, ?)';
    for (const batch of batches) this.#prepareCached(sql).run(number, JSON.stringify(batch));
  }

  readStreamBatches({ name, id }: WorkflowKey, range: StreamRange): readonly StoredStreamBatch[] {
    const sql = `SELECT seq FROM pulsework_workflow_stream
      WHERE workflow = (SELECT number FROM pulsework_workflow WHERE name = ? AND id = ?) AND seq >= ? ORDER BY seq LIMIT ?`;
    const rows = this.#prepareCached(sql).all(toStorableText(name), toStorableText(id), range.fromSeq, range.limit);
    const select = this.#prepareCached('SELECT batch FROM pulsework_workflow_stream WHERE seq = ?');
    const seqs = rows.map((row) => Number(row['seq']));
    return readStreamPage(seqs, (seq) => String(select.get(seq)?.['batch']), range.maxBytes);
  }

  removeStreamBatches(number: number, beforeSeq: number = Number.MAX_SAFE_INTEGER): void {
    this.#prepareCached('DELETE FROM pulsework_workflow_stream WHERE workflow = ? AND seq < ?').run(number, beforeSeq);
  }

  hasEvent(number: number, eventId: string): boolean {
    const sql = 'SELECT 1 FROM pulsework_workflow_event WHERE workflow = ? AND event_id = ?';
    return this.#prepareCached(sql).get(number, toStorableText(eventId)) !== undefined;
  }

  addEvent(number: number, event: Omit<InboxEvent, 'seq'>): void {
    const sql = 'INSERT INTO pulsework_workflow_event (workflow, event_id, event) VALUES (?, ?, ?)';
    this.#prepareCached(sql).run(number, toStorableText(event.eventId), JSON.stringify(event));
  }

  readInboxEvents(number: number, afterSeq: number): readonly InboxEvent[] {
    const sql = `SELECT seq, event FROM pulsework_workflow_event
      WHERE workflow = ? AND event IS NOT NULL AND seq > ? ORDER BY seq`;
    return this.#prepareCached(sql).all(number, afterSeq).map(toInboxEvent);
  }

  readInboxBytes(number: number, afterSeq: number): number {
    const sql = `SELECT total(length(CAST(event AS BLOB))) AS bytes FROM pulsework_workflow_event
      WHERE workflow = ? AND event IS NOT NULL AND seq > ?`;
    return Number(this.#prepareCached(sql).get(number, afterSeq)?.['bytes']);
  }

  readInboxSeqs(number: number, upToSeq: number): readonly number[] {
    const sql =
      'SELECT seq FROM pulsework_workflow_event WHERE workflow = ? AND event IS NOT NULL AND seq <= ? ORDER BY seq';
    return this.#prepareCached(sql)
      .all(number, upToSeq)
      .map((row) => Number(row['seq']));
  }

  readNewestInboxSeq(number: number): number {
    const sql = 'SELECT max(seq) AS seq FROM pulsework_workflow_event WHERE workflow = ? AND event IS NOT NULL';
    return Number(this.#prepareCached(sql).get(number)?.['seq'] ?? 0);
  }

  /** Clears the events but keeps their ids for deduplication. */
  markEventsConsumed(number: number, seqs: readonly number[]): void {
    for (const seq of seqs) {
      this.#prepareCached('UPDATE pulsework_workflow_event SET event = NULL WHERE workflow = ? AND seq = ?').run(
        number,
        seq,
      );
    }
  }

  /** Deletes the ids of consumed events, except the newest `kept`. */
  trimConsumedEventIds(number: number, kept: number): void {
    const consumed = 'FROM pulsework_workflow_event WHERE workflow = ? AND event IS NULL';
    const isSingleRunId = SINGLE_RUN_EVENT_ID_PATTERNS.map((pattern) => `event_id GLOB '${pattern}'`).join(' OR ');
    this.#prepareCached(`DELETE ${consumed} AND (${isSingleRunId})`).run(number);
    const sql = `DELETE ${consumed} AND seq <= (SELECT seq ${consumed} ORDER BY seq DESC LIMIT 1 OFFSET ?)`;
    this.#prepareCached(sql).run(number, number, kept);
  }

  /** Empties the inbox, and keeps the newest `kept` ids, apart from those of `except`. */
  clearInboxKeepingEventIds(number: number, kept: number, except: readonly Pick<InboxEvent, 'eventId'>[]): void {
    this.#prepareCached(
      'UPDATE pulsework_workflow_event SET event = NULL WHERE workflow = ? AND event IS NOT NULL',
    ).run(number);
    this.trimConsumedEventIds(number, kept);
    const remove = this.#prepareCached('DELETE FROM pulsework_workflow_event WHERE workflow = ? AND event_id = ?');
    for (const { eventId } of except) remove.run(number, toStorableText(eventId));
  }

  removeEvents(number: number): void {
    this.#prepareCached('DELETE FROM pulsework_workflow_event WHERE workflow = ?').run(number);
  }

  /** @returns false if a signal with this id is already buffered */
  bufferSignal({ name, id }: WorkflowKey, event: Omit<InboxEvent, 'seq'>, untilMs: number): boolean {
    const key = [toStorableText(name), toStorableText(id)] as const;
    const known = 'SELECT 1 FROM pulsework_workflow_signal WHERE name = ? AND id = ? AND event_id = ? AND until_ms > ?';
    if (this.#prepareCached(known).get(...key, toStorableText(event.eventId), event.atMs) !== undefined) return false;
    const sql = 'INSERT INTO pulsework_workflow_signal (name, id, event_id, event, until_ms) VALUES (?, ?, ?, ?, ?)';
    this.#prepareCached(sql).run(...key, toStorableText(event.eventId), JSON.stringify(event), untilMs);
    return true;
  }

  /** Removes and returns the buffered signals that have not expired. */
  takeBufferedSignals({ name, id }: WorkflowKey, nowMs: number): readonly Omit<InboxEvent, 'seq'>[] {
    const key = [toStorableText(name), toStorableText(id)] as const;
    const sql = 'SELECT event FROM pulsework_workflow_signal WHERE name = ? AND id = ? AND until_ms > ? ORDER BY seq';
    const rows = this.#prepareCached(sql).all(...key, nowMs);
    this.#prepareCached('DELETE FROM pulsework_workflow_signal WHERE name = ? AND id = ? AND until_ms > ?').run(
      ...key,
      nowMs,
    );
    return rows.map((row) => JSON.parse(String(row['event'])) as Omit<InboxEvent, 'seq'>);
  }

  listExpiredSignals({
    nowMs,
    afterSeq,
    limit,
    maxBytes,
  }: Parameters<WorkflowStore['listExpiredSignals']>[0]): readonly ExpiredSignal[] {
    const sizesSql = `SELECT seq, length(CAST(event AS BLOB)) AS bytes FROM pulsework_workflow_signal WHERE seq IN (
      SELECT seq FROM pulsework_workflow_signal INDEXED BY pulsework_workflow_signal_until
      WHERE until_ms <= ? AND seq > ? ORDER BY seq LIMIT ?) ORDER BY seq`;
    const sizes = this.#prepareCached(sizesSql).all(nowMs, afterSeq, limit);
    const seqs = takeUpToBytes(sizes, (row) => Number(row['bytes']), maxBytes).map((row) => Number(row['seq']));
    const sql = `SELECT seq, name, id, event FROM pulsework_workflow_signal
      WHERE seq IN (SELECT value FROM json_each(?)) ORDER BY seq`;
    return this.#prepareCached(sql)
      .all(JSON.stringify(seqs))
      .map((row) => ({
        key: { name: fromStorableText(String(row['name'])), id: fromStorableText(String(row['id'])) },
        event: toInboxEvent(row),
      }));
  }

  deleteBufferedSignals(seqs: readonly number[]): void {
    const sql = 'DELETE FROM pulsework_workflow_signal WHERE seq IN (SELECT value FROM json_each(?))';
    this.#prepareCached(sql).run(JSON.stringify(seqs));
  }

  listDueWorkflows({ names, versions, beforeMs, limit }: DueQuestion): readonly DueWorkflow[] {
    // SQLite cannot plan `IN ()` with the index.
    if (names.length === 0) return [];
    const marks = names.map(() => '?').join(', ');
    const wanted =
      versions === undefined
        ? null
        : JSON.stringify(versions.map(({ name, version }) => `${version}/${toStorableText(name)}`));
    // SQLite cannot parse a deeply nested state. Such a row is returned, and `acquire` checks its version.
    const sql = `SELECT state, wake_ms FROM pulsework_workflow INDEXED BY pulsework_workflow_wake
      WHERE wake_ms IS NOT NULL AND wake_ms <= ? AND name IN (${marks})
        AND CASE WHEN ? IS NULL OR NOT json_valid(state) THEN 1
          ELSE json_extract(state, '$.version') || '/' || name IN (SELECT value FROM json_each(?)) END
      ORDER BY wake_ms, name, id LIMIT ?`;
    return this.#prepareCached(sql)
      .all(beforeMs, ...names.map(toStorableText), wanted, wanted, limit)
      .map((row) => {
        const { name, id } = JSON.parse(String(row['state'])) as WorkflowKey;
        return { name, id, wakeMs: Number(row['wake_ms']) };
      });
  }

  addOutgoingMessages(key: WorkflowKey, rows: readonly OutgoingRow[]): void {
    const sql = `INSERT INTO pulsework_workflow_outgoing (message_id, key, message, until_ms) VALUES (?, ?, ?, 0)
      ON CONFLICT (message_id) DO NOTHING`;
    for (const { messageId, message } of rows) {
      this.#prepareCached(sql).run(
        toStorableText(messageId),
        serializeWorkflowKey(key),
        JSON.stringify({ messageId, message }),
      );
    }
  }

  leaseOutgoingMessages({
    owner,
    nowMs,
    leaseMs,
    limit,
    exceptWorkflows = [],
  }: OutgoingRequest): readonly TakenOutgoing[] {
    const isOthers = (table: string): string =>
      `${table}.owner IS NOT NULL AND ${table}.owner <> ? AND ${table}.until_ms > ?`;
    const sql = `SELECT seq, key, message FROM pulsework_workflow_outgoing AS own
      WHERE own.key NOT IN (SELECT value FROM json_each(?)) AND NOT (${isOthers('own')}) AND NOT EXISTS (SELECT 1 FROM pulsework_workflow_outgoing AS earlier
        WHERE earlier.key = own.key AND earlier.seq < own.seq AND ${isOthers('earlier')}) ORDER BY seq LIMIT ?`;
    const except = JSON.stringify(exceptWorkflows.map(serializeWorkflowKey));
    const rows = this.#prepareCached(sql).all(except, owner, nowMs, owner, nowMs, limit);
    for (const row of rows) {
      this.#prepareCached('UPDATE pulsework_workflow_outgoing SET owner = ?, until_ms = ? WHERE seq = ?').run(
        owner,
        nowMs + leaseMs,
        Number(row['seq']),
      );
    }
    return rows.map((row) => {
      const [name, id] = JSON.parse(String(row['key'])) as [string, string];
      return { key: { name, id }, ...(JSON.parse(String(row['message'])) as OutgoingRow) };
    });
  }

  hasOutgoingMessages(): boolean {
    return this.#prepareCached('SELECT 1 FROM pulsework_workflow_outgoing LIMIT 1').get() !== undefined;
  }

  removeOutgoingMessages(messageIds: readonly string[]): void {
    for (const id of messageIds) {
      this.#prepareCached('DELETE FROM pulsework_workflow_outgoing WHERE message_id = ?').run(toStorableText(id));
    }
  }

  list(filter: WorkflowFilter, round: number): SearchPage<WorkflowRecord> {
    const { rows, nextCursor } = searchWorkflowPage(this.#prepareCached, filter, round);
    return { rows: rows.map((row) => toWorkflowRecord(parseWorkflowRow(row))), nextCursor };
  }

  /** Filters by status in SQL, so that the status index alone answers the query. */
  countUnfinished(names: readonly string[]): readonly WorkflowCount[] {
    const sql = `SELECT name, status, count(*) AS count FROM pulsework_workflow WHERE ${IS_UNFINISHED_SQL} GROUP BY status, name`;
    return sumCountedRows(this.#prepareCached(sql).all(), names, undefined);
  }

  /** Counts one page of the running workflows that were created from `fromMs` on, with their waits. */
  countWaiting(name: string, nowMs: number, fromMs: number): CountedPage {
    const running = "pulsework_workflow WHERE status = 'running' AND name = ?";
    const storedName = toStorableText(name);
    const nextSql = `SELECT created_ms FROM ${running} AND created_ms > ? ORDER BY created_ms LIMIT 1 OFFSET ${COUNT_PAGE_SIZE}`;
    const nextMs = this.#prepareCached(nextSql).get(storedName, fromMs)?.['created_ms'] as number | undefined;
    // GROUP BY would sort the rows. Without the LIMIT, SQLite would examine each state once for each aggregate.
    const sql = `SELECT count(*) - count(due_ms) - count(queued_ms) AS other_count,
      count(due_ms) AS worker_count, min(due_ms) AS worker_ms, count(queued_ms) AS limit_count, min(queued_ms) AS limit_ms
      FROM (SELECT iif(wake_ms <= ?, wake_ms, NULL) AS due_ms, iif(wake_ms <= ?, NULL, ${QUEUED_SINCE_SQL}) AS queued_ms
        FROM ${running} AND created_ms >= ? AND created_ms < ? LIMIT -1)`;
    const row = this.#prepareCached(sql).get(nowMs, nowMs, storedName, fromMs, nextMs ?? Number.MAX_VALUE);
    const groups = [...WAIT_REASONS, undefined].map((reason): CountedGroup => {
      const count = row?.[`${reason ?? 'other'}_count`];
      const sinceMs = row?.[`${reason ?? 'other'}_ms`];
      return { name, status: 'running', reason, count: Number(count), sinceMs: Number(sinceMs ?? nowMs) };
    });
    return { groups: groups.filter(({ count }) => count > 0), nextMs };
  }

  countAhead({ name, id, waits: [wait], runStartedMs }: WorkflowRecord): number {
    const sql = `SELECT count(*) AS count FROM pulsework_workflow WHERE status = 'running' AND name = ? AND instr(state, ?)
      AND (CASE WHEN json_valid(state) THEN json_extract(state, '$.runStartedMs') END, number)
        < (?, (SELECT number FROM pulsework_workflow WHERE name = ? AND id = ?))`;
    const storedName = toStorableText(name);
    const firstWait = `"waits":[${JSON.stringify(wait)}`;
    const row = this.#prepareCached(sql).get(storedName, firstWait, runStartedMs, storedName, toStorableText(id));
    return Number(row?.['count']);
  }

  /** @returns the number of workflows deleted */
  purgeEndedWorkflows({ endedBeforeMs, limit, names }: Parameters<WorkflowStore['purge']>[0]): number {
    const scope =
      names === undefined
        ? 'WHERE'
        : 'INDEXED BY pulsework_workflow_name_ended WHERE name IN (SELECT value FROM json_each(?)) AND';
    const sql = `SELECT number FROM pulsework_workflow ${scope} ended_ms IS NOT NULL AND ended_ms < ? LIMIT ?`;
    const numbers = this.#prepareCached(sql)
      .all(...(names === undefined ? [] : [JSON.stringify(names.map(toStorableText))]), endedBeforeMs, limit)
      .map((row) => Number(row['number']));
    for (const number of numbers) this.remove(number);
    return numbers.length;
  }

  remove(number: number): void {
    this.#prepareCached(
      'UPDATE pulsework_workflow_epoch SET epoch = max(epoch, (SELECT w.epoch FROM pulsework_workflow w WHERE w.number = ?))',
    ).run(number);
    this.removeJournalEntries(number);
    this.removeEvents(number);
    this.#prepareCached('DELETE FROM pulsework_workflow_attribute WHERE workflow = ?').run(number);
    this.#prepareCached('DELETE FROM pulsework_workflow WHERE number = ?').run(number);
  }
}

export function toWorkflowRecord({ state, wakeMs }: WorkflowRow): WorkflowRecord {
  return wakeMs === undefined ? state : { ...state, wakeMs };
}

function serializeWorkflowKey({ name, id }: WorkflowKey): string {
  return JSON.stringify([name, id]);
}

function parseWorkflowRow(row: SqliteRow): WorkflowRow {
  const { wake_ms: wakeMs, owner } = row;
  return {
    number: Number(row['number']),
    state: JSON.parse(String(row['state'])) as WorkflowState,
    wakeMs: wakeMs === null || wakeMs === undefined ? undefined : Number(wakeMs),
    epoch: Number(row['epoch']),
    owner: typeof owner === 'string' ? owner : undefined,
    untilMs: Number(row['until_ms']),
    writeVersion: Number(row['write_version']),
    lastEpoch: Number(row['last_epoch']),
    wasReleased: Number(row['was_released']) === 1,
  };
}

function toInboxEvent(row: SqliteRow): InboxEvent {
  return { ...(JSON.parse(String(row['event'])) as InboxEvent), seq: Number(row['seq']) };
}
