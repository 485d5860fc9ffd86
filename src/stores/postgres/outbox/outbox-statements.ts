// SQL for the outbox tables.
import { hash } from 'node:crypto';
import { PENDING_ROW_COUNT_LIMIT, type OutboxRecord } from '../../../core/formats/outbox-record.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import { noOpenTransactionError } from '../../../ports/outbox-errors.js';
import type { ClaimedRow, OutboxLead, OutboxRow, OutboxSummary, RefusedRow } from '../../../ports/outbox-store.js';
import { lateChannelsOf } from '../database/late-notifications.js';
import { rowsOf } from '../database/transaction-adapters.js';
import { queryIfInTransaction, transactionalSql, type TransactionalSql } from './open-transaction.js';
import { mustNotifySql, outboxLockKeySql, type OutboxSleepSession } from './outbox-sleep.js';
import type { PostgresQuerier, PostgresResult, PostgresRow } from '../database/postgres-client.js';
import type { RunStatement } from '../idempotency/idempotency-statements.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';

/** The payload is read as text, because the pool may have its own parser for `bytea`. */
const OUTBOX_COLUMNS_SQL = `o.id, o.topic, o.ordered_by, encode(o.payload, 'base64') AS payload, o.headers`;
const IS_UNCLAIMED_SQL = 'o.number IS NULL AND o.refused IS NULL';
/** In microseconds, like `nextOutboxSequenceId`. */
const NOW_MICROS_SQL = '(extract(epoch FROM clock_timestamp()) * 1000000)::bigint';

const READ_TRANSACTION_ID_SQL = transactionalSql((condition) => `SELECT txid_current()::text AS id WHERE ${condition}`);

interface AppendSql {
  readonly inTransaction: TransactionalSql;
  readonly unlessRolledBack: string;
}

export class OutboxStatements {
  /** The leader's LISTEN channel. Hashed, because the schema name alone may reach the 63-byte limit. */
  readonly notifyChannel: string;
  readonly #notifyingAppend: AppendSql;
  /** Takes the same locks, but only reports whether a notification is due. */
  readonly #silentAppend: AppendSql;
  readonly #sql: Readonly<
    Record<
      | 'claimed'
      | 'claim'
      | 'claimExcept'
      | 'delete'
      | 'refuse'
      | 'summary'
      | 'refused'
      | 'release'
      | 'skip'
      | 'tryLock'
      | 'unlock'
      | 'lastWaitingId'
      | 'requireTransaction'
      | 'id',
      string
    >
  >;

  /** @param usesSleepLocks whether an append skips its notification while the leader polls */
  constructor(schema: string, isNotifyEnabled: boolean, usesSleepLocks: boolean = false) {
    const outbox = `${quoteIdentifier(schema)}.outbox`;
    const relay = `${quoteIdentifier(schema)}.outbox_relay`;
    this.notifyChannel = `pulsework_${hash('sha256', schema, 'hex').slice(0, 32)}`;
    // Prisma cannot read a column of type `void`.
    const notify = `pg_notify('${this.notifyChannel}', '')::text`;
    const withNews = (statement: string, news: string): string =>
      `WITH changed AS (${statement} RETURNING 1) SELECT count(*) AS changed${isNotifyEnabled ? `, ${news} AS news` : ''} FROM changed`;
    const claimable = `SELECT o.id, coalesce(octet_length(o.payload), 0) + octet_length(o.headers) AS bytes
      FROM ${outbox} o WHERE ${IS_UNCLAIMED_SQL} AND (o.ordered_by IS NULL OR (o.topic, o.ordered_by) NOT IN (
        SELECT topic, ordered_by FROM ${outbox} WHERE refused IS NOT NULL AND ordered_by IS NOT NULL))`;
    // Behind an old snapshot, the planner sees a table without live rows, and would read all of it to join `picked`.
    // `width_bucket` finds a row's place in the sorted ids instead.
    const claim = (candidates: string): string => `WITH picked AS (
        SELECT id FROM (
          SELECT id, sum(bytes) OVER by_id - bytes AS bytes_before
          FROM (${candidates} ORDER BY id LIMIT $1) AS candidates WINDOW by_id AS (ORDER BY id)) AS sized
        WHERE bytes_before < $2::float8),
      counted AS (SELECT count(*) AS rows FROM picked),
      counter AS (
        UPDATE ${relay} SET last_number = greatest(last_number + 1, ${NOW_MICROS_SQL}) + counted.rows - 1
        FROM counted WHERE counted.rows > 0 RETURNING last_number - counted.rows AS before)
      UPDATE ${outbox} o SET number = (SELECT before FROM counter) + width_bucket(o.id, ARRAY(SELECT id FROM picked ORDER BY id))
      WHERE o.id = ANY (ARRAY(SELECT id FROM picked))
      RETURNING ${OUTBOX_COLUMNS_SQL}, o.number`;
    // Query libraries encode arrays and bytes differently, so the parameters are strings. ORDER BY assigns ids in input
    // order.
    const append = (condition: string): string => `INSERT INTO ${outbox} (topic, ordered_by, payload, headers)
        SELECT fields->>0, fields->>1, decode(fields->>2, 'base64'), fields->>3
        FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS given (fields, place) ${condition} ORDER BY place`;
    const appendWith = (news: string): AppendSql => {
      const unlessPolled = usesSleepLocks ? `CASE WHEN ${mustNotifySql(schema)} THEN ${news} END` : news;
      return {
        inTransaction: transactionalSql((condition) => withNews(append(`WHERE ${condition}`), unlessPolled)),
        unlessRolledBack: withNews(append(`WHERE txid_status($2::text::bigint) <> 'aborted'`), unlessPolled),
      };
    };
    this.#notifyingAppend = appendWith(notify);
    this.#silentAppend = appendWith(`'due'`);
    this.#sql = {
      id: `SELECT outbox_id FROM ${relay}`,
      claimed: `SELECT ${OUTBOX_COLUMNS_SQL}, o.number FROM ${outbox} o WHERE o.number IS NOT NULL ORDER BY o.number`,
      claim: claim(claimable),
      // Jumps from topic to topic in the index, so that the backlog of an excluded topic is not read. With `topic = name`
      // the planner could choose the index on `id` instead.
      claimExcept: claim(`WITH RECURSIVE topics (name) AS (
          (SELECT topic FROM ${outbox} o WHERE ${IS_UNCLAIMED_SQL} ORDER BY topic LIMIT 1)
          UNION ALL
          SELECT (SELECT topic FROM ${outbox} o WHERE ${IS_UNCLAIMED_SQL} AND topic > name ORDER BY topic LIMIT 1)
          FROM topics WHERE name IS NOT NULL)
        SELECT id, bytes FROM topics,
          LATERAL (${claimable} AND o.topic BETWEEN name AND name ORDER BY o.topic, o.id LIMIT $1) AS of_topic
        WHERE name <> ALL ($3::text[])`),
      delete: `DELETE FROM ${outbox} WHERE id = ANY ($1::bigint[])`,
      refuse: `UPDATE ${outbox} o SET number = NULL,
          refused = CASE WHEN o.id = head.id THEN clock_timestamp() END,
          reason = CASE WHEN o.id = head.id THEN $2::text END
        FROM ${outbox} head WHERE head.id = $1
          AND o.id = ANY ($1::bigint || ARRAY(SELECT id FROM ${outbox} WHERE number IS NOT NULL))
          AND (o.id = head.id OR o.topic = head.topic AND o.ordered_by = head.ordered_by AND o.number > head.number)`,
      // Reads only the partial indexes. In the primary key, the two versions of each published row lie on different pages.
      summary: `SELECT extract(epoch FROM clock_timestamp() - least(oldest_claimed,
            (SELECT added FROM ${outbox} o WHERE ${IS_UNCLAIMED_SQL} ORDER BY id LIMIT 1))) * 1000 AS age_ms,
          (SELECT count(*) FROM ${outbox} WHERE refused IS NOT NULL) AS refused,
          (SELECT count(*) FROM (SELECT 1 FROM ${outbox} o WHERE ${IS_UNCLAIMED_SQL}
            LIMIT ${PENDING_ROW_COUNT_LIMIT}) AS counted) AS waiting, claimed
        FROM (SELECT count(*) AS claimed, min(added) AS oldest_claimed FROM ${outbox} WHERE number IS NOT NULL) AS in_flight`,
      refused: `SELECT ${OUTBOX_COLUMNS_SQL}, o.reason, extract(epoch FROM o.refused) * 1000 AS refused_ms FROM ${outbox} o
        WHERE o.refused IS NOT NULL ORDER BY o.id LIMIT $1`,
      release: withNews(
        `UPDATE ${outbox} SET refused = NULL, reason = NULL WHERE id = $1 AND refused IS NOT NULL`,
        notify,
      ),
      skip: withNews(`DELETE FROM ${outbox} WHERE id = $1 AND refused IS NOT NULL`, notify),
      tryLock: `SELECT n FROM unnest($1::integer[]) n WHERE pg_try_advisory_lock(${outboxLockKeySql(schema, 'n')})`,
      unlock: `SELECT pg_advisory_unlock(${outboxLockKeySql(schema, 'n')}) FROM unnest($1::integer[]) n`,
      // Fails outside a transaction. Inside one, the insert already holds this lock.
      requireTransaction: `LOCK TABLE ${outbox} IN ROW EXCLUSIVE MODE`,
      lastWaitingId: `SELECT id FROM ${outbox} o WHERE ${IS_UNCLAIMED_SQL} ORDER BY id DESC LIMIT 1`,
    };
  }

  async readOutboxId(run: RunStatement): Promise<string> {
    const { rows } = await run('reading', this.#sql.id, []);
    return String(rows[0]?.['outbox_id']);
  }

  /** Runs in the user's transaction and passes driver errors through unchanged. @throws as `OutboxStore.append` */
  async append(tx: PostgresQuerier, records: readonly OutboxRecord[]): Promise<void> {
    const values = [serializeRecords(records)];
    const count = await this.#insert(tx, (sql) => queryIfInTransaction(tx, sql.inTransaction, values));
    if (count === 0 && records.length > 0) throw noOpenTransactionError();
    // A wrapper of a client may not pass on the rows, so the server must report a skipped insert.
    if (Number.isNaN(count)) await tx.query(this.#sql.requireTransaction, []);
  }

  /** Notes the transaction before the caller can end it. @returns false if it was rolled back in the meantime */
  async appendWhenReady(tx: PostgresQuerier, ready: Promise<readonly OutboxRecord[]>): Promise<boolean> {
    const [result, records] = await Promise.all([queryIfInTransaction(tx, READ_TRANSACTION_ID_SQL, []), ready]);
    const rows = rowsOf(result);
    if (rows.length === 0) throw noOpenTransactionError();
    const values = [serializeRecords(records), rows[0]?.['id']];
    const count = await this.#insert(tx, (sql) => tx.query(sql.unlessRolledBack, values));
    return count > 0;
  }

  /** @returns the number of inserted rows */
  async #insert(tx: PostgresQuerier, send: (sql: AppendSql) => Promise<PostgresResult>): Promise<number> {
    const lateChannels = lateChannelsOf(tx);
    const rows = rowsOf(await send(lateChannels === undefined ? this.#notifyingAppend : this.#silentAppend));
    if (rows[0]?.['news'] === 'due') lateChannels?.add(this.notifyChannel);
    return Number(rows[0]?.['changed']);
  }

  async listClaimed(run: RunStatement): Promise<readonly ClaimedRow[]> {
    const { rows } = await run('reading', this.#sql.claimed, []);
    return rows.map(toClaimedRow);
  }

  async claim(
    run: RunStatement,
    { limit, maxBytes = Infinity, exceptTopics }: Parameters<OutboxLead['claim']>[0],
  ): Promise<readonly ClaimedRow[]> {
    const { rows } =
      exceptTopics.length === 0
        ? await run('claiming messages', this.#sql.claim, [limit, maxBytes])
        : await run('claiming messages', this.#sql.claimExcept, [limit, maxBytes, [...exceptTopics]]);
    return rows.map(toClaimedRow).sort((a, b) => a.number - b.number);
  }

  createSleepSession(run: RunStatement): OutboxSleepSession {
    const read = async (statement: string, values: unknown[]): Promise<readonly PostgresRow[]> =>
      (await run('claiming messages', statement, values)).rows;
    return {
      tryLock: async (locks) => (await read(this.#sql.tryLock, [locks])).map((row) => Number(row['n'])),
      unlock: async (locks) => {
        await read(this.#sql.unlock, [locks]);
      },
      readLastWaitingId: async () => Number((await read(this.#sql.lastWaitingId, []))[0]?.['id'] ?? 0),
    };
  }

  async delete(run: RunStatement, ids: readonly number[]): Promise<void> {
    await run('deleting published messages', this.#sql.delete, [[...ids]]);
  }

  async markRejected(run: RunStatement, id: number, reason: string): Promise<void> {
    await run('recording a rejected message', this.#sql.refuse, [id, toStorableText(reason)]);
  }

  /** @param nowMs the caller's time, which may differ from the server's */
  async readSummary(run: RunStatement, nowMs: number): Promise<OutboxSummary> {
    const { rows } = await run('reading', this.#sql.summary, []);
    const { age_ms: ageMs, refused, waiting, claimed } = rows[0] ?? {};
    return {
      waiting: Math.min(Number(waiting) + Number(claimed), PENDING_ROW_COUNT_LIMIT),
      oldestMs: ageMs === null ? undefined : nowMs - Number(ageMs),
      refused: Number(refused),
    };
  }

  async listRejected(run: RunStatement, limit: number): Promise<readonly RefusedRow[]> {
    const { rows } = await run('reading rejected messages', this.#sql.refused, [limit]);
    return rows.map((row) => ({
      ...toOutboxRow(row),
      reason: String(row['reason']),
      refusedMs: Math.floor(Number(row['refused_ms'])),
    }));
  }

  async requeueRejected(run: RunStatement, id: number): Promise<boolean> {
    return this.#runAndCheckChanged(run, 'releasing a rejected message', this.#sql.release, id);
  }

  async deleteRejected(run: RunStatement, id: number): Promise<boolean> {
    return this.#runAndCheckChanged(run, 'skipping a rejected message', this.#sql.skip, id);
  }

  async #runAndCheckChanged(run: RunStatement, doing: string, statement: string, id: number): Promise<boolean> {
    const { rows } = await run(doing, statement, [id]);
    return Number(rows[0]?.['changed']) > 0;
  }
}

function toClaimedRow(row: PostgresRow): ClaimedRow {
  return { ...toOutboxRow(row), number: Number(row['number']) };
}

function toOutboxRow(row: PostgresRow): OutboxRow {
  const { id, topic, ordered_by: orderedBy, payload, headers } = row;
  return {
    id: Number(id),
    topic: String(topic),
    orderedBy: typeof orderedBy === 'string' ? orderedBy : undefined,
    payload: payload === null ? null : Buffer.from(payload as string, 'base64'),
    headers: String(headers),
  };
}

function serializeRecords(records: readonly OutboxRecord[]): string {
  return JSON.stringify(
    records.map(({ topic, orderedBy, payload, headers }) => [topic, orderedBy, payload && base64(payload), headers]),
  );
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64');
}
