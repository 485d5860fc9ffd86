// PostgreSQL crashes under load, and loses every commit that did not wait for the disk.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { PulseworkError, Runtime, consoleLogger } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { WorkflowClient, Workflows, defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';
import { systemClock } from '../../../src/system/system-clock.js';
import { scattered } from '../../support/seeded.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import type { Campaign } from '../campaign.js';

/** A commit that does not wait for the disk stays in the server's memory. */
const FORGETFUL = { wal_writer_delay: '10000', wal_writer_flush_after: '1GB', bgwriter_lru_maxpages: '0' };
const SHAPES = ['steps', 'signal', 'child'] as const;
const CALLERS_PER_SHAPE = 4;
const CRASHES_UNDER_LOAD = 3;
const STEPS = 3;
const totals = { crashes: 0, workflows: 0 };

interface World {
  readonly newStore: () => WorkflowStore;
  readonly newRuntime: () => Promise<Runtime>;
  readonly crash: () => Promise<void>;
}

export const databaseCrashesCampaign: Campaign = {
  name: 'database-crashes',
  says: 'PostgreSQL crashes under load: no workflow has two owners, and no confirmed call or attempt of a step is forgotten',
  defaultRuns: 5,
  runLimitMs: 240_000,
  setUp: () => Promise.resolve(postgresMissing()),
  summary: () => `${totals.crashes} crashes, ${totals.workflows} workflows`,
  async run(seed) {
    const server = await PostgresServer.start(FORGETFUL);
    const broker = new EmbeddedBroker({ clock: systemClock });
    const pools: pg.Pool[] = [];
    const runtimes: Runtime[] = [];
    const world: World = {
      newStore() {
        const pool = new pg.Pool({ connectionString: server.url }).on('error', () => undefined);
        pools.push(pool);
        return postgresWorkflowStore({ pool });
      },
      async newRuntime() {
        const logger = consoleLogger({ level: 'silent' });
        const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [], logger });
        runtimes.push(runtime);
        return runtime;
      },
      async crash() {
        totals.crashes += 1;
        await server.crash();
        await server.recover();
      },
    };
    try {
      return [...(await checkLease(world)), ...(await checkWorkflows(world, scattered(seed)))];
    } finally {
      await Promise.allSettled(runtimes.map((runtime) => runtime.close()));
      await Promise.allSettled(pools.map((pool) => pool.end()));
      await server.stop();
    }
  },
};

/** A crash may forget a lease that has written nothing. Its owner must then lose it, and not share its epoch. */
async function checkLease({ newStore, crash }: World): Promise<string[]> {
  const store = newStore();
  const key = { name: 'leased', id: 'a' };
  const nowMs = Date.now();
  const requestOf = (owner: string) => ({ owner, nowMs, leaseMs: 60_000 });
  const acquire = (owner: string) => whenReachable(() => store.acquire(key, requestOf(owner)));
  await store.open();
  await store.start(key, { version: 1, input: null, seed: 's', attributes: {} }, nowMs);
  const first = await acquire('first');
  await crash();
  const second = await acquire('second');
  const renewed = first && (await whenReachable(() => store.renew(key, first.epoch, requestOf('first'))));
  await store.close();
  if (first === undefined) return ['a new workflow could not be leased'];
  const hasTwoOwners = second !== undefined && (second.epoch === first.epoch || renewed !== undefined);
  return hasTwoOwners ? ['after the crash, two workers own one workflow'] : [];
}

async function checkWorkflows({ newStore, newRuntime, crash }: World, random: () => number): Promise<string[]> {
  const stepsById = new Map<string, number[]>();
  const problems: string[] = [];
  const chain = defineChain(async (id, step) => {
    const earlier = stepsById.get(id) ?? [];
    stepsById.set(id, [...earlier, step]);
    // Under load, the commit of another workflow would flush the start of this step.
    await (id === 'alone' && earlier.length === 0 ? crash() : sleep(5));
  });
  const options = { definitions: [chain], leaseMs: 5_000, scanIntervalMs: 500 };
  for (let n = 0; n < 2; n++) await Workflows.start({ runtime: await newRuntime(), store: newStore(), ...options });
  const client = await WorkflowClient.connect({ runtime: await newRuntime(), store: newStore(), contracts: [chain] });
  const call = async (id: string, input: (typeof SHAPES)[number]): Promise<void> => {
    await Promise.all([client.start(chain, { id, input }), input === 'signal' && client.signal('chain', id, 'go', 1)])
      .then(([handle]) => handle.result({ timeoutMs: 60_000 }))
      .catch((error: unknown) => problems.push(`${id} did not complete: ${String(error)}`));
  };

  await call('alone', 'steps');
  const load = { started: 0, isOver: false };
  const callers = SHAPES.flatMap((shape) =>
    Array.from({ length: CALLERS_PER_SHAPE }, async () => {
      while (!load.isOver) await call(`${shape}-${load.started++}`, shape);
    }),
  );
  for (let n = 0; n < CRASHES_UNDER_LOAD; n++) {
    const goal = load.started + 20 + 40 * random();
    while (load.started < goal && problems.length === 0) await sleep(7);
    await crash();
  }
  load.isOver = true;
  await Promise.all(callers);
  totals.workflows += stepsById.size;

  for (const [id, steps] of stepsById) {
    const history = await whenReachable(() => client.handle(chain, id).history());
    const attempts = history.journal.filter(({ kind }) => kind === 'attempt');
    if (new Set(steps).size < STEPS || steps.some((step, at) => step < (steps[at - 1] ?? 0))) {
      problems.push(`${id} ran its steps as ${steps.join()}`);
    }
    if (attempts.length < steps.length) problems.push(`${id} ran an attempt that its history lacks`);
  }
  return problems;
}

function defineChain(work: (id: string, step: number) => Promise<void>) {
  return defineWorkflow({
    name: 'chain',
    version: 1,
    input: z.enum(SHAPES),
    async run(flow, shape) {
      if (shape === 'signal') await flow.signal('go');
      if (shape === 'child') await flow.child('chain', 'steps');
      for (let step = 0; step < STEPS; step++) await flow.step('work', () => work(flow.id, step));
    },
  });
}

async function whenReachable<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof PulseworkError) || error.code !== 'STORE_UNREACHABLE') throw error;
      await sleep(100);
    }
  }
}
