// SQL for the outbox tables. Call each method in a transaction.
import {
  PENDING_ROW_COUNT_LIMIT,
  nextOutboxSequenceId,
  type OutboxRecord,
} from '../../../core/formats/outbox-record.js';
import { takeRowsUntilBytesReached } from '../../../core/formats/outbox-size.js';
import type { ClaimedRow, OutboxLead, OutboxRow, OutboxSummary, RefusedRow } from '../../../ports/outbox-store.js';
import { createStatementCache } from '../database/prepared-statements.js';
import type { SqliteConnection, SqliteRow, SqliteStatement } from '../database/sqlite-driver.js';

/** Epoch milliseconds from the host clock. One process's clock may be paused while others run. */
const NOW_MS_SQL = `CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)`;
const OUTBOX_COLUMNS_SQL = 'id, topic, ordered_by, payload, headers';
const IS_UNCLAIMED_SQL = 'number IS NULL AND refused_ms IS NULL';
const KEY_HAS_NO_REJECTED_ROW_SQL = `NOT EXISTS (SELECT 1 FROM pulsework_outbox r INDEXED BY pulsework_outbox_refused_key
  WHERE r.refused_ms IS NOT NULL AND r.topic = o.topic AND r.ordered_by = o.ordered_by)`;
const OUTBOX_WITH_TOPIC_INDEX_SQL = 'pulsework_outbox o INDEXED BY pulsework_outbox_topic';
const CLAIMABLE_IDS_SQL = `SELECT id FROM pulsework_outbox o WHERE ${IS_UNCLAIMED_SQL} AND ${KEY_HAS_NO_REJECTED_ROW_SQL} ORDER BY id LIMIT ?`;
/** Jumps from topic to topic in the index, so that the backlog of an excluded topic is not read. */
const CLAIMABLE_EXCEPT_TOPICS_SQL = `WITH RECURSIVE topics (name) AS (
    SELECT min(topic) FROM ${OUTBOX_WITH_TOPIC_INDEX_SQL} WHERE ${IS_UNCLAIMED_SQL}
    UNION ALL
    SELECT (SELECT min(topic) FROM ${OUTBOX_WITH_TOPIC_INDEX_SQL} WHERE ${IS_UNCLAIMED_SQL} AND topic > name) FROM topics WHERE name IS NOT NULL)
  SELECT ids.value AS id FROM topics, json_each((SELECT json_group_array(id) FROM (
    SELECT id FROM ${OUTBOX_WITH_TOPIC_INDEX_SQL} WHERE ${IS_UNCLAIMED_SQL} AND topic = name AND ${KEY_HAS_NO_REJECTED_ROW_SQL} ORDER BY id LIMIT ?))) AS ids
  WHERE name NOT IN (SELECT value FROM json_each(?)) ORDER BY 1 LIMIT ?`;

/** The relay leader and its remaining lease, by the host clock. */
export interface RelayLeaderLease {
  readonly outboxId: string;
  readonly leaderToken: string | undefined;
  readonly host: string | undefined;
  readonly processId: number;
  readonly leaseRemainingMs: number;
}

export class SqliteOutboxStatements {
  readonly #prepareCached: (text: string) => SqliteStatement;

  constructor(connection: SqliteConnection) {
    this.#prepareCached = createStatementCache(connection);
  }

  append(records: readonly OutboxRecord[]): void {
    const insert = this.#prepareCached(
      `INSERT INTO pulsework_outbox (topic, ordered_by, payload, headers, added_ms) VALUES (?, ?, ?, ?, ${NOW_MS_SQL})`,
    );
    for (const { topic, orderedBy, payload, headers } of records) {
      insert.run(topic, orderedBy ?? null, payload, headers);
    }
  }

  readLeaderLease(): RelayLeaderLease {
    const row = this.#prepareCached(
      `SELECT outbox_id, leader, host, process, until_ms - ${NOW_MS_SQL} AS remaining_ms FROM pulsework_outbox_relay`,
    ).get();
    return {
      outboxId: String(row?.['outbox_id']),
      leaderToken: asOptionalString(row?.['leader']),
      host: asOptionalString(row?.['host']),
      processId: Number(row?.['process']),
      leaseRemainingMs: Number(row?.['remaining_ms']),
    };
  }

  /** @returns a unique leader token */
  acquireLeadership(host: string, processId: number, leaseMs: number): string {
    const token = String(this.#prepareCached('SELECT lower(hex(randomblob(16))) AS token').get()?.['token']);
    this.#prepareCached(
      `UPDATE pulsework_outbox_relay SET leader = ?, host = ?, process = ?, until_ms = ${NOW_MS_SQL} + ?`,
    ).run(token, host, processId, leaseMs);
    return token;
  }

  renewLeaderLease(leaseMs: number): void {
    this.#prepareCached(`UPDATE pulsework_outbox_relay SET until_ms = ${NOW_MS_SQL} + ?`).run(leaseMs);
  }

  releaseLeadership(token: string): void {
    this.#prepareCached('UPDATE pulsework_outbox_relay SET leader = NULL, until_ms = 0 WHERE leader = ?').run(token);
  }

  listClaimed(): readonly ClaimedRow[] {
    const sql = `SELECT ${OUTBOX_COLUMNS_SQL}, number FROM pulsework_outbox WHERE number IS NOT NULL ORDER BY number`;
    return this.#prepareCached(sql).all().map(toClaimedRow);
  }

  /** Checks for unclaimed messages without taking the write lock. */
  hasUnclaimedRows(): boolean {
    const sql = 'SELECT 1 FROM pulsework_outbox WHERE number IS NULL AND refused_ms IS NULL LIMIT 1';
    return this.#prepareCached(sql).get() !== undefined;
  }

  claim({ limit, maxBytes, exceptTopics, nowMs }: Parameters<OutboxLead['claim']>[0]): readonly ClaimedRow[] {
    const ids =
      exceptTopics.length === 0
        ? this.#prepareCached(CLAIMABLE_IDS_SQL).all(limit)
        : this.#prepareCached(CLAIMABLE_EXCEPT_TOPICS_SQL).all(limit, JSON.stringify(exceptTopics), limit);
    const rows = takeRowsUntilBytesReached(this.#loadRowsLazily(ids), maxBytes);
    if (rows.length === 0) return [];
    const last = Number(this.#prepareCached('SELECT last_number FROM pulsework_outbox_relay').get()?.['last_number']);
    const first = nextOutboxSequenceId(last, nowMs);
    this.#prepareCached('UPDATE pulsework_outbox_relay SET last_number = ?').run(first + rows.length - 1);
    const number = this.#prepareCached('UPDATE pulsework_outbox SET number = ? WHERE id = ?');
    return rows.map((row, place) => {
      number.run(first + place, row.id);
      return { ...row, number: first + place };
    });
  }

  /** Loads rows on demand, so that payloads beyond the byte limit stay on disk. */
  *#loadRowsLazily(ids: readonly SqliteRow[]): Iterable<OutboxRow> {
    const select = this.#prepareCached(`SELECT ${OUTBOX_COLUMNS_SQL} FROM pulsework_outbox WHERE id = ?`);
    for (const { id } of ids) yield toOutboxRow(select.get(Number(id)) as SqliteRow);
  }

  delete(ids: readonly number[]): void {
    this.#prepareCached('DELETE FROM pulsework_outbox WHERE id IN (SELECT value FROM json_each(?))').run(
      JSON.stringify(ids),
    );
  }

  markRejected(id: number, reason: string): void {
    const head = this.#prepareCached('SELECT topic, ordered_by, number FROM pulsework_outbox WHERE id = ?').get(id);
    if (head === undefined) return;
    const { topic = null, ordered_by: orderedBy = null, number = null } = head;
    this.#prepareCached(
      'UPDATE pulsework_outbox SET number = NULL WHERE topic = ? AND ordered_by = ? AND number > ?',
    ).run(topic, orderedBy, number);
    this.#prepareCached(
      `UPDATE pulsework_outbox SET number = NULL, refused_ms = ${NOW_MS_SQL}, reason = ? WHERE id = ?`,
    ).run(reason, id);
  }

  readSummary(): OutboxSummary {
    const oldest = this.#prepareCached(
      'SELECT added_ms FROM pulsework_outbox WHERE refused_ms IS NULL ORDER BY id LIMIT 1',
    ).get();
    const refused = this.#prepareCached(
      'SELECT count(*) AS rows FROM pulsework_outbox WHERE refused_ms IS NOT NULL',
    ).get();
    const waiting = this.#prepareCached(
      'SELECT count(*) AS rows FROM (SELECT 1 FROM pulsework_outbox WHERE refused_ms IS NULL LIMIT ?)',
    ).get(PENDING_ROW_COUNT_LIMIT);
    return {
      waiting: Number(waiting?.['rows']),
      oldestMs: oldest === undefined ? undefined : Number(oldest['added_ms']),
      refused: Number(refused?.['rows']),
    };
  }

  listRejected(limit: number): readonly RefusedRow[] {
    const sql = `SELECT ${OUTBOX_COLUMNS_SQL}, reason, refused_ms FROM pulsework_outbox WHERE refused_ms IS NOT NULL ORDER BY id LIMIT ?`;
    return this.#prepareCached(sql)
      .all(limit)
      .map((row) => ({ ...toOutboxRow(row), reason: String(row['reason']), refusedMs: Number(row['refused_ms']) }));
  }

  requeueRejected(id: number): boolean {
    const sql = 'UPDATE pulsework_outbox SET refused_ms = NULL, reason = NULL WHERE id = ? AND refused_ms IS NOT NULL';
    return this.#prepareCached(sql).run(id) > 0;
  }

  deleteRejected(id: number): boolean {
    return this.#prepareCached('DELETE FROM pulsework_outbox WHERE id = ? AND refused_ms IS NOT NULL').run(id) > 0;
  }
}

function toClaimedRow(row: SqliteRow): ClaimedRow {
  return { ...toOutboxRow(row), number: Number(row['number']) };
}

function toOutboxRow(row: SqliteRow): OutboxRow {
  const { id, topic, ordered_by: orderedBy, payload, headers } = row;
  return {
    id: Number(id),
    topic: String(topic),
    orderedBy: asOptionalString(orderedBy),
    payload: payload instanceof Uint8Array ? payload : null,
    headers: String(headers),
  };
}

function asOptionalString(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined;
}
