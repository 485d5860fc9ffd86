// `workflow-load`: the cost of timers and limits on PostgreSQL, a large `flow.map`, and a burst of limited starts.
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import type { Campaign } from '../campaign.js';
import { LoadSite, inParallel, until } from './load-site.js';

const JOB = { name: 'job', version: 1, input: z.number() };
const SAMPLES = 100;

async function statementsPerTimer(url: string, workers: number) {
  await using site = new LoadSite(url);
  let fired = 0;
  const job = defineWorkflow({
    ...JOB,
    run: (flow, atMs) => flow.sleep('wait', new Date(atMs)).then(() => flow.step('send', () => ++fired)),
  });
  const workflows = await site.startWorkers(workers, [job]);
  const fromMs = Date.now() + 10_000;
  await inParallel(SAMPLES, 8, (n) => workflows.start(job, { id: `${n}`, input: fromMs + n * 150 }));
  await until(() => Date.now() > fromMs - 200);
  return (await site.costOf(() => until(() => fired === SAMPLES))).statements / SAMPLES;
}

/** Replaces scattered holders one at a time, so that no two share a turn of the limiter. */
async function walPerWorkflow(url: string, holders: number) {
  await using site = new LoadSite(url);
  let begun = 0;
  const job = defineWorkflow({
    ...JOB,
    limits: { concurrency: holders },
    run: (flow) => flow.step('begin', () => ++begun).then(() => flow.signal('go')),
  });
  const workflows = await site.startWorkers(2, [job]);
  const start = (n: number) => workflows.start(job, { id: `${n}`, input: n });
  await inParallel(holders, 50, start);
  await until(() => begun === holders);
  const replace = async (n: number) => {
    await start(holders + n);
    await workflows.signal(job, `${(n * 37) % holders}`, 'go');
    await until(() => begun > holders + n);
  };
  return (await site.costOf(() => inParallel(SAMPLES, 1, replace))).walBytes / SAMPLES;
}

/** Each case returns whether it passed, and its figures. */
const CASES: Record<string, (url: string, starts: number) => Promise<readonly [boolean, string]>> = {
  async timers(url) {
    const few = await statementsPerTimer(url, 2);
    const many = await statementsPerTimer(url, 20);
    return [many <= 2 * few, `${few} statements per timer with 2 workers, and ${many} with 20`];
  },
  async holders(url) {
    const few = await walPerWorkflow(url, 200);
    const many = await walPerWorkflow(url, 2_000);
    return [many <= 2 * few, `${few} bytes of WAL per workflow with 200 holders, and ${many} with 2,000`];
  },
  async map(url) {
    await using site = new LoadSite(url);
    await site.pool.query('CREATE TABLE item (n int)');
    const insert = (n: number) => site.pool.query('INSERT INTO item SELECT $1 FROM pg_sleep(0.005)', [n]).then(() => n);
    const job = defineWorkflow({
      ...JOB,
      run: (flow, length) =>
        flow.map(
          'insert',
          Array.from({ length }, (_, n) => n),
          insert,
          { concurrency: 100 },
        ),
    });
    await (await (await site.startWorkers(1, [job])).start(job, { id: 'map', input: 10_000 })).result();
    const { rows } = await site.pool.query<{ n: number }>('SELECT n FROM item ORDER BY n');
    return [
      rows.length === 10_000 && rows.every(({ n }, index) => n === index),
      `10,000 items wrote ${rows.length} rows`,
    ];
  },
  async burst(url, starts) {
    await using site = new LoadSite(url);
    let done = 0;
    const job = defineWorkflow({
      ...JOB,
      limits: { perKey: { key: String, concurrency: 100 } },
      run: (flow, tenant) => flow.step('work', () => tenant === 0 && ++done),
    });
    const workflows = await site.startWorkers(2, [job]);
    const startedMs = Date.now();
    await inParallel(starts, 50, (n) => workflows.start(job, { id: `${n}`, input: 0 }));
    const otherMs = Date.now();
    await (await workflows.start(job, { id: 'other', input: 1 })).result();
    const waitedMs = Date.now() - otherMs;
    const left = starts - done;
    await until(() => done >= starts);
    return [
      left > 100,
      `${starts} starts drained in ${Date.now() - startedMs} ms; another key took ${waitedMs} ms and overtook ${left}`,
    ];
  },
};

export const workflowLoadCampaign: Campaign = {
  name: 'workflow-load',
  says: 'measures timers, limits, flow.map and a burst on PostgreSQL; ten times the size may double the unit cost',
  defaultRuns: 1,
  runLimitMs: 1_800_000,
  choices: { case: ['all', ...Object.keys(CASES)], starts: ['100000', '10000'] },
  setUp: async () => postgresMissing(),
  async run(_seed, _minutes, { case: chosen = 'all', starts }) {
    const server = await PostgresServer.start({
      shared_preload_libraries: 'pg_stat_statements',
      max_connections: '300',
      shared_buffers: '256MB',
      full_page_writes: 'off',
    });
    const problems: string[] = [];
    try {
      for (const [name, run] of Object.entries(CASES).filter(([each]) => chosen === 'all' || chosen === each)) {
        const [hasPassed, figures] = await run(server.url, Number(starts));
        console.log(`${name}: ${figures}`);
        if (!hasPassed) problems.push(figures);
      }
      return problems;
    } finally {
      await server.stop();
    }
  },
};
