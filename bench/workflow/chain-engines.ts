// The same chain of steps on Pulsework and on DBOS. Both use default options and a pool of ten connections.
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import pg from 'pg';
import { z } from 'zod';
import type * as Core from '../../src/index.js';
import type * as Postgres from '../../src/postgres.js';
import type * as Wire from '../../src/wire.js';
import type * as Workflow from '../../src/workflow.js';
import { requiredVariable } from '../wire/wire-broker.js';

const POOL_SIZE = 10;

export interface Chain {
  readonly steps: number;
  /** How long each step waits, as it would for I/O. With 0, it returns at once. */
  readonly stepMs: number;
}

/** Starts a workflow and resolves with its result: the number of steps that ran. */
export type Engine = (chain: Chain) => Promise<unknown>;

async function step(stepMs: number): Promise<number> {
  return stepMs === 0 ? 1 : setTimeout(stepMs, 1);
}

function load(entry: string, build: string | undefined): Promise<unknown> {
  if (build === undefined) return import(`../../src/${entry}.js`);
  const require = createRequire(resolve(build, 'package.json'));
  return import(pathToFileURL(require.resolve(entry === 'index' ? 'pulsework' : `pulsework/${entry}`)).href);
}

/**
 * @param name names both the schema and the workflow
 * @param build the folder of another built copy of the package
 */
export async function startPulsework(name: string, build?: string): Promise<Engine> {
  const { Runtime, consoleLogger } = (await load('index', build)) as typeof Core;
  const { postgresWorkflowStore } = (await load('postgres', build)) as typeof Postgres;
  const { wire } = (await load('wire', build)) as typeof Wire;
  const { Workflows, defineWorkflow } = (await load('workflow', build)) as typeof Workflow;
  const chain = defineWorkflow({
    name,
    version: 1,
    input: z.object({ steps: z.number(), stepMs: z.number() }),
    async run(flow, { steps, stepMs }) {
      let sum = 0;
      for (let n = 0; n < steps; n++) sum += await flow.step('one', () => step(stepMs));
      return sum;
    },
  });
  const transport = wire({ serviceUrl: requiredVariable('PULSEWORK_BENCH_URL') });
  const runtime = await Runtime.start({ transport, handlers: [], logger: consoleLogger({ level: 'warn' }) });
  const pool = new pg.Pool({ connectionString: requiredVariable('POSTGRES_URL'), max: POOL_SIZE });
  const store = postgresWorkflowStore({ pool, schema: name });
  const workflows = await Workflows.start({ runtime, store, definitions: [chain] });
  return async (input) => (await workflows.start(chain, { id: randomUUID(), input })).result();
}

/** Starts workflows directly, which is faster in DBOS than starting them through a queue. */
export async function startDbos(schema: string): Promise<Engine> {
  const { DBOS } = await import('@dbos-inc/dbos-sdk');
  const run = async ({ steps, stepMs }: Chain): Promise<number> => {
    let sum = 0;
    for (let n = 0; n < steps; n++) sum += await DBOS.runStep(() => step(stepMs), { name: 'one' });
    return sum;
  };
  const chain = DBOS.registerWorkflow(run, { name: 'chain' });
  DBOS.setConfig({
    name: 'bench',
    systemDatabaseUrl: requiredVariable('POSTGRES_URL'),
    systemDatabaseSchemaName: schema,
    systemDatabasePoolSize: POOL_SIZE,
    enableOTLP: false,
    logLevel: 'error',
  });
  await DBOS.launch();
  return async (input) => (await DBOS.startWorkflow(chain, { workflowID: randomUUID() })(input)).getResult();
}
