// The workflows and schedules that docs/guides/incidents/late-workflows.md names.
import { fixedBackoff, skip, topic, type SkipOutcome } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, scheduledTime, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { call, pool, RELEASE, SITE_CONFIG } from './outside.js';

const redelivery = { maxDeliveries: 999, backoff: fixedBackoff(1_000) };
const Order = z.object({ orderId: z.string() });
const Payment = z.object({ cents: z.number() });
const PRICE_CENTS = 1_000;
const startOnTopic = (name: string) => [startOn(topic<string>(name), { id: ({ payload }) => payload })];

/** The triggers of the first release throw for some orders, and ignore others. */
function orderIdOf({ payload: { orderId } }: { payload: z.infer<typeof Order> }): string | SkipOutcome {
  if (RELEASE !== 'first') return orderId;
  if (orderId.startsWith('rejected')) throw new Error('the trigger has a bug');
  return orderId.startsWith('ignored') ? skip('the trigger has a bug') : orderId;
}

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: Order,
  idReuse: RELEASE === 'id-reuse' ? 'after-end' : undefined,
  triggers: [startOn(topic('orders', { payload: Order }), { id: orderIdOf })],
  run: (flow, { orderId }) => flow.step('ship', () => call('ship', orderId)),
});

/** Takes instalments. An order with a deposit is refunded in a `catch` block, once its parcel is back. */
const layaway = defineWorkflow({
  name: 'layaway',
  version: 1,
  input: z.string(),
  triggers: [
    ...startOnTopic('layaways'),
    signalOn(topic('payments', { payload: Order.extend(Payment.shape) }), { signal: 'paid', id: orderIdOf }),
  ],
  async run(flow, id) {
    await flow.step('reserve', () => call('reserve', id), {
      compensate: { run: () => call('release', id), redelivery },
    });
    try {
      for (let paidCents = 0; paidCents < PRICE_CENTS;) {
        const { cents } = await flow.signal('paid', { payload: Payment });
        await flow.step('book', () => call(`book ${cents}`, id));
        paidCents += cents;
      }
    } catch (error) {
      if (id.startsWith('deposit')) {
        await flow.step('recall', () => call('recall', id));
        await flow.signal('returned');
        await flow.step('refund', () => call('refund', id));
      }
      throw error;
    }
  },
});

/** An id begins with its tenant. The files of `slow` never come. */
const tenantExport = defineWorkflow({
  name: 'export',
  version: 1,
  input: z.string(),
  limits: { perKey: { key: (id) => id.split('-')[0]!, concurrency: RELEASE === 'higher-limit' ? 3 : 1 } },
  triggers: startOnTopic('exports'),
  async run(flow, id) {
    await flow.step('open', () => call('open', id), { compensate: () => call('discard', id) });
    if (id.includes('slow')) await flow.signal('files');
    await flow.step('send', () => call('send', id));
  },
});

/** The ledger has a tick under its region and time, and any other run under its own id. */
const report = defineWorkflow({
  name: 'report',
  version: 1,
  input: z.string(),
  triggers: startOnTopic('reports'),
  async run(flow, region) {
    const time = scheduledTime(flow);
    const id = time === undefined || flow.id.includes('-manual-') ? flow.id : `${region} ${time.toISOString()}`;
    await flow.step('build', () => call('build', id), { compensate: { run: () => call('discard', id), redelivery } });
    await flow.step('send', () => call('send', id), { compensate: 'unnecessary', redelivery });
  },
});

const EVERY_TWO_SECONDS = { workflow: report, cron: '*/2 * * * * *' };
const schedules = [
  { ...EVERY_TWO_SECONDS, id: 'nightly', input: 'eu' },
  { ...EVERY_TWO_SECONDS, id: 'overseas', input: 'us', catchUp: 'all' as const },
];

export default defineConfig({
  ...SITE_CONFIG,
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [checkout, layaway, tenantExport, report],
    schedules: RELEASE === 'schedules' ? schedules : [],
    scanIntervalMs: 500,
  },
});
