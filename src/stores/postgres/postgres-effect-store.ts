// A PostgreSQL EffectStore. Writes an idempotency record in the handler's transaction. A second transaction for the
// same key waits on the row lock and sees the record once the first commits.
import { endsWithin } from '../../core/base/waits.js';
import { PulseworkError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { RecordedOutcome } from '../../core/records/recorded-outcome.js';
import type { Clock } from '../../ports/clock.js';
import type { EffectAnswer, EffectStore, EffectTimes, EffectTransaction } from '../../ports/effect-store.js';
import type { ClaimAnswer } from '../../ports/idempotency-store.js';
import { STORE_DATABASE, type StoreDatabase } from '../../ports/store-database.js';
import { IdempotencyStatements, type RunStatement } from './idempotency-statements.js';
import type { PostgresClient, PostgresQuerier } from './postgres-client.js';
import type { PostgresDatabase } from './postgres-database.js';
import type { PostgresSettings } from './postgres-options.js';
import { isConflict, isCommitUnknown, postgresError } from './postgres-errors.js';

/** A constant owner is enough, because other transactions see the row only after its outcome is recorded. */
const OWNER = 'effects';
/** Delete expired rows after this many outcomes. Each pass can delete more rows than were added. */
const PURGE_EVERY = 100;
/** Close the connection if the server is unresponsive for this long. Closing also rolls back. */
const SILENCE_MS = seconds(5);
/**
 * Transaction-local settings. The commit must be durable, because the message is acknowledged afterwards. Any
 * `synchronous_commit` value other than `off` is kept.
 */
const SET_LOCAL_SETTINGS = `SELECT current_setting('lock_timeout') AS lock_timeout, set_config('lock_timeout', $1, true),
  CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) END`;
const RESTORE_LOCK_TIMEOUT = `SELECT set_config('lock_timeout', $1, true)`;

export class PostgresEffectStore implements EffectStore<PostgresQuerier> {
  readonly name: string;
  readonly [STORE_DATABASE]: StoreDatabase;
  readonly #database: PostgresDatabase;
  readonly #statements: IdempotencyStatements;
  readonly #clock: Clock;
  #committed = 0;

  constructor({ database, schema, clock }: PostgresSettings) {
    this.name = database.name;
    this[STORE_DATABASE] = database;
    this.#database = database;
    this.#clock = clock;
    this.#statements = new IdempotencyStatements(schema);
  }

  open(): Promise<void> {
    return this.#database.ready();
  }

  async begin(key: string, { ttlMs, waitMs }: EffectTimes): Promise<EffectAnswer<PostgresQuerier>> {
    const client = await this.#database.connect('beginning a transaction');
    const transaction = new PostgresTransaction(client, {
      store: this.name,
      clock: this.#clock,
      record: (run, outcome) => this.#statements.record(run, key, OWNER, outcome, ttlMs),
      committed: () => this.#purgePeriodically(),
    });
    const silence = this.#clock.setTimer(waitMs + SILENCE_MS, () => transaction.drop());
    try {
      const answer = await this.#claimIn(transaction, key, { ttlMs, waitMs });
      if (answer.kind === 'claimed') return { kind: 'begun', transaction };
      await transaction.rollback();
      return answer;
    } catch (error) {
      await transaction.rollback();
      const remainingMs = remainingMsOf(error, waitMs);
      if (remainingMs === undefined) throw error;
      return { kind: 'busy', remainingMs };
    } finally {
      silence.cancel();
    }
  }

  async #claimIn({ run }: PostgresTransaction, key: string, { ttlMs, waitMs }: EffectTimes): Promise<ClaimAnswer> {
    const doing = 'beginning a transaction';
    await run(doing, 'BEGIN', []);
    // A value of 0 would disable the timeout.
    const { rows } = await run(doing, SET_LOCAL_SETTINGS, [String(Math.max(1, Math.ceil(waitMs)))]);
    const answer = await this.#statements.claim(run, key, OWNER, ttlMs);
    await run(doing, RESTORE_LOCK_TIMEOUT, [rows[0]?.['lock_timeout']]);
    return answer;
  }

  /** Runs in the background. The next pass makes up for a failure. */
  #purgePeriodically(): void {
    this.#committed += 1;
    if (this.#committed % PURGE_EVERY !== 0) return;
    const run: RunStatement = (doing, text, values) => this.#database.query(doing, text, values);
    void this.#statements.remove(run).catch(() => undefined);
  }
}

/** Returns how long the key may stay locked, or undefined if the claim failed for another reason. */
function remainingMsOf(error: unknown, waitMs: number): number | undefined {
  if (!(error instanceof PulseworkError)) return undefined;
  // Under `repeatable read` or `serializable`, only a new transaction can see what was committed during the wait.
  if (isConflict(error.cause)) return 0;
  return error.code === 'STORE_LOCKED' ? waitMs : undefined;
}

interface TransactionParts {
  readonly store: string;
  readonly clock: Clock;
  readonly record: (run: RunStatement, outcome: RecordedOutcome) => Promise<boolean>;
  readonly committed: () => void;
}

class PostgresTransaction implements EffectTransaction<PostgresQuerier> {
  readonly #client: PostgresClient;
  readonly #parts: TransactionParts;
  #isLost = false;
  #ended = false;
  #committing = false;
  readonly #lost = (): void => void (this.#isLost = true);

  constructor(client: PostgresClient, parts: TransactionParts) {
    this.#client = client;
    this.#parts = parts;
    client.on('error', this.#lost);
  }

  get tx(): PostgresQuerier {
    return this.#client;
  }

  readonly run: RunStatement = async (doing, text, values) => {
    try {
      return await this.#client.query(text, values);
    } catch (error) {
      throw postgresError(this.#parts.store, doing, error);
    }
  };

  async commit(outcome: RecordedOutcome): Promise<void> {
    // This also fails if the handler swallowed a statement error, because PostgreSQL has aborted the transaction.
    if (!(await this.#parts.record(this.run, outcome))) throw this.#rolledBackByHandlerError();
    this.#committing = true;
    try {
      await this.#client.query('COMMIT');
    } catch (error) {
      this.#end(true);
      throw this.#commitError(error);
    }
    this.#end(this.#isLost);
    this.#parts.committed();
  }

  async rollback(): Promise<void> {
    if (this.#ended) return;
    // A COMMIT that is in flight cannot be rolled back.
    if (this.#committing) {
      this.drop();
      return;
    }
    const rolledBack = this.#client.query('ROLLBACK').then(
      () => this.#end(this.#isLost),
      () => this.drop(),
    );
    if (!(await endsWithin(this.#parts.clock, rolledBack, SILENCE_MS))) this.drop();
  }

  /** Closes the connection, which rejects its pending queries. */
  drop(): void {
    this.#end(true);
  }

  /** Converts the error from a failed COMMIT. */
  #commitError(thrown: unknown): PulseworkError {
    const known = postgresError(this.#parts.store, 'committing', thrown);
    if (!isCommitUnknown(thrown)) return known;
    return new PulseworkError(
      'STORE_COMMIT_UNKNOWN',
      `${known.message}; the next attempt checks whether the commit succeeded`,
      {
        cause: known.cause,
      },
    );
  }

  #end(destroy: boolean): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#client.off('error', this.#lost);
    this.#client.release(destroy);
  }

  #rolledBackByHandlerError(): PulseworkError {
    const rule =
      'the handler must not roll back its effects transaction; throw an error or return a failure outcome instead';
    return new PulseworkError('STORE_FAILED', `store "${this.#parts.store}": ${rule}`);
  }
}
