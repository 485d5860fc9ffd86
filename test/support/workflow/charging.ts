// An order workflow with one remote step, whose handler makes a charge and returns its id.
import { defineHandler, fixedBackoff, minutes, seconds, topic, type Delivery, type Outcome } from 'pulsework';
import { defineWorkflow, workflowEvents, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export const Charge = z.object({ orderId: z.string(), amount: z.number() });
export type Charge = z.infer<typeof Charge>;
export const charges = topic('charges', { payload: Charge });
export const Done = z.object({ id: z.string() });
export const AGAIN = { backoff: fixedBackoff(seconds(1)), maxDeliveries: 3 };

export function charger(handle: (delivery: Delivery<Charge>) => Outcome | Promise<Outcome>) {
  const publishes = [workflowEvents('order')];
  return defineHandler({ name: 'Bank.charge', source: charges, subscription: 'bank', publishes, handle });
}

export function workflow(run: (flow: ExtendedFlow) => Promise<unknown>) {
  return defineWorkflow({ name: 'order', version: 1, input: z.object({ amount: z.number() }), run });
}

export const START = { id: 'A-1', input: { amount: 5 } };
export const INPUT = { orderId: 'A-1', amount: 5 };

export const Order = workflow(async (flow) => {
  const { id } = await flow.step(
    'charge',
    { topic: charges, input: INPUT, result: Done },
    { redelivery: AGAIN, timeoutMs: minutes(5) },
  );
  return `charged ${id}`;
});
