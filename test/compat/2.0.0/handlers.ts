// The handlers of `worker.ts`, written against release 1ae537ed. Change them only to take an upgrade step.
//
// They name the `key` and `scope` that were that release's defaults. The second process receives each message again, and the
// records of the first must suppress it.
import { brokerMessageKey, days, defineHandler, effects, idempotent, success, topic, type Delivery } from 'pulsework';
import { stores } from './site.js';

interface Payment {
  readonly type: 'paid' | 'refunded';
  readonly id: string;
  readonly invoice?: string;
}

export const payments = topic<Payment>('payments');
export const outputs = topic<string>('outputs');
/** The handlers that ran in this process, each with the id of its payment. */
export const handled: string[] = [];

const ttlMs = days(1);

function note(name: string, { payload }: Delivery<Payment>): string {
  handled.push(`${name} ${payload.id}`);
  return `${name} ${payload.id}`;
}

const plainInbox = effects(payments, { key: brokerMessageKey, scope: 'inbox/inbox', store: stores.effects, ttlMs });
/** Its transaction adds a row to the outbox, which the first process does not relay. */
const inbox = defineHandler({
  name: 'inbox',
  source: payments,
  subscription: 'inbox',
  effects: plainInbox,
  async handle(delivery) {
    await stores.outbox.add(plainInbox.transaction(delivery) as never, outputs.message(note('inbox', delivery)));
    return success();
  },
});

function book(name: string) {
  return (delivery: Delivery<Payment>) => {
    note(name, delivery);
    return success();
  };
}

const routedInbox = effects(payments, {
  key: brokerMessageKey,
  scope: { perEventType: 'routed/routed' },
  store: stores.effects,
  ttlMs,
});
const routes = (['paid', 'refunded'] as const).map((type) =>
  defineHandler({
    name: 'routed',
    source: payments,
    subscription: 'routed',
    when: { type },
    effects: routedInbox,
    handle: book(`route ${type}`),
  }),
);

const scopedInbox = defineHandler({
  name: 'scoped',
  source: payments,
  subscription: 'scoped',
  effects: effects(payments, { key: brokerMessageKey, store: stores.effects, scope: 'billing', ttlMs }),
  handle: book('scoped'),
});

/** The key of a payment without an invoice is `paid/undefined`. Its record has an outgoing message. */
const keyed = defineHandler({
  name: 'keyed',
  source: payments,
  subscription: 'keyed',
  idempotent: idempotent({
    scope: 'keyed/keyed',
    store: stores.idempotency,
    key: ({ payload }: Delivery<Payment>) => `${payload.type}/${payload.invoice}`,
    ttlMs,
  }),
  handle: (delivery) => success(outputs.message(note('keyed', delivery))),
});

export const SUBSCRIPTIONS = ['inbox', 'routed', 'scoped', 'keyed'];
export const handlers = [inbox, ...routes, scopedInbox, keyed];
