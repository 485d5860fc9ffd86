// The shop's PostgreSQL with an asynchronous replica. The address stays the same when a replica is promoted.
import pg from 'pg';
import { PostgresServer } from '../../support/servers/postgres/postgres-server.js';
import { until } from './until.js';

export class Database {
  /** Its address leads to whichever server is the primary. */
  readonly #first: PostgresServer;
  readonly #replicas: PostgresServer[] = [];
  #primary: PostgresServer;

  private constructor(first: PostgresServer) {
    this.#first = first;
    this.#primary = first;
  }

  static async start(): Promise<Database> {
    const database = new Database(await PostgresServer.start());
    await database.query('CREATE TABLE orders (id text, cents int); CREATE TABLE counted (id text)');
    return database;
  }

  get url(): string {
    return this.#first.url;
  }

  query<Row extends pg.QueryResultRow>(sql: string): Promise<Row[]> {
    return this.#withClient(async (client) => (await client.query<Row>(sql)).rows);
  }

  /** No handler can record an order during `action`. */
  withOrdersLocked(action: () => Promise<void>): Promise<void> {
    return this.#withClient((client) => client.query('BEGIN; LOCK orders IN SHARE MODE').then(action));
  }

  async #withClient<T>(use: (client: pg.Client) => Promise<T>): Promise<T> {
    const client = new pg.Client({ connectionString: this.url });
    await client.connect();
    try {
      return await use(client);
    } finally {
      await client.end();
    }
  }

  async addReplica(): Promise<void> {
    const replica = await PostgresServer.start();
    this.#replicas.push(replica);
    await replica.follow(this.#first);
  }

  async waitForReplica(): Promise<void> {
    const [now] = await this.query<{ lsn: string }>('SELECT pg_current_wal_lsn() AS lsn');
    const caughtUp = `SELECT FROM pg_stat_replication WHERE replay_lsn >= '${now!.lsn}'`;
    await until('a replica that has caught up', async () => (await this.query(caughtUp)).length > 0);
  }

  /** From now on, the replica lags. */
  cutOffReplica(): Promise<void> {
    return this.#replicas.at(-1)!.crash();
  }

  crashPrimary(): Promise<void> {
    return this.#primary.crash();
  }

  async promoteReplica(): Promise<void> {
    this.#primary = this.#replicas.at(-1)!;
    await this.#primary.takeOver(this.#first);
  }

  async stop(): Promise<void> {
    await Promise.all([this.#first, ...this.#replicas].map((server) => server.stop()));
  }
}
