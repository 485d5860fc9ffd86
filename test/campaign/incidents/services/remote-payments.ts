// A `checkout` that pays through a remote step, and the handlers that answer it.
import { defineHandler, minutes, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, stepResult, workflowEvents } from 'pulsework/workflow';
import { z } from 'zod';
import { call, pool, RELEASE, SITE_CONFIG } from './outside.js';

const charges = topic<string>('charges');
const refunds = topic<string>('refunds');

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  publishes: [charges, refunds],
  async run(flow, id) {
    await flow.step(
      'charge',
      { topic: charges, input: id, result: z.string() },
      { timeoutMs: minutes(30), compensate: { topic: refunds, input: () => id }, onCancel: 'rerun' },
    );
    await flow.step('ship', () => call('ship', id));
  },
});

function paymentHandler(action: string, source: typeof charges) {
  return defineHandler({
    name: action,
    source,
    subscription: 'payments',
    publishes: [workflowEvents('checkout')],
    async handle(delivery) {
      if (RELEASE === 'first' && delivery.payload.startsWith('unanswered')) return success();
      await call(action, delivery.payload);
      return stepResult(delivery, 'done');
    },
  });
}

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [paymentHandler('charge', charges), paymentHandler('refund', refunds)],
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [checkout], scanIntervalMs: 500 },
});
