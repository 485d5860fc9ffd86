// A mailer and an invoice workflow that all tenants share. An id begins with its tenant.
import { setTimeout as sleep } from 'node:timers/promises';
import { days, defineHandler, fixedBackoff, idempotent, skip, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresIdempotencyStore, postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { call, importSample, pool, RELEASE, SITE_CONFIG } from './outside.js';

const mails = topic<string>('mails');
const store = postgresIdempotencyStore({ pool });

async function sendMail(id: string): Promise<void> {
  // The first release is too slow for a flood.
  if (RELEASE === 'first') await sleep(300);
  await call('mail', id);
}

const mailer = defineHandler({
  name: 'Mailer.send',
  source: mails,
  subscription: 'mailer',
  concurrency: 2,
  redelivery: { maxDeliveries: 2, backoff: fixedBackoff(100) },
  idempotent: idempotent(mails, { key: ({ payload }) => payload, scope: 'mails', store, ttlMs: days(1) }),
  async handle({ payload, properties }) {
    if (RELEASE === 'only-north' && properties['tenant'] !== 'north') return skip('another tenant');
    await sendMail(payload);
    return success();
  },
});

const invoice = defineWorkflow({
  name: 'invoice',
  version: 1,
  input: z.string(),
  triggers: [
    startOn(topic<string>('invoices'), {
      id: ({ payload }) => payload,
      attributes: ({ properties }) => ({ tenant: properties['tenant']! }),
    }),
    signalOn(topic<string>('payments'), { signal: 'paid', id: ({ payload }) => payload }),
  ],
  async run(flow, id) {
    await flow.step('bill', () => call('bill', id), { compensate: () => call('void', id) });
    await flow.signal('paid');
    await flow.step('book', () => call('book', id));
  },
});

const { Mailer } = await importSample<{ Mailer: new () => object }>('parking-mailer', { sendMail });

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [RELEASE === 'parking' ? Mailer : mailer],
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [invoice], scanIntervalMs: 500 },
});
