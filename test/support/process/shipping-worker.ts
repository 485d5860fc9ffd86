// A worker whose saga charges and ships. It runs on the bundle at RELEASE_URL if that is set, and then has no point of no
// return. Each effect is a request to PROVIDER_URL.
import pg from 'pg';
import * as core from 'pulsework';
import * as postgres from 'pulsework/postgres';
import * as wire from 'pulsework/wire';
import * as workflow from 'pulsework/workflow';
import { z } from 'zod';
import { tellParent } from './tell-parent.js';

const current = { ...core, ...postgres, ...wire, ...workflow };
const releaseUrl = process.env['RELEASE_URL'];
const release = releaseUrl === undefined ? current : ((await import(releaseUrl)) as typeof current);

/** @returns false if the provider does not know the key */
async function call(action: string, orderId: string, step: workflow.RunningStep): Promise<boolean> {
  const body = JSON.stringify({ action, orderId, key: step.idempotencyKey, pid: process.pid });
  const response = await fetch(process.env['PROVIDER_URL']!, { method: 'POST', body, signal: step.signal });
  await response.text();
  if (response.status >= 500) throw new Error(`the provider answered ${response.status}`);
  return response.ok;
}

async function ship(orderId: string, step: workflow.ExtendedStep): Promise<unknown> {
  return (await call(step.isRollbackPending ? 'find' : 'ship', orderId, step)) || release.poison('not shipped');
}

const order = release.defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  async run(flow) {
    await flow.step('charge', (step) => call('charge', flow.id, step), {
      compensate: (_, step) => call('refund', flow.id, step),
    });
    await flow.signal('packed');
    await flow.step('ship', (step) => ship(flow.id, step), release === current ? { compensate: 'impossible' } : {});
    await flow.signal('delivered');
  },
});

const pool = new pg.Pool({ connectionString: process.env['POSTGRES_URL'] });
const store = release.postgresWorkflowStore({ pool, schema: process.env['SCHEMA'] });
const namespace = process.env['PULSEWORK_NAMESPACE'];
const runtime = await release.Runtime.start({ transport: release.wireFromEnv(), namespace, handlers: [] });
await release.Workflows.start({ runtime, store, definitions: [order], leaseMs: 3_000, scanIntervalMs: 500 });
tellParent('started');
