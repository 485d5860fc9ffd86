// A PostgreSQL IdempotencyStore shared by several processes. Uses the database server's clock.
import type { RecordedOutcome } from '../../core/records/recorded-outcome.js';
import type { ClaimAnswer, IdempotencyStore, LeaseTimes, RecordTimes } from '../../ports/idempotency-store.js';
import { STORE_DATABASE, type StoreDatabase } from '../../ports/store-database.js';
import { IdempotencyStatements } from './idempotency-statements.js';
import type { PostgresDatabase } from './postgres-database.js';

/** Delete expired rows after this many outcomes. Each pass can delete more rows than were added. */
const OUTCOMES_PER_PURGE = 100;

export class PostgresIdempotencyStore implements IdempotencyStore {
  readonly name: string;
  readonly [STORE_DATABASE]: StoreDatabase;
  readonly #database: PostgresDatabase;
  readonly #statements: IdempotencyStatements;
  readonly #run: PostgresDatabase['query'];
  #recordedCount = 0;

  /** @param now SQL expression for the current time, for tests */
  constructor(database: PostgresDatabase, schema: string, now?: string) {
    this.name = database.name;
    this[STORE_DATABASE] = database;
    this.#database = database;
    this.#statements = new IdempotencyStatements(schema, now);
    this.#run = (doing, text, values) => this.#database.query(doing, text, values);
  }

  claim(key: string, owner: string, { leaseMs }: LeaseTimes): Promise<ClaimAnswer> {
    return this.#statements.claim(this.#run, key, owner, leaseMs);
  }

  renew(key: string, owner: string, { leaseMs }: LeaseTimes): Promise<boolean> {
    return this.#statements.renew(this.#run, key, owner, leaseMs);
  }

  async record(key: string, owner: string, outcome: RecordedOutcome, { ttlMs }: RecordTimes): Promise<boolean> {
    const isRecorded = await this.#statements.record(this.#run, key, owner, outcome, ttlMs);
    if (isRecorded) this.#recordedCount += 1;
    // Runs in the background. The next pass makes up for a failure.
    if (isRecorded && this.#recordedCount % OUTCOMES_PER_PURGE === 0)
      void this.#statements.purgeExpired(this.#run).catch(() => undefined);
    return isRecorded;
  }

  release(key: string, owner: string): Promise<void> {
    return this.#statements.release(this.#run, key, owner);
  }
}
