// The handlers and workflows that docs/guides/incidents/troubleshooting.md names.
import { days, defineHandler, fixedBackoff, poison, seconds, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { rateLimit } from 'pulsework/plugins';
import { postgresAttemptStore, postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { call, importSample, pool, RELEASE, SITE_CONFIG } from './outside.js';

const SOON = { maxDeliveries: 2, backoff: fixedBackoff(100) };
const LATE = { maxDeliveries: 3, backoff: fixedBackoff(days(1)) };
const startOnTopic = (name: string) => [startOn(topic<string>(name), { id: ({ payload }) => payload })];

const index = defineHandler({
  name: 'index',
  source: topic<string>('documents'),
  subscription: 'index',
  retryTopic: true,
  redelivery: LATE,
  handle: ({ payload }) => call('index', payload).then(() => success()),
});

const billing = defineHandler({
  name: 'Billing.charge',
  source: topic<string>('bills'),
  subscription: 'billing',
  concurrency: 2,
  redelivery: SOON,
  timeoutMs: RELEASE === 'timeout' ? seconds(1) : undefined,
  handle: ({ payload, signal }) => call('charge', payload, '', signal).then(() => success()),
});

const thumbnails = defineHandler({
  name: 'Thumbnails.resize',
  source: topic<string>('images'),
  subscription: 'thumbnails',
  redelivery: SOON,
  async handle({ payload }) {
    if (payload.startsWith('huge') && RELEASE === 'size-check') return poison('too large');
    if (payload.startsWith('huge') && RELEASE !== 'fixed') process.kill(process.pid, 'SIGKILL');
    await call('resize', payload);
    return success();
  },
});

type SharedLimit = (database: typeof pool, name: string) => (run: { signal: AbortSignal }) => Promise<void>;
const sample =
  RELEASE === 'shared-limit' ? await importSample<{ sharedLimit: SharedLimit }>('shared-limit') : undefined;
const waitForTurn = sample?.sharedLimit(pool, 'crm');

const crm = defineHandler({
  name: 'Crm.sync',
  source: topic<string>('contacts'),
  subscription: 'crm',
  redelivery: SOON,
  plugins: RELEASE === 'rate-limit' ? [rateLimit({ perSecond: 10 })] : [],
  async handle(delivery) {
    await waitForTurn?.(delivery);
    await call('sync', delivery.payload);
    return success();
  },
});

function saga(name: string, source: string, action: string, redelivery: typeof SOON) {
  return defineWorkflow({
    name,
    version: 1,
    input: z.string(),
    triggers: startOnTopic(source),
    async run(flow, id) {
      await flow.step('reserve', () => call('reserve', id), { compensate: () => call('release', id) });
      await flow.step(action, () => call(action, id), { redelivery });
    },
  });
}

const reminder = defineWorkflow({
  name: 'reminder',
  version: 1,
  input: z.string(),
  triggers: startOnTopic('flights'),
  async run(flow, id) {
    await flow.step('book', () => call('book', id));
    await flow.sleep('until the departure', seconds(8));
    await flow.step('remind', async () => {
      if (RELEASE === 'stale-check' && id.startsWith('departed')) return;
      await call('remind', id);
    });
  },
});

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [index, billing, thumbnails, crm],
  attemptStore: RELEASE === 'attempt-store' ? postgresAttemptStore({ pool }) : undefined,
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [saga('checkout', 'orders', 'charge', SOON), saga('ingest', 'files', 'index', LATE), reminder],
    scanIntervalMs: 500,
  },
});
