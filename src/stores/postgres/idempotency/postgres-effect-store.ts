// A PostgreSQL EffectStore. Writes an idempotency record in the handler's transaction. A second transaction for the
// same key waits on the row lock and sees the record once the first commits.
import type { PulseworkError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import type { EffectAnswer, EffectStore, EffectTimes } from '../../../ports/effect-store.js';
import type { ClaimAnswer, OutcomeRewrite, RecordMatch } from '../../../ports/idempotency-store.js';
import { STORE_DATABASE_KEY, type StoreDatabase } from '../../../ports/store-database.js';
import { IdempotencyStatements, type RunStatement } from './idempotency-statements.js';
import { PostgresTransaction } from './postgres-transaction.js';
import { COMMIT_DURABLY_SQL } from '../database/commit-safety.js';
import { toIndexableKey } from '../database/indexable-key.js';
import type { PostgresClient } from '../database/postgres-client.js';
import { beginLongTransactionSql, type PostgresConnection } from '../database/postgres-connection.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import type { PostgresSettings } from '../database/postgres-options.js';
import { PERMISSION_DENIED, isTransactionConflict, sqlState } from '../database/postgres-errors.js';

/** A constant owner is enough, because other transactions see the row only after its outcome is recorded. */
const EFFECT_CLAIM_OWNER = 'effects';
/** Delete expired rows after this many outcomes. Each pass can delete more rows than were added. */
const COMMITS_BETWEEN_PURGES = 100;
/** A claim may wait for a lock. The server has this much longer to respond. */
const CLAIM_QUERY_TIMEOUT_MARGIN_MS = seconds(10);
/** Transaction-local settings. The commit must be durable, because the message is acknowledged afterwards. */
const CONFIGURE_TRANSACTION_SQL = `SELECT current_setting('lock_timeout') AS lock_timeout, set_config('lock_timeout', $1, true),
  txid_current()::text AS id, current_setting('standard_conforming_strings') AS standard_strings,
  ${COMMIT_DURABLY_SQL}`;
const CONFIGURE_AND_READ_PID_SQL = `${CONFIGURE_TRANSACTION_SQL}, pg_backend_pid()::text AS pid`;
const RESTORE_LOCK_TIMEOUT_SQL = `SELECT set_config('lock_timeout', $1, true)`;

export interface PostgresEffectSettings extends PostgresSettings {
  readonly yieldToEventLoop: () => Promise<void>;
  /** Whether the current call comes from a handler or step that is still running. */
  readonly isCallerRunning: () => boolean;
}

/** An open transaction that has asked for its key. */
interface Claim {
  readonly answer: ClaimAnswer;
  readonly transactionId: string;
  readonly followsUserCommit: boolean;
  readonly hasStandardStrings: boolean;
  /** False behind a pooler. */
  readonly isDirect: boolean;
}

export class PostgresEffectStore implements EffectStore<PostgresClient> {
  readonly name: string;
  readonly [STORE_DATABASE_KEY]: StoreDatabase;
  readonly #database: PostgresDatabase;
  readonly #statements: IdempotencyStatements;
  readonly #findClaimSql: string;
  readonly #yieldToEventLoop: () => Promise<void>;
  readonly #isCallerRunning: () => boolean;
  #commitCount = 0;
  #mayReadPid = true;

  constructor({ database, schema, yieldToEventLoop, isCallerRunning }: PostgresEffectSettings) {
    this.name = database.name;
    this[STORE_DATABASE_KEY] = database;
    this.#database = database;
    this.#yieldToEventLoop = yieldToEventLoop;
    this.#isCallerRunning = isCallerRunning;
    this.#statements = new IdempotencyStatements(schema);
    // The status of the id would prove nothing, because a promoted standby gives the ids that it missed to others.
    this.#findClaimSql = `SELECT FROM ${quoteIdentifier(schema)}.idempotency
      WHERE key = $1 AND xmin::text::bigint = $2::text::bigint % ${2 ** 32}`;
  }

  open(): Promise<void> {
    return this.#database.ensureMigrated();
  }

  async begin(key: string, times: EffectTimes): Promise<EffectAnswer<PostgresClient>> {
    const { ttlMs, waitMs, isStep } = times;
    const connection = await this.#database.connectForUserCode(isStep === true ? 'step' : 'handler');
    const readsPid = this.#mayReadPid;
    try {
      const claim = await this.#beginAndClaimKey(connection, key, waitMs);
      const { answer } = claim;
      if (answer.kind === 'claimed') {
        return { kind: 'begun', transaction: this.#createTransaction(connection, claim, key, ttlMs) };
      }
      await connection.rollBackAndRelease();
      return answer;
    } catch (thrown) {
      await connection.rollBackAndRelease();
      if (readsPid && sqlState(thrown) === PERMISSION_DENIED && String(thrown).includes('pg_backend_pid')) {
        this.#mayReadPid = false;
        return this.begin(key, times);
      }
      const error = this.#database.toStoreError('beginning a transaction', thrown);
      const remainingMs = retryDelayMsIfKeyLocked(error, waitMs);
      if (remainingMs === undefined) throw error;
      return { kind: 'busy', remainingMs };
    }
  }

  rewriteOutcomes(match: RecordMatch, rewrite: OutcomeRewrite): Promise<void> {
    return this.#statements.rewriteOutcomes(this.#database, match, rewrite);
  }

  findRecorded(keys: readonly string[]): Promise<readonly string[]> {
    return this.#statements.findRecorded(this.#database, keys);
  }

  purgeExpired(): Promise<boolean> {
    return this.#statements.purgeExpired((doing, text, values) =>
      this.#database.transaction(doing, (client) => client.query(text, values)),
    );
  }

  async #beginAndClaimKey(connection: PostgresConnection, key: string, waitMs: number): Promise<Claim> {
    await connection.query(beginLongTransactionSql());
    const sql = this.#mayReadPid ? CONFIGURE_AND_READ_PID_SQL : CONFIGURE_TRANSACTION_SQL;
    // A value of 0 would disable the timeout.
    const { rows } = await connection.query(sql, [String(Math.max(1, Math.ceil(waitMs)))]);
    const run: RunStatement = (_doing, text, values) =>
      connection.query(text, values, waitMs + CLAIM_QUERY_TIMEOUT_MARGIN_MS);
    let followsUserCommit = false;
    // Nobody sees the lease, because the row commits only with its outcome.
    const answer = await this.#statements.claim(run, key, EFFECT_CLAIM_OWNER, waitMs, () => {
      followsUserCommit = true;
    });
    const transactionId = String(rows[0]?.['id']);
    if (answer.kind === 'claimed') {
      await connection.query(RESTORE_LOCK_TIMEOUT_SQL, [rows[0]?.['lock_timeout']]);
      connection.keepTransactionAlive(transactionId);
    }
    return {
      answer,
      transactionId,
      followsUserCommit,
      hasStandardStrings: rows[0]?.['standard_strings'] !== 'off',
      // A pooler invents the process id that it sends at login.
      isDirect: rows[0]?.['pid'] === String(connection.client.processID),
    };
  }

  #createTransaction(connection: PostgresConnection, claim: Claim, key: string, ttlMs: number): PostgresTransaction {
    const { transactionId } = claim;
    const transaction = new PostgresTransaction(connection, {
      storeName: this.name,
      clock: this.#database.clock,
      hasStandardStrings: claim.hasStandardStrings,
      connect: () => this.#database.connect('sending a late statement'),
      yieldToEventLoop: this.#yieldToEventLoop,
      isCallerRunning: this.#isCallerRunning,
      recordOutcome: (run, outcome) =>
        this.#statements.recordInTransaction(run, { key, owner: EFFECT_CLAIM_OWNER, transactionId }, outcome, ttlMs),
      isClaimCommitted: async () => {
        const values = [toIndexableKey(key), transactionId];
        return (await this.#database.query('checking a transaction', this.#findClaimSql, values)).rows.length > 0;
      },
      onCommitted: () => this.#purgePeriodically(),
    });
    transaction.followsUserCommit = claim.followsUserCommit;
    // Behind a pooler, a statement after the commit would have to queue for a session again.
    if (claim.isDirect) transaction.deferNotifications();
    return transaction;
  }

  /** Runs in the background. The next pass makes up for a failure. */
  #purgePeriodically(): void {
    this.#commitCount += 1;
    if (this.#commitCount % COMMITS_BETWEEN_PURGES === 0) void this.purgeExpired().catch(() => undefined);
  }
}

/** Returns how long the key may stay locked, or undefined if the claim failed for another reason. */
function retryDelayMsIfKeyLocked(error: PulseworkError, waitMs: number): number | undefined {
  // Under `repeatable read` or `serializable`, only a new transaction can see what was committed during the wait.
  if (isTransactionConflict(error.cause)) return 0;
  return error.code === 'STORE_LOCKED' ? waitMs : undefined;
}
