// Runs SQL as named prepared statements of `pg`, so that a connection does not parse and plan it for every call.
import { hash } from 'node:crypto';
import { toError } from '../../../core/base/errors.js';
import type { Clock } from '../../../ports/clock.js';
import { hasDriverQuery } from './pg-driver.js';
import { canPipeline, runPipeline, type PipelinedStatement, type PipelineTrailer } from './pipeline.js';
import type { PostgresClient, PostgresPool, PostgresResult } from './postgres-client.js';
import type { PostgresConnection } from './postgres-connection.js';
import { sqlState } from './postgres-errors.js';

/** A plan made for a small table scans it. PostgreSQL would keep that plan until the next ANALYZE, despite any growth. */
const MAX_QUERY_PLAN_AGE_MS = 1_000;
/** Planning costs more than running, so a quiet connection keeps its plans for this many statements. */
const MIN_QUERY_PLAN_USES = 50;
const MAX_QUIET_QUERY_PLAN_AGE_MS = 60_000;
/** The statement does not exist, or exists already: the session was reset or replaced. */
const SESSION_CHANGED_SQLSTATES: readonly unknown[] = ['26000', '42P05'];
/** A syntax error or a missing parameter: a pipeline was turned into SQL text, and did not run. */
const SENT_AS_TEXT_SQLSTATES: readonly unknown[] = ['42601', '42P02'];

type Statement = Omit<PipelinedStatement, 'name'>;

const BEGIN: Statement = { text: 'BEGIN ISOLATION LEVEL READ COMMITTED', values: [] };
const COMMIT: Statement = { text: 'COMMIT', values: [] };
/** A slow commit in any database of the server blocks every NOTIFY, and the answer to the write would wait with it. */
const LIMIT_NOTIFICATION_WAIT: Statement = { text: `SELECT set_config('lock_timeout', '50', true)`, values: [] };

/**
 * A SELECT that notifies in the round trip of a write, but after its commit, because PostgreSQL serializes the commits
 * of transactions that notify. It may be left out or fail, and its sender must then notify in a statement of its own.
 */
export interface TrailingNotification extends Statement {
  /** @param wasHeard whether the statement has returned a row */
  onSent(wasHeard: boolean): void;
}

/** Statements that share the round trip of a write. Each may be left out. */
export interface Riders {
  /** Follows the write in its transaction, and so sees its changes. */
  readonly followUp?: Statement | undefined;
  readonly notification?: TrailingNotification | undefined;
}

export class PreparedStatements {
  readonly #clock: Clock;
  readonly #statementNameBySql: Map<string, string> = new Map();
  readonly #plansByClient: WeakMap<PostgresClient, { readonly madeMs: number; uses: number }> = new WeakMap();
  #acceptsPipelines = false;
  #isEnabled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** False behind a pooler in transaction mode. */
  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  /** Whether the pool's clients accept more than SQL text. */
  get acceptsPipelines(): boolean {
    return this.#acceptsPipelines;
  }

  canPipeline({ client }: PostgresConnection, values: readonly unknown[]): boolean {
    return this.#acceptsPipelines && canPipeline(client, values);
  }

  /** Like `canPipeline`, but false if any code around `client.query` would receive the pipeline instead of SQL text. */
  canPipelineDirectly(connection: PostgresConnection, values: readonly unknown[]): boolean {
    return this.canPipeline(connection, values) && hasDriverQuery(connection.client);
  }

  /** RDS Proxy pins a connection that calls `set_config`, so a pooler gets a notification in a statement of its own. */
  canCarryRiders(connection: PostgresConnection, values: readonly unknown[], { followUp }: Riders): boolean {
    return (this.#isEnabled || followUp !== undefined) && this.canPipeline(connection, values);
  }

  async enableIfSupported(
    pool: PostgresPool,
    sharesSessions: () => Promise<boolean>,
    probePipeline: () => Promise<boolean>,
  ): Promise<void> {
    // Only a pool from `pg` has this member. Other implementations accept nothing but SQL text.
    if (!('Client' in pool)) return;
    this.#isEnabled = !(await sharesSessions().catch(() => true));
    // Behind a pooler, releases before 1.6 sent only SQL text, and a wrapper around the clients may rely on that.
    this.#acceptsPipelines = this.#isEnabled || (await probePipeline().catch(() => false));
  }

  /** Stops preparing if `error` shows that sessions do not keep statements. @returns whether to retry the call */
  disableIfSessionChanged(error: unknown): boolean {
    const hasChanged = SESSION_CHANGED_SQLSTATES.includes(Reflect.get(toError(error), 'code'));
    if (hasChanged) this.#isEnabled = false;
    return hasChanged;
  }

  /**
   * Stops pipelining if `error` shows that a patch of the driver needs SQL text. Such a patch passes the probe if it acts
   * only during the application's requests.
   * @returns whether to repeat the transaction
   */
  disablePipelinesIfRejected(error: unknown): boolean {
    const needsText = error instanceof TypeError || SENT_AS_TEXT_SQLSTATES.includes(sqlState(error));
    if (needsText) this.#acceptsPipelines = false;
    return needsText;
  }

  /** @param text one of a bounded set of statements, because connections never drop them */
  async query(connection: PostgresConnection, text: string, values: unknown[]): Promise<PostgresResult> {
    if (!this.#isEnabled) return connection.query(text, values);
    if (this.#needsNewPlans(connection.client)) await connection.query('DISCARD PLANS');
    return connection.query({ name: this.#statementNameFor(text), text }, values);
  }

  /**
   * Runs a transaction in one round trip. Requires `canPipeline`. Behind a pooler, the statements
   * have no names, so they leave nothing in the session.
   * @returns the rows of `last`
   */
  async transaction(
    connection: PostgresConnection,
    setUp: readonly Statement[],
    last: Statement & Riders & { readonly isPrepared: boolean },
  ): Promise<PostgresResult> {
    if (this.#isEnabled && this.#needsNewPlans(connection.client)) await connection.query('DISCARD PLANS');
    const named = (statement: Statement): PipelinedStatement => this.#named(statement);
    const main = last.isPrepared ? named(last) : { ...last, name: '' };
    const trailer = this.#isEnabled && last.notification !== undefined ? this.#toTrailer(last.notification) : undefined;
    const { followUp } = last;
    const hasFollowUp = followUp !== undefined && this.canPipeline(connection, [...last.values, ...followUp.values]);
    const body = hasFollowUp ? [main, named(followUp)] : [main];
    try {
      return await runPipeline(connection, [named(BEGIN), ...setUp.map(named), ...body, named(COMMIT)], main, {
        trailer,
      });
    } catch (error) {
      await connection.rollback();
      throw error;
    }
  }

  /** Commits a short transaction that was not pipelined, if possible in one round trip with its notification. */
  async commit(connection: PostgresConnection, notification: TrailingNotification | undefined): Promise<void> {
    // A wrapper that sends only SQL text would commit without an error, and lose the notification.
    if (notification === undefined || !this.#isEnabled || !this.canPipelineDirectly(connection, notification.values)) {
      return connection.commit();
    }
    const commit = this.#named(COMMIT);
    await runPipeline(connection, [commit], commit, { trailer: this.#toTrailer(notification) });
  }

  /**
   * Runs statements in one round trip, and leaves their transaction open. Requires `canPipeline`. Their plans are never
   * renewed, so none of them may search a table.
   * @returns the rows of `last`
   */
  pipeline(
    connection: PostgresConnection,
    setUp: readonly Statement[],
    last: Statement,
    timeoutMs?: number,
  ): Promise<PostgresResult> {
    const main = this.#named(last);
    return runPipeline(connection, [...setUp.map((statement) => this.#named(statement)), main], main, { timeoutMs });
  }

  #toTrailer(notification: TrailingNotification): PipelineTrailer {
    return {
      statements: [this.#named(LIMIT_NOTIFICATION_WAIT), this.#named(notification)],
      onCommitted: (hasRows) => notification.onSent(hasRows),
    };
  }

  #named({ text, values, onRows }: Statement): PipelinedStatement {
    // `pg` keeps its own list of the statements that it has prepared, so these need other names.
    return { name: this.#isEnabled ? `${this.#statementNameFor(text)}_p` : '', text, values, onRows };
  }

  /** Counts one use of the connection's plans. */
  #needsNewPlans(client: PostgresClient): boolean {
    const nowMs = this.#clock.elapsedMs();
    const plans = this.#plansByClient.get(client) ?? { madeMs: nowMs, uses: 0 };
    plans.uses += 1;
    const maxAgeMs = plans.uses < MIN_QUERY_PLAN_USES ? MAX_QUIET_QUERY_PLAN_AGE_MS : MAX_QUERY_PLAN_AGE_MS;
    const isOld = nowMs - plans.madeMs > maxAgeMs;
    this.#plansByClient.set(client, isOld ? { madeMs: nowMs, uses: 0 } : plans);
    return isOld;
  }

  /** A name always stands for the same SQL, even if another process prepared it. */
  #statementNameFor(text: string): string {
    const name = this.#statementNameBySql.get(text) ?? `pulsework_${hash('sha256', text, 'base64url')}`;
    this.#statementNameBySql.set(text, name);
    return name;
  }
}
