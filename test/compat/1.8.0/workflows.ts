// The workflows of `worker.ts`, which use the features of release 561143c6. Do not adapt them to later releases.
import { setTimeout as sleep } from 'node:timers/promises';
import { hours, poison, retryAfter } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { writing } from '../1.5.0/workflows.js';

export const LEASE_MS = 2_000;
/** What the steps and compensations did in this process. */
export const effects: string[] = [];

const plain = { version: 1, input: z.null() };

/** Its first attempt returns after a timeout in a stall. The step reruns on a cancellation, so that result is doubtful. */
const payment = defineWorkflow({
  ...plain,
  name: 'payment',
  run: (flow) =>
    flow.step(
      'charge',
      async ({ attempt }) => {
        effects.push(`charge in attempt ${attempt}`);
        if (!writing) return poison('already paid');
        if (attempt > 1) return retryAfter(hours(1));
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * LEASE_MS);
        await sleep(100);
        return 'payment 7';
      },
      {
        timeoutMs: LEASE_MS,
        redelivery: { maxDeliveries: 2 },
        onCancel: 'rerun',
        compensate: (paid) => void effects.push(`refund ${paid}`),
      },
    ),
});

/** Its code crashes every worker of `write`, so each takeover is counted. */
const crashing = defineWorkflow({
  ...plain,
  name: 'crashing',
  async run(flow) {
    await flow.sleep('wait', 1_000);
    if (writing) process.kill(process.pid, 'SIGKILL');
    return flow.step('finish', () => `finished ${flow.id}`);
  },
});

export const definitions = [payment, crashing];
