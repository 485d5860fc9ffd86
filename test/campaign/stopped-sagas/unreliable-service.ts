// A payment service that charges, and then replies late or crashes. It is back before a step has used up its attempts.
import { defineHandler, seconds, success, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import { remoteStep, stepResult, workflowEvents } from 'pulsework/workflow';
import { Payment, type Provider } from './provider.js';

export const CHARGE_TOPICS = {
  'late service': topic('late-charges', { payload: Payment }),
  'crashing service': topic('crashing-charges', { payload: Payment }),
};
/** Several times the two timeouts for which a stopped step waits without a receipt. */
export const ABSENCE_SECONDS = 25;
/** These outlast a crash for each order, and a fault of the fleet. */
export const SERVICE_ATTEMPTS = 30;

export function unreliableService(provider: Provider, route: keyof typeof CHARGE_TOPICS): FleetRelease {
  const crashedOrders = new Set<string>();
  return ({ sleep, crash }) => ({
    handlers: [
      defineHandler({
        name: 'payments',
        source: CHARGE_TOPICS[route],
        subscription: 'payments',
        concurrency: 100,
        publishes: [workflowEvents('order')],
        async handle(delivery) {
          const { payload } = delivery;
          const key = remoteStep(delivery)!.idempotencyKey;
          const isAnswered = provider.charge(payload, key);
          if (route === 'late service') await sleep(seconds(ABSENCE_SECONDS));
          else if (!crashedOrders.has(payload.order)) await (crashedOrders.add(payload.order), crash());
          return isAnswered ? stepResult(delivery, key) : success();
        },
      }),
    ],
  });
}
