// A `checkout` whose payment can hang, and whose next step is always slow. Seconds stand in for the guide's minutes.
import { setTimeout as sleep } from 'node:timers/promises';
import { fixedBackoff, seconds } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, type ExtendedStep } from 'pulsework/workflow';
import { z } from 'zod';
import { call, pool, RELEASE, SITE_CONFIG } from './outside.js';

const STEP_TIMEOUT_MS = seconds(5);
const RENDER_MS = seconds(6);
const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(100) };

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  ...(RELEASE !== 'first' && { stepTimeoutMs: STEP_TIMEOUT_MS }),
  async run(flow, id) {
    async function render({ signal }: ExtendedStep): Promise<void> {
      await sleep(RENDER_MS, undefined, { signal });
      await call('render', id);
    }
    await flow.step('charge', ({ idempotencyKey, signal }) => call('charge', id, idempotencyKey, signal), {
      redelivery,
      onExhausted: 'hold',
      compensate: () => call('refund', id),
    });
    await flow.step('render', render, { redelivery, ...(RELEASE === 'own-timeouts' && { timeoutMs: seconds(60) }) });
  },
});

export default defineConfig({
  ...SITE_CONFIG,
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [checkout], scanIntervalMs: 500 },
});
