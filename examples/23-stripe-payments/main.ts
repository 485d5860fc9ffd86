// Takes five orders through a model of Stripe: a payment, a decline, a refund, a pending debit and a lost answer.
import assert from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { consoleLogger, poison } from 'pulsework';
import { defineConfig, startApplication } from 'pulsework/operations';
import { memoryWorkflowStore, type WorkflowStatus } from 'pulsework/workflow';
import { startFailed, topics, transport } from '../broker.js';
import { Checkout, type Warehouse } from './checkout.js';
import { Payments } from './payments.js';
import { StripeBank } from './stripe-bank.js';
import { StripeModel } from './stripe-model.js';

const model = new StripeModel(Date);
const bank = new StripeBank(model.client, async () => ({ customerId: 'cus_1', paymentMethodId: 'pm_1' }));
const warehouse: Warehouse = { ship: async (orderId) => (orderId === 'A-3' ? poison('out of stock') : undefined) };

const config = defineConfig({
  topics,
  // The in-memory store loses its workflows on exit. Use SQLite or PostgreSQL in production.
  workflows: { store: memoryWorkflowStore(), definitions: [Checkout] },
  resolve: () => new Checkout(new Payments(bank), warehouse),
  logger: consoleLogger({ level: 'silent' }),
});
const application = await startApplication(config, transport).catch(startFailed);
assert(application.workflows);
const { runtime, workflows } = application;
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

async function report(id: string, event: string, status: WorkflowStatus): Promise<void> {
  while ((await workflows.describe(Checkout, id))?.status !== status) await sleep(20);
  console.log(`${id} ${event}: ${status}, ${model.balanceOf(id)} cents paid`);
}

async function place(id: string): Promise<void> {
  await workflows.start(Checkout, { id, input: { id, cents: 2500 } });
}

await place('A-1');
await report('A-1', 'is paid by card', 'completed');

model.nextCharges.push('declined');
await place('A-2');
await report('A-2', 'is declined', 'failed');

await place('A-3');
await report('A-3', 'is out of stock and refunded', 'failed');

model.nextCharges.push('processing');
await place('A-4');
await report('A-4', 'has a pending debit', 'stuck');
model.settle('A-4', 'succeeded');
await workflows.retry(Checkout, 'A-4');
await report('A-4', 'is retried after the debit has succeeded', 'completed');

model.network = 'fails after a write';
await place('A-5');
await report('A-5', "loses Stripe's answer", 'stuck');
model.network = 'up';
await workflows.retry(Checkout, 'A-5');
await report('A-5', 'is retried and finds its payment', 'completed');

await runtime.drain();
