// The workflows of `worker.ts`, which use the features of release 5931a704. Do not adapt them to later releases.
import { setTimeout as sleep } from 'node:timers/promises';
import { poison } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { listedPatches } from '../listed-patches.js';

export const writing = process.argv[2] === 'write';
/** The steps and handlers that ran in this process. */
export const runs: string[] = [];
export const ran = (name: string) => (runs.push(name), name);

export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > endMs) throw new Error(`timed out waiting for ${String(condition)} after: ${runs.join(', ')}`);
    await sleep(10);
  }
}

const plain = { version: 1, input: z.null() };

/** Its first step ends during a pause. The second process has a patch directly after that step. */
export const estimate = defineWorkflow({
  ...plain,
  name: 'estimate',
  ...listedPatches({ current: ['fee'] }),
  async run(flow) {
    const step = flow.step(
      'look up',
      async () => {
        ran(`look up ${flow.id}`);
        await until(() => runs.includes('paused'));
        return flow.id === 'failed' ? poison('no such item') : 'found';
      },
      { redelivery: { maxDeliveries: 1 } },
    );
    const found = await step.catch(() => 'not found');
    return [found, !writing && flow.patched('fee') ? 'with a fee' : 'without a fee'];
  },
});

/** Its step is held after a timeout, and returns afterwards. */
export const deposit = defineWorkflow({
  ...plain,
  name: 'deposit',
  run: (flow) =>
    flow.step('charge', () => sleep(1_200).then(() => ran(`deposit ${flow.id}`)), {
      timeoutMs: 1_000,
      redelivery: { maxDeliveries: 1 },
      onExhausted: 'hold',
      compensate: (payment) => void ran(`refund ${payment}`),
    }),
});

/** Its step is held without a result, so a cancellation repeats the request and compensates the answer. */
export const premium = defineWorkflow({
  ...plain,
  name: 'premium',
  run: (flow) =>
    flow.step('charge', () => (writing ? Promise.reject(new Error('reset')) : `premium ${flow.id}`), {
      redelivery: { maxDeliveries: 1 },
      onExhausted: 'hold',
      onCancel: 'rerun',
      compensate: (payment) => void ran(`refund ${payment}`),
    }),
});

/** It fails, and may be cancelled or forked afterwards. */
export const delivery = defineWorkflow({
  ...plain,
  name: 'courier',
  run: (flow) => flow.step('book', () => poison('no driver')),
});

export const definitions = [estimate, deposit, premium, delivery];
