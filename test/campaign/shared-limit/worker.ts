// A worker whose handler and step call a provider through the guide's `sharedLimit`. The parent process is the provider.
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Runtime, consoleLogger, defineHandler, success, topic } from 'pulsework';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';

export interface Call {
  readonly id: string;
  readonly atMs: number;
}

export interface WorkerSettings {
  readonly serviceUrl: string;
  readonly postgresUrl: string;
  readonly name: string;
  /** How many messages to publish, and how many workflows to start. */
  readonly createCount: number;
}

type Run = { signal: AbortSignal };

/** With one attempt, any timeout or used attempt shows as a call that never comes. */
const ONCE = { timeoutMs: 2000, redelivery: { maxDeliveries: 1 } };

export async function runWorker(sharedLimit: (pool: pg.Pool, name: string) => (run: Run) => Promise<void>) {
  const {
    serviceUrl,
    postgresUrl: connectionString,
    name,
    createCount,
  } = JSON.parse(process.argv[2]!) as WorkerSettings;
  const openPool = (options: pg.PoolConfig) =>
    new pg.Pool({ connectionString, ...options }).on('error', () => undefined);
  const takeTurn = sharedLimit(openPool({ max: 1, connectionTimeoutMillis: 5000, query_timeout: 5000 }), 'crm');
  const call = async (id: string, run: Run) => {
    await takeTurn(run);
    process.send?.({ id, atMs: Date.now() } satisfies Call);
    await sleep(50);
  };
  const source = topic<string>(name);
  const runtime = await Runtime.start({
    transport: wire({ serviceUrl }),
    logger: consoleLogger({ level: 'error' }),
    handlers: [
      defineHandler({
        name,
        source,
        subscription: 'crm',
        ...ONCE,
        handle: (run) => call(run.payload, run).then(() => success()),
      }),
    ],
  });
  const sync = defineWorkflow({
    name,
    version: 1,
    input: z.null(),
    run: (flow) => flow.step('call', (step) => call(flow.id, step), ONCE),
  });
  const workflows = await Workflows.start({
    runtime,
    store: postgresWorkflowStore({ pool: openPool({}) }),
    definitions: [sync],
  });
  process.on('SIGTERM', () => void runtime.drain({ deadlineMs: 3000 }).then(() => process.exit(0)));
  process.on('disconnect', () => process.exit(1));
  for (let first = 0; first < createCount; first += 100) {
    await Promise.all(
      Array.from({ length: 100 }, (_, index) => [
        runtime.publisher(source).publish(`message-${first + index}`),
        workflows.start(sync, { id: `workflow-${first + index}`, input: null }),
      ]).flat(),
    );
  }
  process.send?.('ready');
}
