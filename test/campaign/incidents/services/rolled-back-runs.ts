// The releases of docs/guides/incidents/roll-back.md whose runs finish after a rollback, or wait for their version.
import { defineHandler, fixedBackoff, seconds, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import {
  defineWorkflow,
  scheduledTime,
  signalOn,
  startOn,
  type ExtendedFlow,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { z } from 'zod';
import { call, importSample, pool, RELEASE, SITE_CONFIG } from './outside.js';

const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(100) };
const startOnTopic = (name: string) => startOn(topic<string>(name), { id: ({ payload }) => payload });
const onPayment = (signal: string) =>
  signalOn(topic<{ orderId: string }>('payments'), { signal, id: ({ payload }) => payload.orderId });

/** The release `bad-code` cannot charge for an id that begins with `gift`. */
async function charge(id: string): Promise<void> {
  if (RELEASE === 'bad-code' && id.startsWith('gift')) throw new Error('gift cards are broken');
  await call('charge', id);
}

const billing = defineHandler({
  name: 'Billing.charge',
  source: topic<string>('bills'),
  subscription: 'billing',
  redelivery,
  handle: ({ payload }) => charge(payload).then(() => success()),
});

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  triggers: [startOnTopic('orders'), onPayment('paid')],
  async run(flow, id) {
    await flow.step('reserve', () => call('reserve', id), {
      compensate: { run: () => call('release', id), redelivery },
    });
    await flow.step('charge', () => charge(id), { redelivery, onExhausted: id.includes('held') ? 'hold' : 'fail' });
  },
});

/** The wait ends before the store stops keeping payments, which takes a minute. */
const prepaidCheckout = defineWorkflow({
  name: 'checkout',
  version: 2,
  input: z.string(),
  triggers: [startOnTopic('orders'), onPayment('settled')],
  async run(flow, id) {
    await flow.step('reserve', () => call('reserve', id));
    const timeoutMs = id.startsWith('prepaid') ? seconds(55) : undefined;
    const hasExpired = timeoutMs !== undefined && (await flow.signal('settled', { timeoutMs })) === undefined;
    await flow.step('charge', () => call(hasExpired ? 'expire' : 'charge', id));
  },
});

function shipBy(carrier: string) {
  return async (flow: ExtendedFlow, id: string): Promise<void> => {
    await flow.step('pack', () => call('pack', id));
    if (id.startsWith('waiting')) await flow.signal('labelled');
    await flow.step(carrier, () => call(carrier, id));
  };
}

const { definitions: shipOrders } = await importSample<Pick<WorkflowsOptions, 'definitions'>>('ship-order', {
  shipByPost: shipBy('post'),
  shipByCourier: shipBy('courier'),
});

/** Starts `ship-order` in the highest version, because the sample has no trigger. */
const dispatch = defineWorkflow({
  name: 'dispatch',
  version: 1,
  input: z.string(),
  triggers: [startOnTopic('parcels')],
  run: (flow, id) => flow.child('ship-order', id, { id }),
});

const sendDigest = (flow: ExtendedFlow) =>
  flow.step('send', () => call('send', String(scheduledTime(flow)?.getTime())));
const digest = defineWorkflow({ name: 'digest', version: 1, input: z.string(), run: sendDigest });
const regionalDigest = defineWorkflow({
  name: 'digest',
  version: 2,
  input: z.object({ region: z.string() }),
  run: sendDigest,
});

const previous = [checkout, dispatch, digest, ...shipOrders.slice(0, 1)];
const ADDED_BY_RELEASE: Record<string, typeof shipOrders> = {
  courier: shipOrders.slice(1, 2),
  'post-again': shipOrders.slice(1),
  prepaid: [prepaidCheckout],
};

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [billing],
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [
      ...previous,
      ...(ADDED_BY_RELEASE[RELEASE] ?? []),
      ...(RELEASE === 'regions' ? [regionalDigest] : []),
    ],
    scanIntervalMs: 500,
  },
});
