// The workflow `shipping` of "Retry or fork a workflow", and variants for the rules of that section.
import { fixedBackoff } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { call, callOrRefuse, effectsOf, pool, RELEASE, SITE_CONFIG } from './outside.js';

const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(100) };

function act(flow: ExtendedFlow, action: string, id: string): Promise<void> {
  return flow.step(action, (step) => callOrRefuse(action, id, step, redelivery.maxDeliveries), { redelivery });
}

function charge(flow: ExtendedFlow, id: string): Promise<void> {
  return flow.step('charge', ({ idempotencyKey }) => call('charge', id, idempotencyKey), {
    compensate: () => call('refund', id),
  });
}

const shipping = defineWorkflow({
  name: 'shipping',
  version: 1,
  input: z.string(),
  async run(flow, id) {
    await act(flow, 'quote', id);
    await charge(flow, id);
    await act(flow, 'ship', id);
  },
});

/** The second charge of an order returns another result, which leads to another step. The labels then match no single result. */
const routing = defineWorkflow({
  name: 'routing',
  version: 1,
  input: z.string(),
  async run(flow, id) {
    async function chargeAndRoute(): Promise<string> {
      await call('charge', id);
      return (await effectsOf(id)).includes('refund') ? 'air' : 'road';
    }
    const route = await flow.step('charge', chargeAndRoute, { compensate: () => call('refund', id) });
    await act(flow, `book-${route}`, id);
    await act(flow, 'label', id);
    await act(flow, 'label', id);
    await act(flow, 'ship', id);
  },
});

/** A bug of the first release fails the scope, which refunds its charge before the run fails. */
const scoped = defineWorkflow({
  name: 'scoped',
  version: 1,
  input: z.string(),
  async run(flow, id) {
    await act(flow, 'quote', id);
    try {
      await flow.scope('fulfil', async () => {
        await charge(flow, id);
        if (RELEASE === 'first') throw new Error('unknown country');
        await act(flow, 'ship', id);
      });
    } catch (error) {
      await act(flow, 'apologize', id);
      throw error;
    }
  },
});

const parent = defineWorkflow({
  name: 'parent',
  version: 1,
  input: z.string(),
  async run(flow, id) {
    await flow.child(shipping, id);
    await act(flow, 'mail', id);
  },
});

export default defineConfig({
  ...SITE_CONFIG,
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [shipping, routing, scoped, parent],
    scanIntervalMs: 500,
  },
});
