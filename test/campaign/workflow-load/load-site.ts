// Workers with default options on one PostgreSQL server, and meters for their cost.
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Runtime, consoleLogger } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { Workflows, type WorkflowsOptions } from 'pulsework/workflow';

export class LoadSite {
  /** The first worker's store shares it. */
  readonly pool: pg.Pool;
  readonly #schema = `load_${randomBytes(4).toString('hex')}`;
  readonly #url: string;
  readonly #pools: pg.Pool[] = [];
  readonly #runtimes: Runtime[] = [];

  constructor(url: string) {
    this.#url = url;
    this.pool = this.#newPool();
  }

  /** @returns the first worker */
  async startWorkers(count: number, definitions: WorkflowsOptions['definitions']) {
    const { broker } = embedded();
    const workers: Workflows[] = [];
    for (let index = 0; index < count; index++) {
      const runtime = await Runtime.start({
        transport: embedded({ broker }),
        handlers: [],
        logger: consoleLogger({ level: 'error' }),
      });
      this.#runtimes.push(runtime);
      const store = postgresWorkflowStore({ pool: index === 0 ? this.pool : this.#newPool(), schema: this.#schema });
      workers.push(await Workflows.start({ runtime, store, definitions }));
    }
    return workers[0]!;
  }

  async costOf(work: () => Promise<unknown>) {
    await this.pool.query('CREATE EXTENSION IF NOT EXISTS pg_stat_statements; SELECT pg_stat_statements_reset()');
    await work();
    const { rows } = await this.pool.query<{ statements: number; walBytes: number }>(
      'SELECT sum(calls)::float8 AS statements, sum(wal_bytes)::float8 AS "walBytes" FROM pg_stat_statements',
    );
    return rows[0]!;
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.#runtimes.map((runtime) => runtime.drain()));
    await Promise.all(this.#pools.map((pool) => pool.end()));
  }

  #newPool() {
    const pool = new pg.Pool({ connectionString: this.#url }).on('error', () => undefined);
    this.#pools.push(pool);
    return pool;
  }
}

/** The campaign's time limit ends a wait that never succeeds. */
export async function until(isMet: () => boolean) {
  while (!isMet()) await sleep(20);
}

export async function inParallel(count: number, width: number, work: (n: number) => Promise<unknown>) {
  let next = 0;
  await Promise.all(
    Array.from({ length: width }, async () => {
      while (next < count) await work(next++);
    }),
  );
}
