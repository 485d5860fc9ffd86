// A PostgreSQL behind a delayed link, whose commits wait for a synchronous standby behind another.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { launchPgBouncer, pgbouncerProblem } from '../../test/support/servers/postgres/pgbouncer-process.js';
import { PostgresServer, postgresMissing } from '../../test/support/servers/postgres/postgres-server.js';

const ROUND_TRIP_MS = 1;
const COMMIT_MS = 3;
/** The deadlock detector would otherwise run for waits that are short in normal time. */
const SETTINGS = { max_connections: '800', deadlock_timeout: '60s' };
const POOLER_SETTINGS = 'pool_mode = transaction\ndefault_pool_size = 20\nmax_client_conn = 2000';

export function serversMissing(needsPooler: boolean): string | undefined {
  return postgresMissing() ?? (needsPooler ? pgbouncerProblem() : undefined);
}

/** Both servers stop when this process ends. */
export class DistantPostgres {
  readonly #primary: PostgresServer;
  /** Zero switches the delays off. */
  #slowdown = 0;

  private constructor(primary: PostgresServer) {
    this.#primary = primary;
  }

  static async start(): Promise<DistantPostgres> {
    const [primary, standby] = await Promise.all([PostgresServer.start(SETTINGS), PostgresServer.start(SETTINGS)]);
    const postgres = new DistantPostgres(primary);
    // Neither the servers nor the links keep this process alive.
    const keepAlive = setInterval(() => undefined, 1_000);
    await standby.follow({ url: await startLink(primary.url, () => COMMIT_MS * postgres.#slowdown) });
    clearInterval(keepAlive);
    await postgres.#query(`ALTER SYSTEM SET synchronous_standby_names = '*'`);
    await postgres.#query('SELECT pg_reload_conf()');
    while ((await postgres.#query(`SELECT FROM pg_stat_replication WHERE sync_state = 'sync'`)).rowCount === 0) {
      await sleep(20);
    }
    return postgres;
  }

  /** Runs `use` on a new database. Its delays begin with the call of `startDelays`, so that workers start quickly. */
  async withDatabase<T>(
    hasPooler: boolean,
    use: (url: string, startDelays: (slowdown: number) => void) => Promise<T>,
  ): Promise<T> {
    await this.#query('CREATE DATABASE bench');
    const cleanUps: (() => void)[] = [];
    try {
      const direct = new URL('/bench', this.#primary.url).href;
      const front = hasPooler ? await launchPgBouncer(direct, POOLER_SETTINGS, (each) => cleanUps.push(each)) : direct;
      const url = await startLink(front, () => ROUND_TRIP_MS * this.#slowdown);
      return await use(url, (slowdown) => (this.#slowdown = slowdown));
    } finally {
      this.#slowdown = 0;
      for (const cleanUp of cleanUps) cleanUp();
      await this.#query('DROP DATABASE bench WITH (FORCE)');
    }
  }

  async #query(sql: string): Promise<pg.QueryResult> {
    const client = new pg.Client(this.#primary.url);
    await client.connect();
    try {
      return await client.query(sql);
    } finally {
      await client.end();
    }
  }
}

/** Delays only the answers, because a timer cannot wait for half a millisecond. @returns the URL of the link */
async function startLink(serverUrl: string, delayMs: () => number): Promise<string> {
  const url = new URL(serverUrl);
  const target = { host: url.hostname, port: Number(url.port), noDelay: true };
  const link = createServer({ noDelay: true }, (client) => {
    const server = connect(target);
    client.pipe(server);
    forwardLate(server, client, delayMs);
    for (const socket of [client, server]) socket.unref().on('error', () => socket.destroy());
    client.on('close', () => server.destroy());
  });
  await once(link.unref().listen(0, '127.0.0.1'), 'listening');
  url.port = String((link.address() as AddressInfo).port);
  return url.href;
}

/** Keeps the order of the bytes when the delay changes. */
function forwardLate(from: Socket, to: Socket, delayMs: () => number): void {
  let last: Promise<unknown> = Promise.resolve();
  const later = (act: () => unknown): void => {
    last = Promise.all([last, delayMs() > 0 && sleep(delayMs())]).then(act);
  };
  from.on('data', (chunk: Buffer) => later(() => to.write(chunk)));
  from.on('close', () => later(() => to.end()));
}
