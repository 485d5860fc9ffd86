// An order whose triggers answer a late payment or cancellation with a mail, for the tests of `onLate`.
import { defineHandler, minutes, success, topic, type Delivery, type Outcome } from 'pulsework';
import { cancelOn, signalOn, type ExtendedFlow, type WorkflowRecord } from 'pulsework/workflow';
import { z } from 'zod';

const Request = z.object({ orderId: z.string(), email: z.string() });

export const payments = topic('payments', { payload: Request });
export const cancellations = topic('cancellations', { payload: Request });
export const Mail = z.object({ to: z.string(), about: z.string(), status: z.string() });
export const mails = topic('mails', { payload: Mail });
export const REQUEST = { orderId: 'A', email: 'ann@example.com' };
export const WAIT_MS = minutes(10);

export const mailer = defineHandler({ name: 'mailer', source: mails, subscription: 'mailer', handle: () => success() });

export type OnLate = (message: Delivery<z.infer<typeof Request>>, run: WorkflowRecord) => Outcome | Promise<Outcome>;

export const sendMail: OnLate = ({ payload, topic: source }, { status }) =>
  success(mails.message({ to: payload.email, about: source.split('/').at(-1) ?? '', status }));

export function triggersWith(onLate: OnLate | undefined) {
  const id = ({ payload }: Delivery<z.infer<typeof Request>>): string => payload.orderId;
  // The signal leaves out the address, which only the message has.
  return [
    signalOn(payments, { signal: 'paid', id, payload: () => true, onLate }),
    cancelOn(cancellations, { id, onLate }),
  ];
}

/** Waits for the payment, ships, and then waits for the delivery. Each of the three takes up to `WAIT_MS`. */
export function orderOf(ship: () => Promise<unknown>) {
  return async (flow: ExtendedFlow): Promise<void> => {
    await flow.step('reserve', () => undefined, { compensate: () => undefined });
    await flow.signal('paid', { timeoutMs: WAIT_MS });
    await flow.step('ship', ship, { compensate: 'impossible', timeoutMs: 2 * WAIT_MS });
    await flow.sleep('delivery', WAIT_MS);
  };
}
