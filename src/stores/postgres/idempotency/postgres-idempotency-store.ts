// A PostgreSQL IdempotencyStore shared by several processes. Uses the database server's clock.
import type { RecordedOutcome } from '../../../core/formats/recorded-outcome.js';
import type {
  ClaimAnswer,
  IdempotencyStore,
  LeaseTimes,
  OutcomeRewrite,
  RecordMatch,
  RecordTimes,
} from '../../../ports/idempotency-store.js';
import { STORE_DATABASE_KEY, type StoreDatabase } from '../../../ports/store-database.js';
import { IdempotencyStatements, type RunStatement } from './idempotency-statements.js';
import { createGroupingRunner } from './statement-groups.js';
import type { PostgresDatabase } from '../database/postgres-database.js';

/** Delete expired rows after this many outcomes. Each pass can delete more rows than were added. */
const OUTCOMES_BETWEEN_PURGES = 100;

export class PostgresIdempotencyStore implements IdempotencyStore {
  readonly name: string;
  readonly [STORE_DATABASE_KEY]: StoreDatabase;
  readonly #database: PostgresDatabase;
  readonly #statements: IdempotencyStatements;
  readonly #runStatement: RunStatement;
  #outcomesSincePurge = 0;
  #isPurging = false;

  /**
   * @param turn resolves in the next turn of the real event loop
   * @param now SQL expression for the current time, for tests
   */
  constructor(database: PostgresDatabase, schema: string, turn: () => Promise<void>, now?: string) {
    this.name = database.name;
    this[STORE_DATABASE_KEY] = database;
    this.#database = database;
    this.#statements = new IdempotencyStatements(schema, now);
    this.#runStatement = createGroupingRunner(database, this.#statements.groupSqlBySql, turn);
  }

  claim(key: string, owner: string, { leaseMs }: LeaseTimes): Promise<ClaimAnswer> {
    return this.#statements.claim(this.#runStatement, key, owner, leaseMs);
  }

  renew(key: string, owner: string, { leaseMs }: LeaseTimes): Promise<boolean> {
    return this.#statements.renewClaim(this.#runStatement, key, owner, leaseMs);
  }

  async record(key: string, owner: string, outcome: RecordedOutcome, { ttlMs }: RecordTimes): Promise<boolean> {
    const isRecorded = await this.#statements.recordOutcome(this.#runStatement, key, owner, outcome, ttlMs);
    if (isRecorded) this.#outcomesSincePurge += 1;
    if (!this.#isPurging && this.#outcomesSincePurge >= OUTCOMES_BETWEEN_PURGES) void this.#purgeWhileDue();
    return isRecorded;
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

  release(key: string, owner: string): Promise<void> {
    return this.#statements.releaseClaim(this.#runStatement, key, owner);
  }

  /** Runs in the background, one pass at a time. A later pass makes up for a failure. */
  async #purgeWhileDue(): Promise<void> {
    this.#isPurging = true;
    while (this.#outcomesSincePurge >= OUTCOMES_BETWEEN_PURGES) {
      const mayHaveMore = await this.purgeExpired().catch(() => false);
      this.#outcomesSincePurge = mayHaveMore ? this.#outcomesSincePurge - OUTCOMES_BETWEEN_PURGES : 0;
    }
    this.#isPurging = false;
  }
}
