// Runs the statements that arrive on a guarded `tx` after its transaction has ended. Each has a transaction of its own,
// which commits only if the first one did.
//
// They are not rejected, because nobody may await them. An unhandled rejection would end the process, and do so again at
// each redelivery.
import { toError } from '../../../core/base/errors.js';
import { deferred, type Deferred } from '../../../core/base/waits.js';
import { COMMIT_DURABLY_SQL } from '../database/commit-safety.js';
import type { PostgresResult } from '../database/postgres-client.js';
import { beginLongTransactionSql, type PostgresConnection } from '../database/postgres-connection.js';

export type TransactionEnd = 'committed' | 'rolled back' | 'unknown';

type Callback = (error: Error | null, result?: unknown) => void;

/** A query of `pg` that speaks the protocol itself, such as a cursor or a COPY. It reports its own results. */
interface CustomQuery {
  callback?: Callback | undefined;
  /** Set on a readable stream that was destroyed before its end. */
  readonly readableAborted?: boolean;
  submit(connection: unknown): void;
  handleError?(error: Error): void;
}

export interface LateStatementDependencies {
  readonly connect: () => Promise<PostgresConnection>;
  /** Whether the first transaction has committed. */
  readonly isClaimCommitted: () => Promise<boolean>;
  readonly yieldToEventLoop: () => Promise<void>;
}

export class LateStatements {
  /** See `EffectTransaction.onLateStatement`. */
  listener: ((ended: Promise<void>) => void) | undefined;
  readonly #deps: LateStatementDependencies;
  readonly #firstTransactionEnd: Deferred<TransactionEnd> = deferred();
  /** The statements keep their order, and hold one connection at a time. */
  #lastTurn: Promise<unknown> = Promise.resolve();

  constructor(deps: LateStatementDependencies) {
    this.#deps = deps;
  }

  /** Lets the statements run. Only the first call counts. */
  reportEnd(end: TransactionEnd): void {
    this.#firstTransactionEnd.resolve(end);
  }

  /** Accepts and returns what `query` of a `pg` client does. */
  query(args: readonly unknown[]): unknown {
    const [statement, ...rest] = args;
    const lastCallback = rest.find(isCallback);
    if (isCustomQuery(statement)) {
      if (lastCallback !== undefined) statement.callback ??= lastCallback;
      this.#submit(statement);
      return statement;
    }
    // The statement is sent later, when the caller may have reused its config or emptied its arrays.
    const { config, callback: configCallback } = splitOffCallback(copyConfig(statement));
    const values = rest.filter((each) => !isCallback(each)).map(copyArrays);
    const result = this.#enqueue((connection) => sendOnClient(connection, [config, ...values]));
    const callback = lastCallback ?? configCallback;
    if (callback === undefined) return result;
    void result.then((value) => callback(null, value), callback);
    return undefined;
  }

  #submit(query: CustomQuery): void {
    let isWaiting = true;
    const result = this.#enqueue((connection) => {
      // A stream that was destroyed while it waited would never close its cursor, which would keep the connection.
      if (query.readableAborted !== true) void sendOnClient(connection, [query]);
      isWaiting = false;
      // This waits in the queue until the query has ended, and fails if the query did.
      return connection.query('SELECT');
    });
    result.catch((error: unknown) => {
      if (isWaiting) query.handleError?.(toError(error));
    });
  }

  #enqueue(send: (connection: PostgresConnection) => Promise<PostgresResult>): Promise<PostgresResult> {
    const turn = this.#lastTurn.then(() => this.#runInOwnTransaction(send));
    this.#lastTurn = turn.catch(() => undefined);
    // The caller gets the time to send its next statement, so that a shutdown waits for that one too.
    const ended = this.#lastTurn.then(this.#deps.yieldToEventLoop);
    this.listener?.(ended);
    // A new promise, so that an error which the caller ignores is still reported as unhandled.
    return turn.then((result) => result);
  }

  async #runInOwnTransaction(
    send: (connection: PostgresConnection) => Promise<PostgresResult>,
  ): Promise<PostgresResult> {
    const end = await this.#firstTransactionEnd.promise;
    const commits = end === 'unknown' ? await this.#deps.isClaimCommitted() : end === 'committed';
    const connection = await this.#deps.connect();
    try {
      await connection.query(beginLongTransactionSql());
      const { rows } = await connection.query(`SELECT txid_current()::text AS id, ${COMMIT_DURABLY_SQL}`);
      connection.keepTransactionAlive(String(rows[0]?.['id']));
      const result = await send(connection);
      await (commits ? connection.commit() : connection.rollback());
      return result;
    } catch (error) {
      await connection.rollback();
      throw error;
    } finally {
      connection.release();
    }
  }
}

/** Passes a user's arguments to the driver unchanged. */
export function sendOnClient({ client }: PostgresConnection, args: readonly unknown[]): Promise<PostgresResult> {
  return client.query(...(args as [text: string, values?: unknown[]]));
}

function isCallback(value: unknown): value is Callback {
  return typeof value === 'function';
}

function isCustomQuery(value: unknown): value is CustomQuery {
  return typeof value === 'object' && value !== null && 'submit' in value && typeof value.submit === 'function';
}

/** An instance of a class is not copied, because a getter may compute its text. */
function copyConfig(statement: unknown): unknown {
  if (typeof statement !== 'object' || statement === null) return statement;
  if (Reflect.getPrototypeOf(statement) !== Object.prototype) return statement;
  // A spread would drop the members that are not enumerable.
  return Object.fromEntries(Reflect.ownKeys(statement).map((key) => [key, copyArrays(Reflect.get(statement, key))]));
}

/** Avoids `map`, which would call the constructor of a subclass. */
function copyArrays(value: unknown): unknown {
  return Array.isArray(value) ? Array.from(value, copyArrays) : value;
}

/** `pg` also accepts a callback in the statement's config. */
function splitOffCallback(statement: unknown): { readonly config: unknown; readonly callback?: Callback } {
  const isConfig = typeof statement === 'object' && statement !== null;
  if (!isConfig || !('callback' in statement) || !isCallback(statement.callback)) return { config: statement };
  return { config: { ...statement, callback: undefined }, callback: statement.callback };
}
