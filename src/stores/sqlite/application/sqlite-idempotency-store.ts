// A SQLite IdempotencyStore that processes on one host can share.
import type { RecordedOutcome } from '../../../core/formats/recorded-outcome.js';
import type {
  ClaimAnswer,
  IdempotencyStore,
  LeaseTimes,
  OutcomeRewrite,
  RecordMatch,
  RecordTimes,
} from '../../../ports/idempotency-store.js';
import { SqliteFile, type SqliteFileOptions } from '../database/sqlite-file.js';
import { findRecordedKeys } from './recorded-keys.js';
import { SqliteIdempotencyStatements } from './sqlite-idempotency-statements.js';

/** Delete expired rows after this many outcomes. Each pass can delete more rows than were added. */
const OUTCOMES_BETWEEN_PURGES = 100;

export interface SqliteIdempotencyStore extends IdempotencyStore {
  /** Waits for pending calls and releases the file. The store cannot be used afterwards. */
  close(): Promise<void>;
}

export class SqliteIdempotencyStoreImpl implements SqliteIdempotencyStore {
  readonly name: string;
  readonly #options: SqliteFileOptions;
  readonly #file: SqliteFile;
  readonly #nowSql: string | undefined;
  #cachedStatements: SqliteIdempotencyStatements | undefined;
  #recordedOutcomeCount = 0;

  /** @param now SQL expression for the current time, for tests */
  constructor(options: SqliteFileOptions, now?: string) {
    this.name = options.storeName;
    this.#options = options;
    this.#file = new SqliteFile(options);
    this.#nowSql = now;
  }

  claim(key: string, owner: string, { leaseMs }: LeaseTimes): Promise<ClaimAnswer> {
    return this.#write((statements) => statements.claim(key, owner, leaseMs));
  }

  renew(key: string, owner: string, { leaseMs }: LeaseTimes): Promise<boolean> {
    return this.#write((statements) => statements.renewClaim(key, owner, leaseMs));
  }

  record(key: string, owner: string, outcome: RecordedOutcome, { ttlMs }: RecordTimes): Promise<boolean> {
    this.#recordedOutcomeCount += 1;
    const removes = this.#recordedOutcomeCount % OUTCOMES_BETWEEN_PURGES === 0;
    return this.#write((statements) => {
      const isRecorded = statements.recordOutcome(key, owner, outcome, ttlMs);
      if (removes) statements.purgeExpired();
      return isRecorded;
    });
  }

  release(key: string, owner: string): Promise<void> {
    return this.#write((statements) => statements.releaseClaim(key, owner));
  }

  findRecorded(keys: readonly string[]): Promise<readonly string[]> {
    return findRecordedKeys(this.#options, keys, this.#nowSql);
  }

  rewriteOutcomes(match: RecordMatch, rewrite: OutcomeRewrite): Promise<void> {
    return this.#write((statements) => statements.rewriteOutcomes(match, rewrite));
  }

  purgeExpired(): Promise<boolean> {
    return this.#write((statements) => statements.purgeExpired());
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  /** Opens the file on first use. */
  async #write<T>(act: (statements: SqliteIdempotencyStatements) => T): Promise<T> {
    if (this.#cachedStatements === undefined) {
      const connection = await this.#file.open();
      this.#cachedStatements ??= new SqliteIdempotencyStatements(connection, this.#nowSql);
    }
    const statements = this.#cachedStatements;
    return this.#file.write(() => act(statements));
  }
}
