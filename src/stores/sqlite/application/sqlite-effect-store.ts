// A SQLite EffectStore. Writes an idempotency record in the handler's transaction. Handlers run one at a time, because
// SQLite allows one writer and one transaction per connection.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import type { RecordedOutcome } from '../../../core/records/recorded-outcome.js';
import { rolledBackByHandlerError } from '../../../ports/effect-errors.js';
import type { EffectAnswer, EffectStore, EffectTimes, EffectTransaction } from '../../../ports/effect-store.js';
import type { OutcomeRewrite, RecordMatch } from '../../../ports/idempotency-store.js';
import { WRITE_LOCK_KEY } from '../../../ports/write-lock.js';
import { enableDurableCommits, withBusyTimeout } from '../database/temporary-settings.js';
import { toSqliteConnection, type SqliteConnection, type SqliteDatabase } from '../database/sqlite-driver.js';
import { isBusy, isDiskFault, ignoreErrors, translateSqliteError } from '../database/sqlite-errors.js';
import { SqliteFile, type SqliteFileOptions } from '../database/sqlite-file.js';
import { findRecordedKeys } from './recorded-keys.js';
import { SqliteIdempotencyStatements } from './sqlite-idempotency-statements.js';
import { Mutex } from './mutex.js';

/** A constant owner is enough, because other transactions see the row only after its outcome is recorded. */
const EFFECT_CLAIM_OWNER = 'effects';
/** How long SQLite may block the thread on a lock: about one transaction. Longer waits yield to the event loop. */
const BLOCKING_BUSY_TIMEOUT_MS = 20;
/** Delete expired rows after this many outcomes. Each pass can delete more rows than were added. */
const COMMITS_BETWEEN_PURGES = 100;

export interface SqliteEffectSettings extends SqliteFileOptions {
  readonly pathOrDatabase: SqliteDatabase;
}

export class SqliteEffectStore implements EffectStore<SqliteDatabase> {
  readonly name: string;
  readonly #settings: SqliteEffectSettings;
  readonly #file: SqliteFile;
  readonly #connection: SqliteConnection;
  #cachedStatements: SqliteIdempotencyStatements | undefined;
  readonly #mutex: Mutex;
  #commitCount = 0;

  constructor(settings: SqliteEffectSettings) {
    this.name = settings.storeName;
    this.#settings = settings;
    this.#file = new SqliteFile(settings);
    this.#connection = toSqliteConnection(settings.pathOrDatabase);
    this.#mutex = new Mutex(settings.clock);
  }

  get [WRITE_LOCK_KEY](): unknown {
    return this.#file.writeLock;
  }

  async open(): Promise<void> {
    const connection = await this.#file.open();
    this.#cachedStatements ??= new SqliteIdempotencyStatements(connection);
  }

  async begin(key: string, { ttlMs, waitMs }: EffectTimes): Promise<EffectAnswer<SqliteDatabase>> {
    const { clock } = this.#settings;
    const untilMs = clock.now() + waitMs;
    const busy = { kind: 'busy', remainingMs: waitMs } as const;
    const ended = await this.#mutex.acquire(waitMs);
    if (ended === undefined) return busy;
    let restore: () => void;
    try {
      restore = await this.#retryWhileBusy(untilMs - clock.now(), () => this.#beginImmediateTransaction());
    } catch (error) {
      ended();
      if (isBusy(error)) return busy;
      throw translateSqliteError(this.name, 'beginning a transaction', error);
    }
    const transaction = this.#createEffectTransaction(key, ttlMs, () => {
      ignoreErrors(restore);
      this.#file.onLockReleased();
      ended();
    });
    try {
      let followsUserCommit = false;
      // The lease matters only if the handler commits by itself and then fails. The retry waits for it.
      const answer = this.#statements.claim(key, EFFECT_CLAIM_OWNER, waitMs, () => (followsUserCommit = true));
      if (answer.kind === 'claimed') return { kind: 'begun', transaction: { ...transaction, followsUserCommit } };
      await transaction.rollback();
      return answer;
    } catch (error) {
      await transaction.rollback();
      throw translateSqliteError(this.name, 'claiming a key', error);
    }
  }

  findRecorded(keys: readonly string[]): Promise<readonly string[]> {
    return findRecordedKeys(this.#settings, keys);
  }

  async rewriteOutcomes(match: RecordMatch, rewrite: OutcomeRewrite): Promise<void> {
    await this.open();
    await this.#file.write(() => this.#statements.rewriteOutcomes(match, rewrite));
  }

  purgeExpired(): Promise<boolean> {
    return this.#file.write(() => this.#statements.purgeExpired());
  }

  #createEffectTransaction(key: string, ttlMs: number, ended: () => void): EffectTransaction<SqliteDatabase> {
    const { busyTimeoutMs, pathOrDatabase } = this.#settings;
    let isOpen = true;
    let isCommittedByUser = false;
    const end = (): void => {
      if (isOpen) ended();
      isOpen = false;
    };
    return {
      tx: pathOrDatabase,
      wasCommittedByUser: async () => isCommittedByUser,
      commit: async (outcome) => {
        try {
          this.#recordOutcome(key, outcome, ttlMs);
          // Without WAL, readers can block the commit. The transaction stays open, so retry.
          await this.#retryWhileBusy(busyTimeoutMs, () => {
            // If the caller rolled back during the wait, any open transaction belongs to another handler.
            if (!isOpen) {
              throw this.#rolledBackError('the transaction was rolled back while its commit was waiting for a lock');
            }
            this.#file.checkFileNotMoved();
            this.#connection.exec('COMMIT');
          });
        } catch (error) {
          isCommittedByUser =
            toError(error).message.includes('no transaction is active') && this.#statements.isRecorded(key);
          if (!isCommittedByUser) throw this.#toCommitError(error);
        }
        end();
      },
      rollback: async () => {
        // SQLite or the handler may have rolled back already.
        if (isOpen) ignoreErrors(() => this.#connection.exec('ROLLBACK'));
        if (isOpen) {
          ignoreErrors(() => {
            isCommittedByUser = this.#statements.isClaimed(key);
          });
        }
        end();
      },
    };
  }

  /** After a disk error, only a later read can tell whether the commit succeeded. */
  #toCommitError(error: unknown): PulseworkError {
    const known = translateSqliteError(this.name, 'committing', error);
    return isDiskFault(error) ? new PulseworkError('STORE_COMMIT_UNKNOWN', known.message, { cause: error }) : known;
  }

  #recordOutcome(key: string, outcome: RecordedOutcome, ttlMs: number): void {
    if (!this.#statements.recordInTransaction(key, EFFECT_CLAIM_OWNER, outcome, ttlMs)) {
      throw rolledBackByHandlerError(this.name);
    }
    this.#commitCount += 1;
    if (this.#commitCount % COMMITS_BETWEEN_PURGES === 0) this.#statements.purgeExpired();
  }

  #rolledBackError(rule: string): PulseworkError {
    return new PulseworkError('STORE_FAILED', `store "${this.name}": ${rule}`);
  }

  /** @returns a function that restores the connection's settings */
  #beginImmediateTransaction(): () => void {
    this.#file.checkFileNotMoved();
    const connection = this.#connection;
    const restore = enableDurableCommits(connection);
    try {
      connection.exec('BEGIN IMMEDIATE');
      return restore;
    } catch (error) {
      restore();
      throw error;
    }
  }

  #retryWhileBusy<T>(timeoutMs: number, act: () => T): Promise<T> {
    return this.#file.retryWhileBusy(() => withBusyTimeout(this.#connection, BLOCKING_BUSY_TIMEOUT_MS, act), timeoutMs);
  }

  get #statements(): SqliteIdempotencyStatements {
    if (this.#cachedStatements !== undefined) return this.#cachedStatements;
    throw new PulseworkError('ILLEGAL_STATE', `store "${this.name}" is not open yet; call open() first`);
  }
}
