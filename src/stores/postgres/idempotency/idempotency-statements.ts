// SQL for the idempotency table. Each statement can run in the caller's transaction.
import type { RecordedOutcome } from '../../../core/formats/recorded-outcome.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import type { ClaimAnswer, OutcomeRewrite, RecordMatch } from '../../../ports/idempotency-store.js';
import { toIndexableKey } from '../database/indexable-key.js';
import type { PostgresResult, PostgresRow } from '../database/postgres-client.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import { READ_ACCESS_SETTINGS_SQL } from './access-settings.js';

/** Runs a statement. `doing` names the operation in errors. */
export type RunStatement = (doing: string, text: string, values: unknown[]) => Promise<PostgresResult>;

/** Expired rows deleted per statement: enough to keep up, but still fast. */
const PURGE_BATCH_SIZE = 500;
/** Keep expired claims this long, because the owner may still finish if nobody else claimed the key. */
const EXPIRED_CLAIM_RETENTION_SQL = `interval '1 day'`;
/** A group must not wait for one key that a long transaction holds. After this time, its statements run alone. */
const GROUP_LOCK_TIMEOUT_MS = 500;

export class IdempotencyStatements {
  /**
   * The form of a statement for many keys. It takes four arrays, one for each value that a call can have. It returns
   * a row with its `key` for each call that has changed or found one.
   */
  readonly groupSqlBySql: ReadonlyMap<string, string>;
  readonly #sql: Readonly<
    Record<
      | 'claim'
      | 'claimNew'
      | 'look'
      | 'find'
      | 'match'
      | 'rewrite'
      | 'renew'
      | 'record'
      | 'recordInTransaction'
      | 'release'
      | 'remove',
      string
    >
  >;

  /**
   * @param now SQL expression for the current time, for tests. Defaults to the server clock, which all workers share.
   */
  constructor(schema: string, now = 'clock_timestamp()') {
    const table = `${quoteIdentifier(schema)}.idempotency`;
    const later = (parameter: string): string => `${now} + ${parameter}::double precision * interval '1 millisecond'`;
    const remainingMs = `extract(epoch FROM until - ${now})::double precision * 1000 AS remaining_ms`;
    const replaceIfExpired = `ON CONFLICT (key) DO UPDATE SET owner = excluded.owner, until = excluded.until, outcome = NULL
        WHERE known.until <= ${now}`;
    const setOutcome = (outcome: string, ttlMs: string): string => `outcome = coalesce(outcome, ${outcome}::text),
        until = CASE WHEN outcome IS NULL THEN ${later(ttlMs)} ELSE until END`;
    this.#sql = {
      // Only a replaced row has an `xmax`. The subquery sees it as it was, or not at all if it is newer than the statement.
      claim: `INSERT INTO ${table} AS known (key, owner, until) VALUES ($1, $2, ${later('$3')})
        ${replaceIfExpired} RETURNING CASE WHEN known.xmax::text <> '0'
          THEN NOT EXISTS (SELECT FROM ${table} WHERE key = $1 AND outcome IS NOT NULL) END AS replaces_claim`,
      claimNew: `INSERT INTO ${table} (key, owner, until) VALUES ($1, $2, ${later('$3')}) ON CONFLICT (key) DO NOTHING`,
      look: `SELECT outcome, ${remainingMs} FROM ${table} WHERE key = $1`,
      find: `SELECT key FROM ${table} WHERE key = ANY ($1::text[]) AND outcome IS NOT NULL AND until > ${now}`,
      // The index has the collation of the database, which does not serve prefixes. One scan therefore finds all keys.
      // `ANY` would compare each row with the whole list, so JSON objects serve as sets. A row needs one lookup for each
      // length of prefix, but the lookup for the shortest length rules out most rows.
      match: `WITH sets AS (SELECT jsonb_object_agg(prefix, true) AS whole, array_agg(DISTINCT length(prefix)) AS lengths,
            jsonb_object_agg(left(prefix, shortest), true) AS starts, min(shortest) AS shortest
          FROM (SELECT prefix, min(length(prefix)) OVER () AS shortest FROM unnest($2::text[]) prefix) prefixes)
        SELECT key, outcome FROM ${table} WHERE outcome IS NOT NULL AND CASE
          WHEN (SELECT jsonb_object_agg(wanted, true) FROM unnest($1::text[]) wanted) ? key THEN true
          WHEN (SELECT starts FROM sets) ? left(key, (SELECT shortest FROM sets)) THEN EXISTS (
            SELECT FROM unnest((SELECT lengths FROM sets)) n WHERE (SELECT whole FROM sets) ? left(key, n)) END`,
      rewrite: `UPDATE ${table} SET outcome = $3 WHERE key = $1 AND outcome = $2`,
      renew: `UPDATE ${table} SET until = ${later('$3')} WHERE key = $1 AND owner = $2 AND outcome IS NULL`,
      record: `UPDATE ${table} SET ${setOutcome('$3', '$4')} WHERE key = $1 AND owner = $2`,
      // Unlike UPDATE, ON CONFLICT takes no predicate lock, which would make serializable handlers fail each other.
      recordInTransaction: `INSERT INTO ${table} (key, owner, outcome, until)
        SELECT $1::text, $2::text, $3::text, ${later('$4')} WHERE txid_status($5::text::bigint) <> 'aborted'
        ON CONFLICT (key) DO UPDATE SET outcome = excluded.outcome, until = excluded.until
        RETURNING ${READ_ACCESS_SETTINGS_SQL}`,
      release: `DELETE FROM ${table} WHERE key = $1 AND owner = $2 AND outcome IS NULL`,
      // The clock is volatile, so only a subquery makes it usable as an index bound. ORDER BY and the array keep the plan
      // on the indexes whatever the statistics say.
      remove: `DELETE FROM ${table} WHERE key = ANY (ARRAY(SELECT key FROM ${table} WHERE until <= (SELECT ${now})
        AND CASE WHEN outcome IS NULL THEN until <= ${now} - ${EXPIRED_CLAIM_RETENTION_SQL} ELSE true END
        ORDER BY until LIMIT $1 FOR UPDATE SKIP LOCKED))`,
    };
    // The planner knows the length of an array, but not of JSON. It would scan a small table for two keys.
    const calls = `(SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::text[]) AS given (p1, p2, p3, p4)
      WHERE (SELECT set_config('lock_timeout', '${GROUP_LOCK_TIMEOUT_MS}', true)) IS NOT NULL) calls`;
    // Every group locks its rows in the order of their keys, so that two groups cannot deadlock.
    const owned = `(SELECT calls.* FROM ${calls} JOIN ${table} held ON key = p1 AND owner = p2
      ORDER BY p1 FOR UPDATE OF held) owned`;
    this.groupSqlBySql = new Map([
      [
        this.#sql.claim,
        `INSERT INTO ${table} AS known (key, owner, until) SELECT p1, p2, ${later('p3')} FROM ${calls} ORDER BY p1
          ${replaceIfExpired} RETURNING key`,
      ],
      [this.#sql.look, `SELECT key, outcome, ${remainingMs} FROM ${calls} JOIN ${table} ON key = p1`],
      [
        this.#sql.renew,
        `UPDATE ${table} SET until = ${later('p3')} FROM ${owned} WHERE key = p1 AND outcome IS NULL RETURNING key`,
      ],
      [this.#sql.record, `UPDATE ${table} SET ${setOutcome('p3', 'p4')} FROM ${owned} WHERE key = p1 RETURNING key`],
      [this.#sql.release, `DELETE FROM ${table} USING ${owned} WHERE key = p1 AND outcome IS NULL RETURNING key`],
    ]);
  }

  /** Takes the key, its owner and the lease. Returns a row with `selectList` unless the key has a row, even an expired one. */
  claimNewKeySql(selectList: string): string {
    return `${this.#sql.claimNew} RETURNING ${selectList}`;
  }

  /** @param onExpiredClaim called if this claim replaces one that never got an outcome */
  async claim(
    run: RunStatement,
    key: string,
    owner: string,
    leaseMs: number,
    onExpiredClaim?: () => void,
  ): Promise<ClaimAnswer> {
    for (;;) {
      const taken = await run('claiming a key', this.#sql.claim, [toIndexableKey(key), toStorableText(owner), leaseMs]);
      if (taken.rows[0]?.['replaces_claim'] === true) onExpiredClaim?.();
      if (taken.rows.length > 0) return { kind: 'claimed' };
      const { rows } = await run('claiming a key', this.#sql.look, [toIndexableKey(key)]);
      const answer = rows[0] === undefined ? undefined : toClaimAnswer(rows[0]);
      // Retry if the key was released or expired between the two statements.
      if (answer !== undefined) return answer;
    }
  }

  /** Does not create or migrate the schema. */
  async findRecorded(database: PostgresDatabase, keys: readonly string[]): Promise<readonly string[]> {
    const reader = await database.withoutMigration();
    const result = await reader?.query('looking up keys', this.#sql.find, [keys.map(toIndexableKey)]);
    const found = new Set(result?.rows.map((row) => row['key']));
    return keys.filter((key) => found.has(toIndexableKey(key)));
  }

  async rewriteOutcomes(
    database: PostgresDatabase,
    { keys, prefixes }: RecordMatch,
    rewrite: OutcomeRewrite,
  ): Promise<void> {
    const keyByStored = new Map(keys.map((key) => [toIndexableKey(key), key]));
    const { rows } = await database.query('finding outcomes', this.#sql.match, [
      [...keyByStored.keys()],
      prefixes.map(toStorableText),
    ]);
    for (const row of rows) {
      const key = String(row['key']);
      const text = String(row['outcome']);
      const outcome = rewrite(JSON.parse(text) as RecordedOutcome, keyByStored.get(key) ?? key);
      if (outcome !== undefined) {
        await database.query('rewriting an outcome', this.#sql.rewrite, [key, text, JSON.stringify(outcome)]);
      }
    }
  }

  async renewClaim(run: RunStatement, key: string, owner: string, leaseMs: number): Promise<boolean> {
    return hasChangedRows(
      await run('renewing a claim', this.#sql.renew, [toIndexableKey(key), toStorableText(owner), leaseMs]),
    );
  }

  async recordOutcome(
    run: RunStatement,
    key: string,
    owner: string,
    outcome: RecordedOutcome,
    ttlMs: number,
  ): Promise<boolean> {
    const values = [toIndexableKey(key), toStorableText(owner), JSON.stringify(outcome), ttlMs];
    return hasChangedRows(await run('recording an outcome', this.#sql.record, values));
  }

  /**
   * Like `recordOutcome`, in the transaction that claimed the key.
   * @returns the result of `READ_ACCESS_SETTINGS_SQL`, or undefined if that transaction was aborted and nothing is recorded
   */
  async recordInTransaction(
    run: RunStatement,
    { key, owner, transactionId }: Readonly<Record<'key' | 'owner' | 'transactionId', string>>,
    outcome: RecordedOutcome,
    ttlMs: number,
  ): Promise<PostgresRow | undefined> {
    const values = [toIndexableKey(key), toStorableText(owner), JSON.stringify(outcome), ttlMs, transactionId];
    const { rows } = await run('recording an outcome', this.#sql.recordInTransaction, values);
    return rows[0];
  }

  async releaseClaim(run: RunStatement, key: string, owner: string): Promise<void> {
    await run('releasing a key', this.#sql.release, [toIndexableKey(key), toStorableText(owner)]);
  }

  /** Deletes one batch of expired rows. @returns whether more may be left */
  async purgeExpired(run: RunStatement): Promise<boolean> {
    return (await run('deleting expired keys', this.#sql.remove, [PURGE_BATCH_SIZE])).rowCount === PURGE_BATCH_SIZE;
  }
}

function toClaimAnswer(row: Readonly<Record<string, unknown>>): ClaimAnswer | undefined {
  const remainingMs = Math.ceil(Number(row['remaining_ms']));
  if (remainingMs <= 0) return undefined;
  const outcome = row['outcome'];
  return typeof outcome === 'string'
    ? { kind: 'recorded', outcome: JSON.parse(outcome) as RecordedOutcome }
    : { kind: 'busy', remainingMs };
}

function hasChangedRows({ rowCount }: PostgresResult): boolean {
  return (rowCount ?? 0) > 0;
}
