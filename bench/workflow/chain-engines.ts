// The same chain of steps on Pulsework and on DBOS. Both use default options and a pool of ten connections.
import { randomUUID } from 'node:crypto';
import type * as DbosSdk from '@dbos-inc/dbos-sdk';
import pg from 'pg';
import { z } from 'zod';
import type { Runtime } from '../../src/index.js';
import type { WorkflowStore } from '../../src/workflow.js';
import { loadEntryPoint, type Build } from '../harness/builds.js';
import { requiredVariable } from '../wire/wire-broker.js';
import { SHAPES, countOf, step, type Chain, type Engine } from './chain.js';
import { runningEngines } from './running-engines.js';

const POOL_SIZE = 10;
const Item = z.object({ sku: z.string(), name: z.string(), cents: z.number(), isListed: z.boolean() });
export const ChainInput = z.object({
  steps: z.number(),
  stepMs: z.number(),
  shape: z.enum(SHAPES).optional(),
  items: z.array(Item).readonly().optional(),
});
const DBOS_QUEUE = 'chains';
/** DBOS's default is 1 s. */
const DBOS_QUEUE_POLL_MS = 20;
/** The interval at which a `WorkflowClient` polls for results that it was not told about. DBOS's default is 1 s. */
const DBOS_RESULT_POLL_MS = 40;

export async function connect(schema: string, build: Build): Promise<{ runtime: Runtime; store: WorkflowStore }> {
  const core = await loadEntryPoint('index', build);
  const { postgresWorkflowStore } = await loadEntryPoint('postgres', build);
  const { wire } = await loadEntryPoint('wire', build);
  const transport = wire({ serviceUrl: requiredVariable('PULSEWORK_BENCH_URL') });
  const runtime = await core.Runtime.start({ transport, handlers: [], logger: core.consoleLogger({ level: 'warn' }) });
  runningEngines.defer(async () => {
    await runtime.drain();
  });
  const pool = new pg.Pool({ connectionString: requiredVariable('POSTGRES_URL'), max: POOL_SIZE });
  return { runtime, store: postgresWorkflowStore({ pool, schema }) };
}

/** @param name names both the schema and the workflow */
export async function startPulsework(name: string, build: Build = 'this build'): Promise<Engine> {
  const { Workflows, defineWorkflow } = await loadEntryPoint('workflow', build);
  const chain = defineWorkflow({
    name,
    version: 1,
    input: ChainInput,
    async run(flow, input): Promise<unknown> {
      const { steps, stepMs, shape } = input;
      if (shape === 'child') return flow.child(name, { steps, stepMs });
      if (shape === 'signal') await flow.signal('go');
      let sum = 0;
      for (let n = 0; n < steps; n++) sum += countOf(await flow.step('one', () => step(input)));
      return sum;
    },
  });
  const workflows = await Workflows.start({ ...(await connect(name, build)), definitions: [chain] });
  return async (input) => (await workflows.start(chain, { id: randomUUID(), input })).result();
}

/** Starts workflows that a worker in another process runs. */
export async function startPulseworkClient(name: string, build: Build = 'this build'): Promise<Engine> {
  const { WorkflowClient, workflowContract } = await loadEntryPoint('workflow', build);
  const chain = workflowContract({ name, version: 1, input: ChainInput });
  const client = await WorkflowClient.connect({ ...(await connect(name, build)), contracts: [chain] });
  return async (input) => {
    const handle = await client.start(chain, { id: randomUUID(), input });
    if (input.shape === 'signal') await handle.signal('go');
    return handle.result();
  };
}

/** Starts workflows directly, which is faster in DBOS than starting them through a queue. */
export async function startDbos(schema: string): Promise<Engine> {
  const { DBOS } = await import('@dbos-inc/dbos-sdk');
  const chain = DBOS.registerWorkflow((input: Chain) => runDbosSteps(DBOS, input), { name: 'chain' });
  await launchDbos(DBOS, schema);
  return async (input) => (await DBOS.startWorkflow(chain, { workflowID: randomUUID() })(input)).getResult();
}

export async function runDbosSteps(DBOS: typeof DbosSdk.DBOS, input: Chain): Promise<number> {
  let sum = 0;
  for (let n = 0; n < input.steps; n++) sum += countOf(await DBOS.runStep(() => step(input), { name: 'one' }));
  return sum;
}

/** Register the workflows first. */
export async function launchDbos(DBOS: typeof DbosSdk.DBOS, schema: string): Promise<void> {
  DBOS.setConfig({
    name: 'bench',
    systemDatabaseUrl: requiredVariable('POSTGRES_URL'),
    systemDatabaseSchemaName: schema,
    systemDatabasePoolSize: POOL_SIZE,
    enableOTLP: false,
    logLevel: 'error',
  });
  await DBOS.launch();
  runningEngines.defer(() => DBOS.shutdown());
}

/** Also runs the workflows that `startDbosClient` enqueues. */
export async function startDbosWithQueue(schema: string): Promise<Engine> {
  const { DBOS } = await import('@dbos-inc/dbos-sdk');
  const engine = await startDbos(schema);
  await DBOS.registerQueue(DBOS_QUEUE, { minPollingIntervalMs: DBOS_QUEUE_POLL_MS });
  return engine;
}

export async function startDbosClient(schema: string): Promise<Engine> {
  const { DBOSClient } = await import('@dbos-inc/dbos-sdk');
  const client = await DBOSClient.create({
    systemDatabaseUrl: requiredVariable('POSTGRES_URL'),
    systemDatabaseSchemaName: schema,
    systemDatabasePoolSize: POOL_SIZE,
  });
  return async (input) => {
    const options = { queueName: DBOS_QUEUE, workflowName: 'chain', workflowID: randomUUID() };
    return (await client.enqueue<Engine>(options, input)).getResult({ pollingIntervalMs: DBOS_RESULT_POLL_MS });
  };
}
