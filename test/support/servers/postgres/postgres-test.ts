// `test` with a `postgres` fixture. Without PostgreSQL, tests that use the fixture are skipped with the reason.
import { randomBytes } from 'node:crypto';
import pg from 'pg';
import { expect, inject, test as base } from 'vitest';
import { requirePostgres, type ProvidedPostgres } from './required-postgres.js';

export interface PostgresFixtures {
  readonly postgres: PostgresPlace;
}

/** One test's schema on the shared server. The schema does not exist at first, and is dropped after the test. */
export class PostgresPlace {
  readonly url: string;
  readonly schema = `test_${randomBytes(6).toString('hex')}`;
  /** For the test's own statements and stores. */
  readonly pool: pg.Pool;
  readonly #pools: pg.Pool[] = [];
  readonly #roles: string[] = [];

  constructor(url: string) {
    this.url = url;
    this.pool = this.newPool();
  }

  newPool(options: pg.PoolConfig = {}): pg.Pool {
    const pool = new pg.Pool({ connectionString: this.url, application_name: this.schema, ...options });
    // Tests cut connections, also those that they have taken from the pool.
    pool.on('error', () => undefined);
    pool.on('connect', (client) => client.on('error', () => undefined));
    this.#pools.push(pool);
    return pool;
  }

  /** Creates a role that can only log in, and returns its name and connection URL. */
  async newRole(): Promise<{ readonly role: string; readonly url: string }> {
    const role = `test_${randomBytes(6).toString('hex')}`;
    const password = randomBytes(8).toString('hex');
    await this.pool.query(`CREATE ROLE ${role} LOGIN PASSWORD '${password}'`);
    this.#roles.push(role);
    const url = new URL(this.url);
    url.username = role;
    url.password = password;
    return { role, url: url.href };
  }

  /**
   * Resolves once `count` connections are waiting for a lock.
   * @param name their `application_name`, by default that of this test's pools
   */
  async waiting(count: number, name = this.schema): Promise<void> {
    const sql = `SELECT count(*)::integer AS count FROM pg_stat_activity WHERE application_name = $1 AND wait_event_type = 'Lock'`;
    const found = async () => (await this.pool.query<{ count: number }>(sql, [name])).rows[0]?.count;
    await expect.poll(found).toBe(count);
  }

  async end(): Promise<void> {
    // Not from a pool, which could hand out one of the connections that are terminated here.
    const cleaner = new pg.Client({ connectionString: this.url });
    await cleaner.connect();
    // A test that failed may have left a transaction open.
    await cleaner.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE $1', [
      `${this.schema}%`,
    ]);
    await cleaner.query(`DROP SCHEMA IF EXISTS ${this.schema} CASCADE`);
    for (const role of this.#roles) await cleaner.query(`DROP OWNED BY ${role}; DROP ROLE ${role}`);
    await cleaner.end();
    // Not awaited, because `end` hangs if a failed test has not released a connection.
    for (const pool of this.#pools) if (!pool.ended) void pool.end();
  }
}

export const test = base.extend<PostgresFixtures>({
  postgres: async ({ skip }, use) => {
    const { url, missing } = provided();
    if (url === undefined) return skip(missing ?? 'PostgreSQL is unavailable');
    const place = new PostgresPlace(url);
    await use(place);
    await place.end();
  },
});

function provided(): ProvidedPostgres {
  const postgres = inject('postgres') as ProvidedPostgres | undefined;
  if (postgres !== undefined) return postgres;
  const missing = 'PostgreSQL is unavailable because the global setup of the "postgres" project did not run';
  requirePostgres(missing);
  return { url: undefined, missing };
}
