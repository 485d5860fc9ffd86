// Begins the transaction of a handler or step, and claims its key. A new key takes one round trip if the driver accepts
// a pipeline, and two otherwise.
import { seconds } from '../../../core/base/options.js';
import type { ClaimAnswer } from '../../../ports/idempotency-store.js';
import { COMMIT_DURABLY_SQL } from '../database/commit-safety.js';
import { toIndexableKey } from '../database/indexable-key.js';
import type { PostgresRow } from '../database/postgres-client.js';
import {
  LONG_TRANSACTION_LIMITS,
  beginLongTransactionSql,
  setConfigSql,
  type PostgresConnection,
} from '../database/postgres-connection.js';
import { PERMISSION_DENIED, sqlState } from '../database/postgres-errors.js';
import type { PreparedStatements } from '../database/prepared-statements.js';
import type { IdempotencyStatements, RunStatement } from './idempotency-statements.js';

/** A constant owner is enough, because other transactions see the row only after its outcome is recorded. */
export const EFFECT_CLAIM_OWNER = 'effects';
/** A claim may wait for a lock. The server has this much longer to respond. */
const CLAIM_QUERY_TIMEOUT_MARGIN_MS = seconds(10);

/**
 * Keeps the user's lock timeout on the server while the claim has its own. The commit must be durable, because the message
 * is acknowledged afterwards.
 */
const CONFIGURE_SQL = `set_config('pulsework.lock_timeout', current_setting('lock_timeout'), true), ${COMMIT_DURABLY_SQL}`;
const PIPELINED_CONFIGURE_SQL = `SELECT ${CONFIGURE_SQL}, set_config('lock_timeout', $1, true),
  ${setConfigSql(LONG_TRANSACTION_LIMITS)}`;
/** A select list for the moment when the key is claimed. */
const AFTER_CLAIM_SQL = `set_config('lock_timeout', current_setting('pulsework.lock_timeout'), true),
  txid_current()::text AS id, current_setting('standard_conforming_strings') AS standard_strings`;
const AFTER_CLAIM_WITH_PID_SQL = `${AFTER_CLAIM_SQL}, pg_backend_pid()::text AS pid`;

/** An open transaction that holds its key. */
export interface Claim {
  readonly kind: 'claimed';
  readonly transactionId: string;
  readonly followsUserCommit: boolean;
  readonly hasStandardStrings: boolean;
  /** False behind a pooler. */
  readonly isDirect: boolean;
}

type Refusal = Exclude<ClaimAnswer, { readonly kind: 'claimed' }>;

export class EffectClaims {
  readonly #statements: IdempotencyStatements;
  readonly #prepared: PreparedStatements;
  #mayReadPid = true;

  constructor(statements: IdempotencyStatements, prepared: PreparedStatements) {
    this.#statements = statements;
    this.#prepared = prepared;
  }

  /** Unless the key is claimed, the caller must roll back. @throws the driver's error */
  async begin(connection: PostgresConnection, key: string, waitMs: number): Promise<Claim | Refusal> {
    const readsPid = this.#mayReadPid;
    const wasPreparing = this.#prepared.isEnabled;
    try {
      return await this.#beginAndClaim(connection, key, waitMs);
    } catch (error) {
      const isPidDenied = readsPid && sqlState(error) === PERMISSION_DENIED && String(error).includes('pg_backend_pid');
      if (isPidDenied) this.#mayReadPid = false;
      const hasAdapted = isPidDenied || (wasPreparing && this.#prepared.disableIfSessionChanged(error));
      if (!hasAdapted) throw error;
      await connection.rollback();
      return this.begin(connection, key, waitMs);
    }
  }

  async #beginAndClaim(connection: PostgresConnection, key: string, waitMs: number): Promise<Claim | Refusal> {
    const afterClaim = this.#mayReadPid ? AFTER_CLAIM_WITH_PID_SQL : AFTER_CLAIM_SQL;
    const row = await this.#beginAndClaimNewKey(connection, key, waitMs, afterClaim);
    if (row !== undefined) return toClaim(connection, row, false);
    const run: RunStatement = (_doing, text, values) =>
      connection.query(text, values, waitMs + CLAIM_QUERY_TIMEOUT_MARGIN_MS);
    let followsUserCommit = false;
    const answer = await this.#statements.claim(run, key, EFFECT_CLAIM_OWNER, waitMs, () => {
      followsUserCommit = true;
    });
    if (answer.kind !== 'claimed') return answer;
    const { rows } = await connection.query(`SELECT ${afterClaim}`);
    return toClaim(connection, rows[0] ?? {}, followsUserCommit);
  }

  /** @returns the values of `afterClaim`, or undefined if the key has a row, which may have expired */
  async #beginAndClaimNewKey(
    connection: PostgresConnection,
    key: string,
    waitMs: number,
    afterClaim: string,
  ): Promise<PostgresRow | undefined> {
    const text = this.#statements.claimNewKeySql(afterClaim);
    // Nobody sees the lease, because the row commits only with its outcome.
    const values = [toIndexableKey(key), EFFECT_CLAIM_OWNER, waitMs];
    // A value of 0 would disable the timeout.
    const lockTimeoutMs = Math.max(1, Math.ceil(waitMs));
    const timeoutMs = waitMs + CLAIM_QUERY_TIMEOUT_MARGIN_MS;
    // Code around `client.query` may add settings to each BEGIN, such as a tenant, and cannot see one in a pipeline.
    if (this.#prepared.canPipelineDirectly(connection, values)) {
      const setUp = [
        { text: 'BEGIN', values: [] },
        { text: PIPELINED_CONFIGURE_SQL, values: [lockTimeoutMs] },
      ];
      return (await this.#prepared.pipeline(connection, setUp, { text, values }, timeoutMs)).rows[0];
    }
    await connection.query(
      `${beginLongTransactionSql()} SELECT ${CONFIGURE_SQL}; SET LOCAL lock_timeout = ${lockTimeoutMs};`,
    );
    return (await connection.query(text, values, timeoutMs)).rows[0];
  }
}

function toClaim(connection: PostgresConnection, row: PostgresRow, followsUserCommit: boolean): Claim {
  return {
    kind: 'claimed',
    transactionId: String(row['id']),
    followsUserCommit,
    hasStandardStrings: row['standard_strings'] !== 'off',
    // A pooler invents the process id that it sends at login.
    isDirect: row['pid'] === String(connection.client.processID),
  };
}
