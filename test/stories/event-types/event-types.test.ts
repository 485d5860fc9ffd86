// The recipes of docs/guides/handlers/event-types.md on three workers.
import 'reflect-metadata';
import { Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container, inject } from 'inversify';
import {
  days,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type IdempotencyScope,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { DELIVERY, inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { Messages, rehearse } from 'pulsework/operations';
import type { FleetProcess, FleetRelease, TestFleet } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { sectionOf } from '../../architecture/markdown.js';
import { HANDLER_EVENTS } from '../support/events.js';
import { receipts, withLetters } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

type Event = { type: string; id: string };
const ORDERED = { type: 'key-shared', ordering: 'key' } as const;
const ORDERS = ids('order', 9);
const OLD_TYPES = ['created', 'paid'];
const ALL_TYPES = ['created', 'refunded', 'paid'];
const events = topic<Event>('events');

async function send(fleet: TestFleet, types: readonly string[]) {
  for (const id of ORDERS) for (const type of types) await fleet.publish(events, { type, id }, { key: id });
  await fleet.advanceBy(seconds(1));
}

function shop() {
  const handled = new Map(ORDERS.map((id) => [id, [] as string[]]));
  const record = (id: string, type: string) => {
    handled.get(id)!.push(type);
    return success();
  };
  /** A release whose schema lists only the types that it routes. */
  const release = (types: readonly string[], options: HandlerOptions = {}) => {
    const source = topic('events', { payload: z.object({ type: z.enum(types), id: z.string() }) });
    const shared = { name: 'orders', source, subscription: 'billing', ...ORDERED, ...options };
    const route = (type: string) =>
      defineHandler({ ...shared, when: { type }, handle: ({ payload }) => record(payload.id, type) });
    return { handlers: types.map(route), status: true };
  };
  const histories = () => [...new Set([...handled.values()].map((types) => types.join()))];
  return { handled, record, release, histories };
}

async function rehearsed(fleet: TestFleet, release: FleetRelease) {
  await fleet.advanceBy(seconds(10));
  const { findings } = await fleet.operate((config, transport) => rehearse(config, transport), release);
  return findings.map(({ status, message, fix }) => `${status}: ${message}; ${fix}`).join('\n');
}

async function command(fleet: TestFleet, action: string, handler: string) {
  const target = { handler, subscription: 'billing', sources: ['persistent://public/default/events'] };
  await fleet.publish('pulsework-control', { format: 1, id: action, atMs: fleet.clock.now(), action, ...target });
  await fleet.advanceBy(seconds(1));
}

it.each(HANDLER_EVENTS)('a paid event waits for the retry of its created event through %s', async (_, event) => {
  const { handled, record } = shop();
  const failOnce = new Set(ORDERS);
  @Handler({ subscription: 'billing', ...ORDERED })
  class Orders {
    constructor(private readonly process: FleetProcess) {}

    @Subscribe(events, { when: { type: 'created' } })
    async open({ payload: { id } }: Delivery<Event>) {
      await this.process.sleep(seconds(2));
      return failOnce.delete(id) ? retryAfter(seconds(20)) : record(id, 'created');
    }

    @Subscribe(events, { when: { type: 'paid' } })
    book({ payload: { id } }: Delivery<Event>) {
      return record(id, 'paid');
    }
  }
  const fleet = await startFleet((process) => ({ handlers: [Orders], resolve: () => new Orders(process) }));
  await send(fleet, OLD_TYPES);
  await event(fleet);
  await fleet.advanceBy(minutes(5));

  expect([...handled.values()].map((types) => [...new Set(types)])).toEqual(ORDERS.map(() => OLD_TYPES));
  expect([...fleet.broker.stats('persistent://public/default/events').subscriptions.keys()]).toEqual(['billing']);
});

describe('add a type', () => {
  it('a type that arrives halfway through the rollout is handled once after a redrive', async () => {
    const { release, histories } = shop();
    const fleet = await startFleet(release(OLD_TYPES));
    const next = release(ALL_TYPES);
    expect(await rehearsed(fleet, next)).toContain(
      'warning: "orders" adds "refunded", which the running workers reject',
    );
    await fleet.deploy(next, { workers: 1 });
    await send(fleet, ['created', 'refunded']);
    expect(fleet.deadLetters(events)[0]?.reason).toContain('no route matches field "type" with "refunded"');
    await fleet.deploy(next);
    await withLetters(fleet, (letters) => letters.redrive({ allowReordering: true }));
    expect(histories()).toEqual(['created,refunded']);
  });

  it('block-key keeps the order if the producer goes first', async () => {
    const { release, histories } = shop();
    const fleet = await startFleet(release(OLD_TYPES, { onDeadLetter: 'block-key' }));
    await send(fleet, ALL_TYPES);
    expect(histories()).toEqual(['created']);
    await fleet.deploy(release(ALL_TYPES, { onDeadLetter: 'block-key' }));
    expect(histories()).toEqual([ALL_TYPES.join()]);
  });

  it('a replay runs the skipped type, and the others stay recorded under the same key', async () => {
    const { release, histories } = shop();
    const once = idempotent<Event>({
      key: ({ payload }) => payload.id,
      scope: { perEventType: 'orders' },
      store: memoryIdempotencyStore(),
      ttlMs: days(1),
    });
    const fleet = await startFleet(release(OLD_TYPES, { unmatched: 'skip', idempotent: once }));
    await send(fleet, [...ALL_TYPES, 'paid']);
    expect(histories()).toEqual(['created,paid']);
    expect(fleet.deadLetters(events)).toEqual([]);

    await fleet.deploy(release(ALL_TYPES, { unmatched: 'skip', idempotent: once }));
    await fleet.operate((config, transport) =>
      new Messages({ ...config, transport }).replay({ handler: 'orders', since: new Date(0) }),
    );
    expect(histories()).toEqual(['created,paid,refunded']);
  });

  it("the guide's replay refunds each order once, although new workers have refunded some", async () => {
    const command = /^npx pulsework replay .*/m.exec(
      sectionOf('docs/guides/handlers/event-types.md', 'Add a type'),
    )![0];
    const { release, histories } = shop();
    const store = memoryIdempotencyStore();
    const key = ({ payload }: Delivery<Event>) => `${payload.type}/${payload.id}`;
    const once = idempotent(events, { key, scope: 'ledger', store, ttlMs: days(1) });
    const next = release(ALL_TYPES, { unmatched: 'skip', idempotent: once });
    const fleet = await startFleet(release(OLD_TYPES, { unmatched: 'skip', idempotent: once }));
    await fleet.deploy(next, { workers: 2 });
    await send(fleet, ALL_TYPES);
    expect(histories().toSorted()).toEqual(['created,paid', 'created,refunded,paid']);

    await fleet.deploy(next);
    const selection = { types: [/--type (\S+)/.exec(command)![1]!], again: command.includes('--again') };
    await fleet.operate((config, transport) =>
      new Messages({ ...config, transport }).replay({ handler: 'orders', since: new Date(0), ...selection }),
    );

    expect(histories().toSorted()).toEqual(['created,paid,refunded', 'created,refunded,paid']);
  });
});

it('a rehearsal fails for a release that would skip or reject a type in use', async () => {
  const fleet = await startFleet(shop().release(ALL_TYPES));
  await send(fleet, ALL_TYPES);
  expect(await rehearsed(fleet, shop().release(OLD_TYPES, { unmatched: 'skip' }))).toContain(
    'error: "orders" would skip "refunded"',
  );
  expect(await rehearsed(fleet, shop().release(OLD_TYPES))).toMatch(
    /error: "orders" would dead-letter 9 of 27.*no route/,
  );
});

it('one method becomes several, and keeps its records, ids and pause', async () => {
  const { record, histories } = shop();
  const store = memoryIdempotencyStore();
  const once = (scope: IdempotencyScope = 'billing/Orders.onEvent') =>
    idempotent(events, { key: ({ payload }) => `${payload.type}/${payload.id}`, store, ttlMs: days(1), scope });
  const handle = ({ payload: { id, type } }: Delivery<Event>) => {
    record(id, type);
    return success(receipts.message(id));
  };
  @Handler({ subscription: 'billing', ...ORDERED, idempotent: once() })
  class Orders {
    @Subscribe(events)
    onEvent(delivery: Delivery<Event>) {
      return handle(delivery);
    }
  }
  const split = (name?: string, scope: IdempotencyScope = { perEventType: 'billing/Orders.onEvent' }) => {
    @Handler({ subscription: 'billing', ...ORDERED, idempotent: once(scope) })
    class Split {
      @Subscribe(events, { name, when: { type: 'created' } })
      open(delivery: Delivery<Event>) {
        return handle(delivery);
      }

      @Subscribe(events, { name, when: { type: 'paid' } })
      book(delivery: Delivery<Event>) {
        return handle(delivery);
      }
    }
    return { handlers: [Split], status: true };
  };
  const fleet = await startFleet({ handlers: [Orders], status: true });
  await send(fleet, ['created']);
  for (const careless of [split(), split('Orders.onEvent')]) {
    expect(await rehearsed(fleet, careless)).toMatch(
      /error: .*idempotency scope.*set scope: 'billing\/Orders.onEvent'/,
    );
  }

  await command(fleet, 'pause', 'Orders.onEvent');
  await fleet.deploy(split('Orders.onEvent', 'billing/Orders.onEvent'));
  await send(fleet, OLD_TYPES);
  expect(histories()).toEqual(['created']);
  await command(fleet, 'resume', 'Orders.onEvent');
  await fleet.advanceBy(seconds(10));
  expect(histories()).toEqual(['created,paid']);
  for (const { properties } of fleet.published(receipts)) {
    expect(properties['pulsework-message-id']).toMatch(/\/Orders\.onEvent\/0$/);
  }
});

it('routes of a request-scoped Inversify class run in a worker and in a redrive', async () => {
  const { record, histories, release } = shop();
  @Handler({ subscription: 'billing', ...ORDERED })
  class Orders {
    constructor(@inject(DELIVERY) private readonly delivery: Delivery<Event>) {}

    @Subscribe(events, { when: { type: ['created', 'paid'] } })
    apply() {
      return record(this.delivery.payload.id, this.delivery.payload.type);
    }

    @Subscribe(events, { when: { type: 'refunded' } })
    refund() {
      return record(this.delivery.payload.id, 'refund');
    }
  }
  const fleet = await startFleet(release(OLD_TYPES));
  await send(fleet, ['created', 'refunded']);
  await fleet.deploy(() => ({ handlers: [Orders], resolve: inversifyResolver(new Container()) }));
  await withLetters(fleet, (letters) => letters.redrive({ allowReordering: true }));
  await send(fleet, ['paid']);
  expect(histories()).toEqual(['created,refund,paid']);
});

it('three NestJS applications route to the methods of a provider', async () => {
  const { record, histories } = shop();
  const fleet = await startFleet({ handlers: [] }, { workers: 1 });
  @Handler({ subscription: 'billing', ...ORDERED })
  class Orders {
    constructor(@Inject('record') private readonly note: typeof record) {}

    @Subscribe(events, { when: { type: 'created' } })
    open({ payload }: Delivery<Event>) {
      return this.note(payload.id, 'open');
    }

    @Subscribe(events, { when: { type: 'paid' } })
    book({ payload }: Delivery<Event>) {
      return this.note(payload.id, 'book');
    }
  }
  for (let count = 0; count < 3; count++) {
    @Module({
      imports: [PulseworkModule.forRoot({ transport: embedded({ broker: fleet.broker }) })],
      providers: [{ provide: 'record', useValue: record }, Orders],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    onTestFinished(() => fleet.run(app.close()));
  }
  await send(fleet, OLD_TYPES);
  expect(histories()).toEqual(['open,book']);
});
