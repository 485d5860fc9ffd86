// A worker whose saga reserves stock in a remote step, charges and ships. Each effect is a request to PROVIDER_URL.
import pg from 'pg';
import { defineHandler, exponentialBackoff, topic, type Delivery } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wireFromEnv } from 'pulsework/wire';
import { defineWorkflow, remoteStep, stepResult, workflowEvents } from 'pulsework/workflow';
import { z } from 'zod';
import { tellParent } from './tell-parent.js';

const stock = topic<{ readonly action: 'reserve' | 'release'; readonly orderId: string }>('stock');

async function call(action: string, orderId: string, key: string, signal: AbortSignal): Promise<void> {
  const body = JSON.stringify({ action, orderId, key, pid: process.pid });
  const response = await fetch(process.env['PROVIDER_URL']!, { method: 'POST', body, signal });
  await response.text();
  if (!response.ok) throw new Error(`the provider answered ${response.status}`);
}

const warehouse = defineHandler({
  name: 'warehouse',
  source: stock,
  subscription: 'warehouse',
  publishes: [workflowEvents('order')],
  async handle(delivery: Delivery<{ readonly action: string; readonly orderId: string }>) {
    const { action, orderId } = delivery.payload;
    await call(action, orderId, remoteStep(delivery)!.idempotencyKey, delivery.signal);
    return stepResult(delivery, null);
  },
});

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  publishes: [stock],
  async run(flow) {
    const orderId = flow.id;
    await flow.step(
      'reserve',
      { topic: stock, input: { action: 'reserve', orderId } },
      { compensate: { topic: stock, input: () => ({ action: 'release' as const, orderId }) } },
    );
    await flow.step('charge', (step) => call('charge', orderId, step.idempotencyKey, step.signal), {
      compensate: (_, step) => call('refund', orderId, step.idempotencyKey, step.signal),
      // The default policy takes an hour to give up.
      redelivery: { backoff: exponentialBackoff({ minMs: 10, maxMs: 10 }) },
    });
    await flow.step('ship', (step) => call('ship', orderId, step.idempotencyKey, step.signal));
  },
});

const pool = new pg.Pool({ connectionString: process.env['POSTGRES_URL'] });
const store = postgresWorkflowStore({ pool, schema: process.env['SCHEMA'] });
const workflows = { store, definitions: [order], leaseMs: 3_000, scanIntervalMs: 500 };
const namespace = process.env['PULSEWORK_NAMESPACE'];
await startApplication({ namespace, handlers: [warehouse], workflows }, wireFromEnv());
tellParent('started');
