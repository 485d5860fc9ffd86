// The transaction of one handler run or step attempt on PostgreSQL, from its claim to the release of its connection.
import { PulseworkError } from '../../../core/base/errors.js';
import type { RecordedOutcome } from '../../../core/records/recorded-outcome.js';
import { rolledBackByHandlerError } from '../../../ports/effect-errors.js';
import type { EffectTransaction } from '../../../ports/effect-store.js';
import { createClientView } from '../database/client-view.js';
import { attachLateChannels, detachLateChannels } from '../database/late-notifications.js';
import type { PostgresQuerier } from '../database/postgres-client.js';
import type { PostgresConnection } from '../database/postgres-connection.js';
import { isCommitOutcomeUnknown, toPostgresStoreError } from '../database/postgres-errors.js';
import type { RunStatement, TransactionStatus } from './idempotency-statements.js';
import { LateStatements, sendOnClient, type LateStatementDependencies } from './late-statements.js';

interface TransactionDependencies extends LateStatementDependencies {
  readonly storeName: string;
  readonly recordOutcome: (run: RunStatement, outcome: RecordedOutcome) => Promise<TransactionStatus>;
  readonly onCommitted: () => void;
}

export class PostgresTransaction implements EffectTransaction<PostgresQuerier> {
  followsUserCommit = false;
  readonly tx: PostgresQuerier;
  readonly isTxUnique = true;
  readonly #connection: PostgresConnection;
  readonly #deps: TransactionDependencies;
  readonly #lateChannels: Set<string> = new Set();
  readonly #lateStatements: LateStatements;
  /** The statements of an aborted transaction are not late. They fail on its closed connection. */
  #state: 'open' | 'ended' | 'aborted' = 'open';
  #isCommitting = false;

  constructor(connection: PostgresConnection, deps: TransactionDependencies) {
    this.#connection = connection;
    this.#deps = deps;
    this.#lateStatements = new LateStatements(deps);
    this.tx = this.#createView(this.#lateStatements);
  }

  /** Bound, because a user's wrapper cannot know this member and may call it with itself as `this`. */
  readonly onLateStatement = (listener: (ended: Promise<void>) => void): void => {
    this.#lateStatements.listener = listener;
  };

  deferNotifications(): void {
    attachLateChannels(this.tx, this.#lateChannels);
  }

  async commit(outcome: RecordedOutcome): Promise<void> {
    this.#beginToEnd();
    const run: RunStatement = (doing, text, values) =>
      this.#connection.query(text, values).catch((error: unknown) => {
        throw toPostgresStoreError(this.#deps.storeName, doing, error);
      });
    // This also fails if the handler swallowed a statement error, because PostgreSQL has aborted the transaction.
    const status = await this.#deps.recordOutcome(run, outcome);
    if (status === 'aborted') throw rolledBackByHandlerError(this.#deps.storeName);
    this.#isCommitting = true;
    try {
      await this.#connection.commit();
    } catch (error) {
      this.#connection.close();
      throw this.#toCommitError(error);
    }
    this.#lateStatements.reportEnd('committed');
    await this.#notifyAndRelease();
    this.#deps.onCommitted();
  }

  async rollback(): Promise<void> {
    this.#beginToEnd();
    // A COMMIT that is in flight cannot be rolled back.
    if (this.#isCommitting) this.#connection.close();
    await this.#connection.rollback();
    this.#lateStatements.reportEnd(this.#isCommitting ? 'unknown' : 'rolled back');
    // The handler may have sent its own COMMIT.
    await this.#notifyAndRelease();
  }

  abort(): void {
    if (this.#state === 'open') this.#state = 'aborted';
    this.#connection.abort(new Error('the handler timed out'));
  }

  #createView(lateStatements: LateStatements): PostgresQuerier {
    return createClientView(this.#connection.client, (...args) =>
      this.#state === 'ended' ? lateStatements.query(args) : sendOnClient(this.#connection, args),
    );
  }

  /**
   * From here on, a statement is late. If it ran between the outcome's record and the COMMIT, its failure would turn the
   * COMMIT into a rollback, which the server does not report as an error.
   */
  #beginToEnd(): void {
    if (this.#state === 'open') this.#state = 'ended';
    detachLateChannels(this.tx, this.#lateChannels);
  }

  /** Waits, because a shutdown stops the relay once the handlers have ended. The relay's slow poll makes up for a failure. */
  async #notifyAndRelease(): Promise<void> {
    for (const channel of this.#lateChannels) await this.#connection.tryNotify(channel);
    this.#connection.release();
  }

  /** Converts the error from a failed COMMIT. */
  #toCommitError(thrown: unknown): PulseworkError {
    const known = toPostgresStoreError(this.#deps.storeName, 'committing', thrown);
    if (!isCommitOutcomeUnknown(thrown)) return known;
    return new PulseworkError(
      'STORE_COMMIT_UNKNOWN',
      `${known.message}; the next attempt checks whether the commit succeeded`,
      {
        cause: known.cause,
      },
    );
  }
}
