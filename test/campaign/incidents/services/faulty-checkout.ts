// The workflow `checkout` of the guides to repairs: it reserves, charges and ships an order.
import { setTimeout as sleep } from 'node:timers/promises';
import { fixedBackoff, seconds, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, startOn, type ExtendedFlow, type ExtendedStep } from 'pulsework/workflow';
import { z } from 'zod';
import type { Order } from './checkout-order.js';
import { call, callOrRefuse, importSample, pool, RELEASE, SITE_CONFIG } from './outside.js';

type Checkout = new () => { run(flow: ExtendedFlow, id: string): Promise<void> };

const GIVES_UP = { maxDeliveries: 2, backoff: fixedBackoff(100) };
const RETRIES = { maxDeliveries: 1_000, backoff: fixedBackoff(seconds(2)) };
const CLEANUP_MS = seconds(30);

const shop = Object.fromEntries(
  ['reserve', 'release', 'charge', 'refund', 'ship'].map((action) => [action, (id: string) => call(action, id)]),
);
const sample =
  RELEASE === 'early-return' ? await importSample<{ Checkout: Checkout }>('refunded-by-hand', { shop }) : undefined;

/** A call that is answered within one turn of the event loop blocks no run, so a timer follows it. */
async function audit(id: string): Promise<void> {
  await call('audit', id);
  await sleep(50);
}

const box = defineWorkflow({
  name: 'box',
  version: 1,
  input: z.string(),
  run: (flow, id) => flow.step('pack', () => call('pack', id), { compensate: () => call('unpack', id) }),
});

async function checkout(flow: ExtendedFlow, order: Order): Promise<void> {
  const { id } = order;
  await flow.step('reserve', () => call('reserve', id), { compensate: () => call('release', id) });
  await flow.step('charge', ({ idempotencyKey }) => call('charge', id, idempotencyKey), {
    compensate: {
      run: (_result, { idempotencyKey }) => call('refund', id, idempotencyKey),
      redelivery: order.refund === 'retries' ? RETRIES : GIVES_UP,
    },
  });
  for (let count = 0; count < (order.boxes ?? 0); count++) {
    await flow.child(box, id, RELEASE === 'undoes-children' ? { compensate: () => call('unpack', id) } : {});
  }
  if (RELEASE === 'first' && order.bug === 'type-error') throw new TypeError('the order has no address');
  if (RELEASE === 'first' && order.bug === 'call-outside-step') await audit(id);
  try {
    await ship(flow, order);
  } catch (error) {
    if (order.onCancel === 'cleans-up') await cleanUp(flow, id);
    if (order.onCancel === 'is-swallowed' && !throwsAgain(flow)) await flow.signal('support');
    throw error;
  }
}

function throwsAgain(flow: ExtendedFlow): boolean {
  return RELEASE === 'patched-throw' ? flow.patched('throw-again') : RELEASE === 'plain-throw';
}

function ship(flow: ExtendedFlow, { id, shipment, connectsFirst, onCancel }: Order): Promise<void> {
  const refusesAt =
    (shipment ?? 'gives-up') === 'gives-up' && onCancel !== 'reruns' ? GIVES_UP.maxDeliveries : Infinity;
  async function callCourier(step: ExtendedStep) {
    if (RELEASE === 'checks-signal') step.signal.throwIfAborted();
    if (connectsFirst) await call('connect', 'courier');
    return callOrRefuse('ship', id, step, refusesAt);
  }
  return flow.step('ship', callCourier, {
    redelivery: shipment === 'retries' ? RETRIES : GIVES_UP,
    ...(shipment !== 'unknown' && { onExhausted: shipment === 'held' ? 'hold' : 'fail' }),
    ...(onCancel === 'reruns' && { onCancel: 'rerun', compensate: () => call('recall', id) }),
  });
}

async function cleanUp(flow: ExtendedFlow, id: string): Promise<void> {
  await flow.step('lock', () => call('lock', id));
  await flow.sleep('let the warehouse stop', CLEANUP_MS);
  await flow.step('unlock', () => call('unlock', id));
}

const definition = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.custom<Order>(),
  patches: { current: RELEASE === 'patched-throw' ? ['throw-again'] : [] },
  triggers: [
    startOn(topic<Order>('orders'), {
      id: ({ payload }) => payload.id,
      attributes: ({ payload }) => ({ source: payload.source ?? 'shop' }),
    }),
  ],
  run: (flow, order) => (sample === undefined ? checkout(flow, order) : new sample.Checkout().run(flow, order.id)),
});

export default defineConfig({
  ...SITE_CONFIG,
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [definition, box], scanIntervalMs: 500 },
});
