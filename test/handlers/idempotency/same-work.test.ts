// A record suppresses only the same work: not that of another event type, handler, service or payload.
import Database from 'libsql';
import {
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type IdempotencyScope,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { sqliteEffects, sqliteIdempotencyStore } from 'pulsework/sqlite';
import { memoryOutbox, testFleet } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { sqliteFileForTest } from '../../support/fixtures/sqlite-file.js';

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
    const { database, file } = sqliteFileForTest(Database);
    const inboxStore = sqliteEffects(file);
    await inboxStore.open();
    const ran: string[] = [];
    const handle = ({ payload }: Delivery<Event>) => (ran.push(payload.type), success());
    const guard = (scope: IdempotencyScope, key = byId): HandlerOptions => {
      const options = { key, scope, ttlMs: days(1) };
      return option === 'effects'
        ? { effects: effects({ ...options, store: inboxStore }) }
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

  it('keeps event types apart in a scope per event type', async () => {
    const { fleet, ran, guard, routes, send, reasons } = await shop();
    await fleet.deploy({ handlers: routes(guard({ perEventType: 'billing' })) });
    for (const event of [paid, refunded, refunded]) await send(events, event);

    expect([ran, reasons()]).toEqual([['paid', 'refunded'], []]);
  });

  it('dead-letters a message whose key another handler has used in its scope', async () => {
    const { fleet, ran, guard, handler, send, redrive, reasons } = await shop();
    const charge = handler('charge', events, guard('billing'));
    await fleet.deploy({ handlers: [charge, handler('refund', refunds, guard('billing'))] });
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

  it('dead-letters a message whose key another service has used in a copied scope', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    await fleet.deploy({ handlers: [handler('charge', events, guard('inbox'))] });
    await fleet.startService({ handlers: [handler('ship', refunds, { ...guard('inbox'), subscription: 'shipping' })] });
    await send(events, paid);
    await send(refunds, paid);

    expect(ran).toEqual(['paid']);
    expect(reasons(refunds)).toEqual([expect.stringMatching(/subscription "billing" has used.*each service its own/)]);
  });

  it('keeps the records of a renamed subscription', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    for (const subscription of ['billing', 'collection']) {
      await fleet.deploy({ handlers: [handler('charge', events, { ...guard('billing'), subscription })] });
      await send(events, paid);
    }

    expect([ran, reasons()]).toEqual([['paid'], []]);
  });

  it.each([undefined, null, ''])('dead-letters another payload under a key whose id is %j', async (id) => {
    const { fleet, ran, guard, handler, send, redrive, reasons } = await shop();
    await fleet.deploy({ handlers: [handler('charge', events, guard('billing', byTypeAndId))] });
    for (const paymentId of [1, 1, 2]) await send(events, { type: 'paid', id, paymentId } as never);
    expect(ran).toEqual(['paid']);
    expect(reasons()).toEqual([expect.stringMatching(/another payload has used.*empty, null or undefined/)]);

    const corrected = ({ payload }: Delivery<Event>): string => `paid/${String(Reflect.get(payload, 'paymentId'))}`;
    await fleet.deploy({ handlers: [handler('charge', events, guard('billing', corrected))] });
    await redrive();
    expect(ran).toEqual(['paid', 'paid']);
  });

  it('suppresses a resend with a new time under a complete key', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    await fleet.deploy({ handlers: [handler('charge', events, guard('billing', byTypeAndId))] });
    for (const sentAt of [1, 2]) await send(events, { ...paid, sentAt } as Event);

    expect([ran, reasons()]).toEqual([['paid'], []]);
  });

  it.each(['directly', 'through another handler'])('dead-letters its own output that comes back %s', async (way) => {
    const outbox = memoryOutbox();
    const keys = { key: byId, scope: 'checks', ttlMs: days(1) };
    const inbox = effects(events, { ...keys, store: outbox.effects() });
    const guard =
      option === 'effects'
        ? { effects: inbox }
        : { idempotent: idempotent(events, { ...keys, store: memoryIdempotencyStore() }) };
    const check = defineHandler({
      name: 'check',
      source: events,
      subscription: 'depot',
      ...guard,
      handle(delivery) {
        const again = (way === 'directly' ? events : refunds).message(delivery.payload);
        if (option === 'idempotent') return success(again);
        outbox.add(inbox.transaction(delivery), again);
        return success();
      },
    });
    const handle = ({ payload }: Delivery<Event>) => success(events.message(payload));
    const echo = defineHandler({ name: 'echo', source: refunds, subscription: 'depot', handle });
    await using fleet = await testFleet({ handlers: [check, echo], outbox }, { workers: 1 });
    await fleet.publish(events, paid);
    await fleet.advanceBy(minutes(5));

    expect(fleet.published(events)).toHaveLength(2);
    expect(fleet.deadLetters(events)).toMatchObject([{ reason: expect.stringMatching(/own output.*defer\(\)/) }]);
  });

  it('keeps the records of a renamed handler', async () => {
    const { fleet, ran, guard, handler, send, reasons } = await shop();
    for (const name of ['charge', 'collect']) {
      await fleet.deploy({ handlers: [handler(name, events, guard('billing'))] });
      await send(events, paid);
    }

    expect([ran, reasons()]).toEqual([['paid'], []]);
  });
});
