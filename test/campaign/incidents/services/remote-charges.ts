// A checkout whose remote step is served by a handler that dead-letters a request when the bank fails.
import { defineHandler, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, startOn, stepResult, workflowEvents } from 'pulsework/workflow';
import { z } from 'zod';
import { call, pool, SITE_CONFIG } from './outside.js';

const charges = topic('charges', { payload: z.string() });

const payments = defineHandler({
  name: 'Payments.charge',
  source: charges,
  subscription: 'payments',
  publishes: [workflowEvents('checkout')],
  redelivery: { maxDeliveries: 1 },
  async handle(delivery) {
    await call('charge', delivery.payload);
    return stepResult(delivery, 'paid');
  },
});

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  publishes: [charges],
  triggers: [startOn(topic<string>('orders'), { id: ({ payload }) => payload })],
  async run(flow, id) {
    await flow.step('charge', { topic: charges, input: id, result: z.string() });
    await flow.step('ship', () => call('ship', id));
  },
});

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [payments],
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [checkout], scanIntervalMs: 500 },
});
