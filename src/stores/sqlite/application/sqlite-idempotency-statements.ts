// SQL for the idempotency table. Call each method in a transaction, which may be the user's.
import type { RecordedOutcome } from '../../../core/formats/recorded-outcome.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import type { ClaimAnswer, OutcomeRewrite, RecordMatch } from '../../../ports/idempotency-store.js';
import type { SqliteConnection, SqliteStatement } from '../database/sqlite-driver.js';

/** Epoch milliseconds from the host clock. One process's clock may be paused while others run. */
const NOW_MS_SQL = `CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)`;
/** Expired rows deleted per statement: enough to keep up, but still fast. */
const PURGE_BATCH_SIZE = 500;
/** Keep expired claims this long, because the owner may still finish if nobody else claimed the key. */
const EXPIRED_CLAIM_RETENTION_MS = 24 * 3_600_000;

export class SqliteIdempotencyStatements {
  readonly #selectByKey: SqliteStatement;
  readonly #selectByPrefix: SqliteStatement;
  readonly #rewriteOutcome: SqliteStatement;
  readonly #upsertClaim: SqliteStatement;
  readonly #renewClaim: SqliteStatement;
  readonly #recordOutcome: SqliteStatement;
  readonly #recordInTransaction: SqliteStatement;
  readonly #releaseClaim: SqliteStatement;
  readonly #purgeExpired: SqliteStatement;

  /** @param now SQL expression for the current time, for tests */
  constructor(connection: SqliteConnection, now = NOW_MS_SQL) {
    const table = 'pulsework_idempotency';
    this.#selectByKey = connection.prepare(
      `SELECT outcome, until_ms - ${now} AS remaining_ms FROM ${table} WHERE key = ?`,
    );
    // No UTF-8 text contains the byte FF, so it sorts after every continuation.
    this.#selectByPrefix = connection.prepare(`SELECT key FROM ${table} WHERE key >= ? AND key < ? || x'ff'`);
    this.#rewriteOutcome = connection.prepare(`UPDATE ${table} SET outcome = ? WHERE key = ?`);
    this.#upsertClaim = connection.prepare(
      `INSERT OR REPLACE INTO ${table} (key, owner, until_ms) VALUES (?, ?, ${now} + ?)`,
    );
    this.#renewClaim = connection.prepare(
      `UPDATE ${table} SET until_ms = ${now} + ? WHERE key = ? AND owner = ? AND outcome IS NULL`,
    );
    this.#recordOutcome = connection.prepare(
      `UPDATE ${table} SET until_ms = CASE WHEN outcome IS NULL THEN ${now} + ? ELSE until_ms END,
       outcome = coalesce(outcome, ?) WHERE key = ? AND owner = ?`,
    );
    this.#recordInTransaction = connection.prepare(
      `UPDATE ${table} SET until_ms = ${now} + ?, outcome = ? WHERE key = ? AND owner = ? AND outcome IS NULL`,
    );
    this.#releaseClaim = connection.prepare(`DELETE FROM ${table} WHERE key = ? AND owner = ? AND outcome IS NULL`);
    this.#purgeExpired = connection.prepare(
      `DELETE FROM ${table} WHERE key IN (SELECT key FROM ${table} WHERE until_ms <= ${now}
       AND (outcome IS NOT NULL OR until_ms <= ${now} - ${EXPIRED_CLAIM_RETENTION_MS}) LIMIT ${PURGE_BATCH_SIZE})`,
    );
  }

  static hasTable(connection: SqliteConnection): boolean {
    return connection.prepare(`SELECT 1 FROM sqlite_schema WHERE name = 'pulsework_idempotency'`).get() !== undefined;
  }

  isRecorded(key: string): boolean {
    const row = this.#selectByKey.get(toStorableText(key));
    return typeof row?.['outcome'] === 'string' && Number(row['remaining_ms']) > 0;
  }

  /** Whether the key has a claim, expired or not, and no outcome. */
  isClaimed(key: string): boolean {
    return this.#selectByKey.get(toStorableText(key))?.['outcome'] === null;
  }

  rewriteOutcomes({ keys, prefixes }: RecordMatch, rewrite: OutcomeRewrite): void {
    const rows = prefixes.map(toStorableText).flatMap((prefix) => this.#selectByPrefix.all(prefix, prefix));
    for (const key of new Set([...keys, ...rows.map((row) => String(row['key']))])) {
      const text = this.#selectByKey.get(toStorableText(key))?.['outcome'];
      const outcome = typeof text === 'string' ? rewrite(JSON.parse(text) as RecordedOutcome, key) : undefined;
      if (outcome !== undefined) this.#rewriteOutcome.run(JSON.stringify(outcome), toStorableText(key));
    }
  }

  /** @param onExpiredClaim called if this claim replaces one that never got an outcome */
  claim(key: string, owner: string, leaseMs: number, onExpiredClaim?: () => void): ClaimAnswer {
    const row = this.#selectByKey.get(toStorableText(key));
    const remainingMs = Number(row?.['remaining_ms'] ?? 0);
    if (row === undefined || remainingMs <= 0) {
      if (row?.['outcome'] === null) onExpiredClaim?.();
      this.#upsertClaim.run(toStorableText(key), toStorableText(owner), Math.ceil(leaseMs));
      return { kind: 'claimed' };
    }
    const outcome = row['outcome'];
    return typeof outcome === 'string'
      ? { kind: 'recorded', outcome: JSON.parse(outcome) as RecordedOutcome }
      : { kind: 'busy', remainingMs };
  }

  renewClaim(key: string, owner: string, leaseMs: number): boolean {
    return this.#renewClaim.run(Math.ceil(leaseMs), toStorableText(key), toStorableText(owner)) > 0;
  }

  recordOutcome(key: string, owner: string, outcome: RecordedOutcome, ttlMs: number): boolean {
    return (
      this.#recordOutcome.run(Math.ceil(ttlMs), JSON.stringify(outcome), toStorableText(key), toStorableText(owner)) > 0
    );
  }

  /** Returns false if the claim was rolled back, even if that restored an expired outcome of the same owner. */
  recordInTransaction(key: string, owner: string, outcome: RecordedOutcome, ttlMs: number): boolean {
    const values = [Math.ceil(ttlMs), JSON.stringify(outcome), toStorableText(key), toStorableText(owner)];
    return this.#recordInTransaction.run(...values) > 0;
  }

  releaseClaim(key: string, owner: string): void {
    this.#releaseClaim.run(toStorableText(key), toStorableText(owner));
  }

  /** Deletes one batch of expired rows. @returns whether more may be left */
  purgeExpired(): boolean {
    return this.#purgeExpired.run() === PURGE_BATCH_SIZE;
  }
}
