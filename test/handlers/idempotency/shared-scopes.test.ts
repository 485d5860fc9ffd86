// One explicit idempotency scope for several event types or handlers.
import Database from 'libsql';
import {
  days,
  defineHandler,
  effects,
  idempotent,
  minutes,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { sqliteEffects, sqliteIdempotencyStore } from 'pulsework/sqlite';
import { testFleet } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';

interface Event {
  readonly type: string;
  readonly id: string;
}

const events = topic<Event>('events');
const refunds = topic<Event>('refunds');
const paid = { type: 'paid', id: 'A' };
const refunded = { type: 'refunded', id: 'A' };
const byId = ({ payload }: Delivery<Event>): string => payload.id;
const byTypeAndId = ({ payload }: Delivery<Event>): string => `${payload.type}/${payload.id}`;

describe.each(['idempotent', 'effects'])('%s', (option) => {
  async function shop() {
    const database = new Database(':memory:');
    const ran: string[] = [];
    const handle = ({ payload }: Delivery<Event>) => (ran.push(payload.type), success());
    const guard = (scope: string | undefined, key = byId): HandlerOptions => {
      const options = { key, scope, ttlMs: days(1) };
      return option === 'effects'
        ? { effects: effects({ ...options, store: sqliteEffects({ database }) }) }
        : { idempotent: idempotent({ ...options, store: sqliteIdempotencyStore({ database }) }) };
    };
    const handler = (name: string, source: typeof events, options: object) =>
      defineHandler({ name, source, subscription: 'billing', handle, ...options });
    const routes = (options: HandlerOptions) =>
      ['paid', 'refunded'].map((type) => handler('orders', events, { ...options, when: { type } }));
    const fleet = await testFleet({ handlers: [] }, { workers: 1 });
    onTestFinished(() => fleet.close());
    const send = async (source: typeof events, event: Event): Promise<void> => {
      await fleet.publish(source, event);
      await fleet.advanceBy(minutes(1));
    };
    const redrive = () => fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive({}));
    const reasons = (source = events) => fleet.deadLetters(source).map(({ reason }) => reason);
    return { fleet, ran, guard, handler, routes, send, redrive, reasons };
  }

  it('dead-letters an event whose key another type has used, and runs it once the key has the type', async () => {
    const { fleet, ran, guard, routes, send, redrive, reasons } = await shop();
    await fleet.deploy({ handlers: routes(guard('billing')) });
    for (const event of [paid, paid, refunded]) await send(events, event);
    expect(ran).toEqual(['paid']);
    expect(reasons()).toEqual([expect.stringMatching(/an event of type "paid" has used.*add the event type to "key"/)]);

    const key = (delivery: Delivery<Event>) => (delivery.payload.type === 'paid' ? byId : byTypeAndId)(delivery);
    await fleet.deploy({ handlers: routes(guard('billing', key)) });
    await redrive();
    await send(events, paid);
    expect(ran).toEqual(['paid', 'refunded']);
  });

  it('keeps event types apart in the default scope', async () => {
    const { fleet, ran, guard, routes, send, reasons } = await shop();
    await fleet.deploy({ handlers: routes(guard(undefined)) });
    for (const event of [paid, refunded, refunded]) await send(events, event);

    expect([ran, reasons()]).toEqual([['paid', 'refunded'], []]);
  });

  it.each([
    { name: 'both set', first: 'billing', second: 'billing' },
    { name: 'is the default of the first', first: undefined, second: 'billing/charge' },
  ])('dead-letters a message whose key another handler has used in a scope that $name', async ({ first, second }) => {
    const { fleet, ran, guard, handler, send, redrive, reasons } = await shop();
    const charge = handler('charge', events, guard(first));
    await fleet.deploy({ handlers: [charge, handler('refund', refunds, guard(second))] });
    await send(events, paid);
    await send(refunds, refunded);
    expect(await redrive()).toMatchObject({ completed: 0 });
    expect(ran).toEqual(['paid']);
    expect(reasons(refunds).at(-1)).toMatch(/handler "charge" has used.*its own "scope"/);

    await fleet.deploy({ handlers: [charge, handler('refund', refunds, guard('refunds'))] });
    await redrive();
    expect(ran).toEqual(['paid', 'refunded']);
  });

  it('lets handlers share a scope if their keys differ', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    const shared = guard('billing', byTypeAndId);
    await fleet.deploy({ handlers: [handler('charge', events, shared), handler('refund', refunds, shared)] });
    for (const event of [paid, paid]) await send(events, event);
    for (const event of [refunded, refunded]) await send(refunds, event);

    expect([ran, reasons(), reasons(refunds)]).toEqual([['paid', 'refunded'], [], []]);
  });

  it('keeps the records of a renamed handler', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    for (const name of ['charge', 'collect']) {
      await fleet.deploy({ handlers: [handler(name, events, guard('billing'))] });
      await send(events, paid);
    }

    expect([ran, reasons()]).toEqual([['paid'], []]);
  });

  it('takes a record that names no handler for its own', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    await fleet.deploy({ handlers: [handler('charge', events, guard(undefined))] });
    await send(events, paid);
    const shared = guard('billing/charge');
    await fleet.deploy({ handlers: [handler('charge', events, shared), handler('refund', refunds, shared)] });
    await send(events, paid);

    expect([ran, reasons()]).toEqual([['paid'], []]);
  });
});
