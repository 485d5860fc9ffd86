// SQL for the outbox tables. Call each method in a transaction.
import { MAX_WAITING_COUNTED, nextOutboxNumber, type OutboxRecord } from '../../../core/records/outbox-record.js';
import { takeRowsUpToBytes } from '../../../core/records/outbox-size.js';
import type { ClaimedRow, OutboxLead, OutboxRow, OutboxSummary, RefusedRow } from '../../../ports/outbox-store.js';
import { preparedStatements } from '../database/prepared-statements.js';
import type { SqliteConnection, SqliteRow, SqliteStatement } from '../database/sqlite-driver.js';

/** Epoch milliseconds from the host clock. One process's clock may be paused while others run. */
const NOW = `CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)`;
const COLUMNS = 'id, topic, ordered_by, payload, headers';
const IS_WAITING_SQL = 'number IS NULL AND refused_ms IS NULL';
const NOT_BLOCKED = `NOT EXISTS (SELECT 1 FROM pulsework_outbox r INDEXED BY pulsework_outbox_refused
  WHERE r.refused_ms IS NOT NULL AND r.topic = o.topic AND r.ordered_by = o.ordered_by)`;
const OUTBOX_BY_TOPIC_SQL = 'pulsework_outbox o INDEXED BY pulsework_outbox_topic';
const CLAIMABLE_IDS_SQL = `SELECT id FROM pulsework_outbox o WHERE ${IS_WAITING_SQL} AND ${NOT_BLOCKED} ORDER BY id LIMIT ?`;
/** Jumps from topic to topic in the index, so that the backlog of an excluded topic is not read. */
const CLAIMABLE_EXCEPT_TOPICS_SQL = `WITH RECURSIVE topics (name) AS (
    SELECT min(topic) FROM ${OUTBOX_BY_TOPIC_SQL} WHERE ${IS_WAITING_SQL}
    UNION ALL
    SELECT (SELECT min(topic) FROM ${OUTBOX_BY_TOPIC_SQL} WHERE ${IS_WAITING_SQL} AND topic > name) FROM topics WHERE name IS NOT NULL)
  SELECT ids.value AS id FROM topics, json_each((SELECT json_group_array(id) FROM (
    SELECT id FROM ${OUTBOX_BY_TOPIC_SQL} WHERE ${IS_WAITING_SQL} AND topic = name AND ${NOT_BLOCKED} ORDER BY id LIMIT ?))) AS ids
  WHERE name NOT IN (SELECT value FROM json_each(?)) ORDER BY 1 LIMIT ?`;

/** The relay leader and its remaining lease, by the host clock. */
export interface SqliteLeader {
  readonly outboxId: string;
  readonly token: string | undefined;
  readonly host: string | undefined;
  readonly processId: number;
  readonly remainingMs: number;
}

export class SqliteOutboxStatements {
  readonly #sql: (text: string) => SqliteStatement;

  constructor(connection: SqliteConnection) {
    this.#sql = preparedStatements(connection);
  }

  append(records: readonly OutboxRecord[]): void {
    const insert = this.#sql(
      `INSERT INTO pulsework_outbox (topic, ordered_by, payload, headers, added_ms) VALUES (?, ?, ?, ?, ${NOW})`,
    );
    for (const { topic, orderedBy, payload, headers } of records)
      insert.run(topic, orderedBy ?? null, payload, headers);
  }

  leader(): SqliteLeader {
    const row = this.#sql(
      `SELECT outbox_id, leader, host, process, until_ms - ${NOW} AS remaining_ms FROM pulsework_outbox_relay`,
    ).get();
    return {
      outboxId: String(row?.['outbox_id']),
      token: textOf(row?.['leader']),
      host: textOf(row?.['host']),
      processId: Number(row?.['process']),
      remainingMs: Number(row?.['remaining_ms']),
    };
  }

  /** @returns a unique leader token */
  acquireLeadership(host: string, processId: number, leaseMs: number): string {
    const token = String(this.#sql('SELECT lower(hex(randomblob(16))) AS token').get()?.['token']);
    this.#sql(`UPDATE pulsework_outbox_relay SET leader = ?, host = ?, process = ?, until_ms = ${NOW} + ?`).run(
      token,
      host,
      processId,
      leaseMs,
    );
    return token;
  }

  renew(leaseMs: number): void {
    this.#sql(`UPDATE pulsework_outbox_relay SET until_ms = ${NOW} + ?`).run(leaseMs);
  }

  releaseLeadership(token: string): void {
    this.#sql('UPDATE pulsework_outbox_relay SET leader = NULL, until_ms = 0 WHERE leader = ?').run(token);
  }

  listClaimed(): readonly ClaimedRow[] {
    const sql = `SELECT ${COLUMNS}, number FROM pulsework_outbox WHERE number IS NOT NULL ORDER BY number`;
    return this.#sql(sql).all().map(claimedRow);
  }

  /** Checks for unclaimed messages without taking the write lock. */
  hasWaiting(): boolean {
    const sql = 'SELECT 1 FROM pulsework_outbox WHERE number IS NULL AND refused_ms IS NULL LIMIT 1';
    return this.#sql(sql).get() !== undefined;
  }

  claim({ limit, maxBytes, exceptTopics, nowMs }: Parameters<OutboxLead['claim']>[0]): readonly ClaimedRow[] {
    const ids =
      exceptTopics.length === 0
        ? this.#sql(CLAIMABLE_IDS_SQL).all(limit)
        : this.#sql(CLAIMABLE_EXCEPT_TOPICS_SQL).all(limit, JSON.stringify(exceptTopics), limit);
    const rows = takeRowsUpToBytes(this.#load(ids), maxBytes);
    if (rows.length === 0) return [];
    const last = Number(this.#sql('SELECT last_number FROM pulsework_outbox_relay').get()?.['last_number']);
    const first = nextOutboxNumber(last, nowMs);
    this.#sql('UPDATE pulsework_outbox_relay SET last_number = ?').run(first + rows.length - 1);
    const number = this.#sql('UPDATE pulsework_outbox SET number = ? WHERE id = ?');
    return rows.map((row, place) => {
      number.run(first + place, row.id);
      return { ...row, number: first + place };
    });
  }

  /** Loads rows on demand, so that payloads beyond the byte limit stay on disk. */
  *#load(ids: readonly SqliteRow[]): Iterable<OutboxRow> {
    const select = this.#sql(`SELECT ${COLUMNS} FROM pulsework_outbox WHERE id = ?`);
    for (const { id } of ids) yield outboxRow(select.get(Number(id)) as SqliteRow);
  }

  delete(ids: readonly number[]): void {
    this.#sql('DELETE FROM pulsework_outbox WHERE id IN (SELECT value FROM json_each(?))').run(JSON.stringify(ids));
  }

  refuse(id: number, reason: string): void {
    const head = this.#sql('SELECT topic, ordered_by, number FROM pulsework_outbox WHERE id = ?').get(id);
    if (head === undefined) return;
    const { topic = null, ordered_by: orderedBy = null, number = null } = head;
    this.#sql('UPDATE pulsework_outbox SET number = NULL WHERE topic = ? AND ordered_by = ? AND number > ?').run(
      topic,
      orderedBy,
      number,
    );
    this.#sql(`UPDATE pulsework_outbox SET number = NULL, refused_ms = ${NOW}, reason = ? WHERE id = ?`).run(
      reason,
      id,
    );
  }

  summary(): OutboxSummary {
    const oldest = this.#sql(
      'SELECT added_ms FROM pulsework_outbox WHERE refused_ms IS NULL ORDER BY id LIMIT 1',
    ).get();
    const refused = this.#sql('SELECT count(*) AS rows FROM pulsework_outbox WHERE refused_ms IS NOT NULL').get();
    const waiting = this.#sql(
      'SELECT count(*) AS rows FROM (SELECT 1 FROM pulsework_outbox WHERE refused_ms IS NULL LIMIT ?)',
    ).get(MAX_WAITING_COUNTED);
    return {
      waiting: Number(waiting?.['rows']),
      oldestMs: oldest === undefined ? undefined : Number(oldest['added_ms']),
      refused: Number(refused?.['rows']),
    };
  }

  listRefused(limit: number): readonly RefusedRow[] {
    const sql = `SELECT ${COLUMNS}, reason, refused_ms FROM pulsework_outbox WHERE refused_ms IS NOT NULL ORDER BY id LIMIT ?`;
    return this.#sql(sql)
      .all(limit)
      .map((row) => ({ ...outboxRow(row), reason: String(row['reason']), refusedMs: Number(row['refused_ms']) }));
  }

  release(id: number): boolean {
    const sql = 'UPDATE pulsework_outbox SET refused_ms = NULL, reason = NULL WHERE id = ? AND refused_ms IS NOT NULL';
    return this.#sql(sql).run(id) > 0;
  }

  skip(id: number): boolean {
    return this.#sql('DELETE FROM pulsework_outbox WHERE id = ? AND refused_ms IS NOT NULL').run(id) > 0;
  }
}

function claimedRow(row: SqliteRow): ClaimedRow {
  return { ...outboxRow(row), number: Number(row['number']) };
}

function outboxRow(row: SqliteRow): OutboxRow {
  const { id, topic, ordered_by: orderedBy, payload, headers } = row;
  return {
    id: Number(id),
    topic: String(topic),
    orderedBy: textOf(orderedBy),
    payload: payload instanceof Uint8Array ? payload : null,
    headers: String(headers),
  };
}

function textOf(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined;
}
