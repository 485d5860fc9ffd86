// Runs SQL as named prepared statements of `pg`, so that a connection does not parse and plan it for every call.
import { createHash } from 'node:crypto';
import { toError } from '../../core/base/errors.js';
import type { Clock } from '../../ports/clock.js';
import type { PostgresClient, PostgresPool, PostgresResult } from './postgres-client.js';
import type { PostgresConnection } from './postgres-connection.js';

/** A plan made for a small table scans it. PostgreSQL would keep that plan until the next ANALYZE, despite any growth. */
const MAX_QUERY_PLAN_AGE_MS = 1_000;
/** The statement does not exist, or exists already: the session was reset or replaced. */
const SESSION_CHANGED_SQLSTATES: readonly unknown[] = ['26000', '42P05'];

export class PreparedStatements {
  readonly #clock: Clock;
  readonly #statementNameBySql: Map<string, string> = new Map();
  readonly #plansResetMsByClient: WeakMap<PostgresClient, number> = new WeakMap();
  #isEnabled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async enableIfSupported(pool: PostgresPool, sharesSessions: () => Promise<boolean>): Promise<void> {
    // Only a pool from `pg` has this member. Other implementations accept nothing but SQL text.
    this.#isEnabled = 'Client' in pool && !(await sharesSessions().catch(() => true));
  }

  /** Stops preparing if `error` shows that sessions do not keep statements. @returns whether to retry the call */
  disableIfSessionChanged(error: unknown): boolean {
    const hasChanged = SESSION_CHANGED_SQLSTATES.includes(Reflect.get(toError(error), 'code'));
    if (hasChanged) this.#isEnabled = false;
    return hasChanged;
  }

  /** @param text one of a bounded set of statements, because connections never drop them */
  async query(connection: PostgresConnection, text: string, values: unknown[]): Promise<PostgresResult> {
    if (!this.#isEnabled) return connection.query(text, values);
    const nowMs = this.#clock.elapsedMs();
    const plannedMs = this.#plansResetMsByClient.get(connection.client);
    if (plannedMs === undefined || nowMs - plannedMs > MAX_QUERY_PLAN_AGE_MS) {
      this.#plansResetMsByClient.set(connection.client, nowMs);
      if (plannedMs !== undefined) await connection.query('DISCARD PLANS');
    }
    return connection.query({ name: this.#statementNameFor(text), text }, values);
  }

  /** A name always stands for the same SQL, even if another process prepared it. */
  #statementNameFor(text: string): string {
    const name =
      this.#statementNameBySql.get(text) ?? `pulsework_${createHash('sha256').update(text).digest('base64url')}`;
    this.#statementNameBySql.set(text, name);
    return name;
  }
}
