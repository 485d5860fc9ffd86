// A PostgreSQL primary whose commits wait for a synchronous standby.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { PostgresServer } from './postgres-server.js';

export class ReplicatedPostgres {
  readonly #primary: PostgresServer;
  readonly #standby: PostgresServer;

  private constructor(primary: PostgresServer, standby: PostgresServer) {
    this.#primary = primary;
    this.#standby = standby;
  }

  static async start(): Promise<ReplicatedPostgres> {
    const [primary, standby] = await Promise.all([PostgresServer.start(), PostgresServer.start()]);
    await standby.follow(primary);
    const admin = new pg.Client({ connectionString: primary.url });
    await admin.connect();
    await admin.query(`ALTER SYSTEM SET synchronous_standby_names = '*'`);
    await admin.query('SELECT pg_reload_conf()');
    while ((await admin.query(`SELECT FROM pg_stat_replication WHERE sync_state = 'sync'`)).rowCount === 0) {
      await sleep(20);
    }
    await admin.end();
    return new ReplicatedPostgres(primary, standby);
  }

  /** Leads to the primary, and after `failOver` to the promoted standby. */
  get url(): string {
    return this.#primary.url;
  }

  cutOffStandby(): Promise<void> {
    return this.#standby.crash();
  }

  /** Loses everything that the primary has written since `cutOffStandby`. */
  async failOver(): Promise<void> {
    await this.#primary.crash();
    await this.#standby.takeOver(this.#primary);
  }

  async stop(): Promise<void> {
    await Promise.all([this.#primary.stop(), this.#standby.stop()]);
  }
}
