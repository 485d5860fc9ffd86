// The workflows of `worker.ts`, which use the features of release 58a041da. Do not adapt them to later releases.
import { setTimeout as sleep } from 'node:timers/promises';
import { hours, minutes, poison, topic } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';

export const writing = process.argv[2] === 'write';
/** The steps and handlers that ran in this process. */
export const runs: string[] = [];
export const ran = (name: string) => (runs.push(name), name);
export const never = () => new Promise<never>(() => {});

export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > endMs) throw new Error(`timed out waiting for ${String(condition)} after: ${runs.join(', ')}`);
    await sleep(10);
  }
}

const plain = { version: 1, input: z.null() };

export const debits = topic<string>('debits');
/** The service has sent a receipt for the request, and crashes before it replies. */
export const purchase = defineWorkflow({
  ...plain,
  name: 'purchase',
  run: (flow) =>
    flow.step(
      'debit',
      { topic: debits, input: flow.id, result: z.string() },
      {
        timeoutMs: flow.id === 'asks again' ? 1_000 : hours(3),
        redelivery: { maxDeliveries: 3, backoff: () => (flow.id === 'asks again' ? hours(1) : 0) },
        compensate: (payment) => void ran(`refund ${payment}`),
      },
    ),
});

/**
 * Its stored retry keeps the due time of the sleep, which is over when the second process starts. Since 2.0, a new retry
 * restarts the sleep, so the run that the second process retries gets a short one.
 */
export const trial = defineWorkflow({
  ...plain,
  name: 'trial',
  async run(flow) {
    await flow.sleep('free period', !writing && flow.id === 'of terminated' ? 100 : minutes(90));
    return ran(`trial ${flow.id} ended`);
  },
});

/** It is terminated together with its child. */
export const account = defineWorkflow({
  ...plain,
  name: 'account',
  run: (flow) => flow.child(trial, null, { id: `of ${flow.id}` }),
});

/** The preview of a retry tells a refusal from a failure whose effect is unknown. */
export const remittance = defineWorkflow({
  ...plain,
  name: 'remittance',
  run: (flow) =>
    flow.step('send', () => (flow.id === 'refused' ? poison('no such account') : Promise.reject(new Error('reset'))), {
      redelivery: { maxDeliveries: 1 },
    }),
});

/** It ignores its first cancellation, so a second one with the same `eventId` would end it. */
export const lease = defineWorkflow({
  ...plain,
  name: 'lease',
  async run(flow) {
    await flow.signal('return').catch(() => {});
    return flow.signal('settle');
  },
});

/** Two runs are queued behind the first. */
export const report = defineWorkflow({
  ...plain,
  name: 'audit-report',
  limits: { concurrency: 1 },
  async run(flow) {
    await flow.step('begin', () => ran(`report ${flow.id}`));
    return flow.id === 'a' ? flow.signal('go') : 'done';
  },
});

export const definitions = [purchase, trial, account, remittance, lease, report];
