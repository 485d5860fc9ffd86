// The recipes of docs/guides/handlers/tables.md on three workers.
import 'reflect-metadata';
import { gunzipSync } from 'node:zlib';
import { Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container, inject } from 'inversify';
import {
  days,
  defineHandler,
  minutes,
  poison,
  seconds,
  success,
  table,
  topic,
  type Delivery,
  type Plugin,
  type ReceiveCall,
  type Table,
  type TableOptions,
  type Topic,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { rehearse } from 'pulsework/operations';
import type { FleetRelease, TestFleet } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { HANDLER_EVENTS, stayDown } from '../support/events.js';
import { ORDERS, orders, placeOrders, withLetters } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

const priceChanges = topic('prices', { payload: z.number(), tombstones: true });
/** The same topic, as a producer without the validator sees it. */
const uncheckedPrices = topic('prices');

/** A release whose handler records the price of tea for each order. Each worker has its own table. */
const quoting =
  (quoted: unknown[], source: Topic<never> = priceChanges, options?: TableOptions) =>
  () => {
    const prices = table(source, options);
    const handle = () => {
      quoted.push(prices.get('tea'));
      return success();
    };
    return {
      handlers: [defineHandler({ name: 'quote', source: orders, subscription: 'quotes', tables: [prices], handle })],
    };
  };

const each = (value: unknown) => ORDERS.map(() => value);
const healthOf = ({ workers }: TestFleet) => workers.map(({ runtime }) => runtime.tableHealth()[0]);
const findingsOf = async (fleet: TestFleet, release: FleetRelease) =>
  (await fleet.operate(rehearse, release)).findings.map(({ status, message }) => `${status}: ${message}`);

it.each([...HANDLER_EVENTS, ['a day without workers', (fleet: TestFleet) => stayDown(fleet, days(1))] as const])(
  'every worker has the latest prices after %s',
  async (_, event) => {
    const tables = new Map<string, Table>();
    const fleet = await startFleet(({ name }) => {
      tables.set(name, table(priceChanges));
      return { handlers: [], tables: [tables.get(name)!] };
    });
    await fleet.publish(priceChanges, 1, { key: 'tea' });
    await fleet.publish(priceChanges, 2, { key: 'jam' });
    await fleet.publish(priceChanges, 3, { key: 'tea' });
    await fleet.publish(priceChanges, null, { key: 'jam' });
    await event(fleet);
    await fleet.publish(priceChanges, 4, { key: 'rye' });
    await fleet.advanceBy(minutes(1));

    for (const { name } of fleet.workers.filter(({ isRunning }) => isRunning)) {
      expect(Object.fromEntries(tables.get(name)!)).toEqual({ tea: 3, rye: 4 });
    }
  },
);

it('orders that waited for the first worker see the latest price', async () => {
  const quoted: unknown[] = [];
  const fleet = await startFleet(quoting(quoted));
  await fleet.scale(0);
  for (let price = 1; price <= 1_500; price++) await fleet.publish(priceChanges, price, { key: 'tea' });
  await placeOrders(fleet);
  await fleet.scale(3);
  await fleet.advanceBy(seconds(1));

  expect(quoted).toEqual(each(1_500));
});

it('no order sees a price that was deleted during a broker outage', async () => {
  const quoted: unknown[] = [];
  const fleet = await startFleet(quoting(quoted));
  await fleet.publish(priceChanges, 1, { key: 'tea' });
  await fleet.settled();
  const endOutage = fleet.isolateBroker();
  await fleet.publish(priceChanges, null, { key: 'tea' });
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(5));
  expect(healthOf(fleet)).toMatchObject(fleet.workers.map(() => ({ state: 'stale', keys: 1 })));
  expect(fleet.worker(1).runtime.stalls()).toContainEqual(expect.objectContaining({ subkind: 'table' }));
  endOutage();
  await fleet.advanceBy(minutes(1));

  expect(quoted).toEqual(each(undefined));
  expect(fleet.worker(1).runtime.stalls()).toEqual([]);
});

it('an invalid price fails only until a valid one replaces it', async () => {
  const quoted: unknown[] = [];
  const fleet = await startFleet(quoting(quoted));
  await fleet.publish(priceChanges, 1, { key: 'tea' });
  await fleet.publish(uncheckedPrices, 'free', { key: 'tea' });
  await fleet.settled();
  await placeOrders(fleet);
  expect(quoted).toEqual([]);
  expect(healthOf(fleet)).toMatchObject(fleet.workers.map(() => ({ state: 'current', keys: 0, invalidKeys: 1 })));
  expect(fleet.logs.filter(({ message }) => message === 'table has an invalid value')).toMatchObject(
    fleet.workers.map(() => ({ fields: { key: 'tea' } })),
  );
  await fleet.publish(priceChanges, 2, { key: 'tea' });
  await fleet.advanceBy(minutes(1));

  expect(quoted).toEqual(each(2));
});

it('the workers warn that a delayed price applies at once', async () => {
  const fleet = await startFleet(quoting([]));
  await fleet.publish(priceChanges, 1, { key: 'tea', deliverAfterMs: days(1) });
  await fleet.advanceBy(seconds(1));

  expect(fleet.logs.filter(({ message }) => message.includes('delayed message at once'))).toHaveLength(3);
});

describe('a plugin that restores payloads', () => {
  const withPlugin =
    (quoted: unknown[], onReceive: NonNullable<Plugin['onReceive']>): FleetRelease =>
    () => ({ ...quoting(quoted)(), plugins: [{ name: 'restore', onReceive }] });
  const isMarked = ({ message }: ReceiveCall) => message.properties['stored'] !== undefined;
  const marked = (key: string) => ({ key, properties: { stored: 'elsewhere' } });

  it('a value that it cannot unpack affects only its key, also through a restart', async () => {
    const quoted: unknown[] = [];
    const fleet = await startFleet(
      withPlugin(quoted, (received) => (isMarked(received) ? gunzipSync(received.message.payload!) : undefined)),
    );
    await fleet.publish(priceChanges, 1, marked('jam'));
    await fleet.publish(priceChanges, 2, { key: 'tea' });
    await fleet.advanceBy(seconds(1));
    await placeOrders(fleet);
    await fleet.restart();

    expect(quoted).toEqual(each(2));
    expect(healthOf(fleet)).toMatchObject([1, 2, 3].map(() => ({ state: 'current', keys: 1, invalidKeys: 1 })));
  });

  it('a value that it cannot fetch pauses the handler until a new value replaces it', async () => {
    const quoted: unknown[] = [];
    const fleet = await startFleet(
      withPlugin(quoted, async (received) => (isMarked(received) ? Promise.reject(new Error('expired')) : undefined)),
    );
    await fleet.publish(priceChanges, 1, marked('tea'));
    await fleet.advanceBy(seconds(1));
    await placeOrders(fleet);
    await fleet.advanceBy(minutes(1));
    expect(quoted).toEqual([]);
    expect(fleet.worker(1).runtime.stalls()).toMatchObject([{ reason: expect.stringMatching(/key "tea".*expired/) }]);

    // An older value stays in the topic until it is compacted.
    fleet.broker.createSubscription('prices', 'audit');
    await fleet.publish(priceChanges, 2, { key: 'tea' });
    await fleet.restart();

    expect(quoted).toEqual(each(2));
  });

  it('an outage of its storage uses no attempts, and the table recovers by itself', async () => {
    const quoted: unknown[] = [];
    let isDown = true;
    const fleet = await startFleet(
      withPlugin(quoted, async (received) =>
        isDown && isMarked(received) ? Promise.reject(new Error('down')) : undefined,
      ),
    );
    await fleet.publish(priceChanges, 1, marked('tea'));
    await fleet.advanceBy(seconds(1));
    await placeOrders(fleet);
    await fleet.advanceBy(seconds(40));
    isDown = false;
    await fleet.advanceBy(seconds(10));

    expect(quoted).toEqual(each(1));
    expect(fleet.deadLetters(orders)).toEqual([]);
  });
});

it('a table over its limit pauses its handler, and recovers when keys are deleted', async () => {
  const quoted: unknown[] = [];
  const fleet = await startFleet(quoting(quoted, priceChanges, { maxBytes: 1_000 }));
  for (const key of [...ids('sku', 10), 'tea']) await fleet.publish(priceChanges, 1, { key });
  await fleet.settled();
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(5));
  expect(quoted).toEqual([]);
  expect(fleet.worker(1).runtime.health()).toMatchObject([
    { state: 'degraded', reason: expect.stringContaining('exceeds "maxBytes"') },
  ]);
  for (const key of ids('sku', 10)) await fleet.publish(priceChanges, null, { key });
  await fleet.advanceBy(minutes(5));

  expect(quoted).toEqual(each(1));
});

it('a rehearsal rejects a schema or a limit that the stored values do not fit', async () => {
  const fleet = await startFleet(quoting([]));
  for (const [key, price] of Object.entries({ tea: 0.5, jam: 1.5, rye: 2 })) {
    await fleet.publish(priceChanges, price, { key });
  }
  await fleet.publish(priceChanges, 1, { key: 'jam' });
  const tooSmall = quoting([], priceChanges, { maxBytes: 200 });

  expect(await findingsOf(fleet, quoting([]))).toEqual([]);
  expect(await findingsOf(fleet, quoting([], topic('prices', { payload: z.int() })))).toEqual([
    expect.stringMatching(/^error: table \S+prices would reject the values of 1 of 3 keys/),
  ]);
  expect(await findingsOf(fleet, tooSmall)).toEqual([expect.stringMatching(/^error: the worker would not start/)]);
  await expect(fleet.deploy(tooSmall)).rejects.toThrow(/cannot be loaded.*exceeds "maxBytes"/);
});

it('a redrive loads the table of its handler', async () => {
  const quoted: unknown[] = [];
  const fleet = await startFleet(() => {
    const prices = table(priceChanges);
    const handle = () => (prices.has('tea') ? (quoted.push(prices.get('tea')), success()) : poison('no price'));
    return {
      handlers: [defineHandler({ name: 'quote', source: orders, subscription: 'quotes', tables: [prices], handle })],
    };
  });
  await placeOrders(fleet);
  await fleet.publish(priceChanges, 7, { key: 'tea' });
  await withLetters(fleet, (letters) => letters.redrive());

  expect(quoted).toEqual(each(7));
});

it('a key keeps its latest value after partitions are added, and the workers warn', async () => {
  const quoted: unknown[] = [];
  const release = (count: number) => () => ({ ...quoting(quoted)(), partitions: { prices: count } });
  const fleet = await startFleet(release(1));
  const keys = ['tea', ...ids('sku', 9)];
  for (const key of keys) await fleet.publish(priceChanges, 1, { key });
  await fleet.deploy(release(5));
  await fleet.advanceBy(minutes(2));
  for (const key of keys) await fleet.publish(priceChanges, key === 'tea' ? 2 : null, { key });
  await fleet.settled();
  await fleet.restart();
  await placeOrders(fleet);

  expect(quoted).toEqual(each(2));
  expect(healthOf(fleet)).toMatchObject(fleet.workers.map(() => ({ keys: 1 })));
  expect(fleet.logs.map(({ message }) => message)).toContainEqual(expect.stringMatching(/key in two partitions/));
});

const PRICES = Symbol('prices');

it('Inversify injects one declared table into the handlers of all workers', async () => {
  const quoted: unknown[] = [];
  const prices = table(priceChanges);
  @Handler({ subscription: 'quotes', tables: [prices] })
  class Quotes {
    constructor(@inject(PRICES) private readonly injected: Table<number>) {}

    @Subscribe(orders)
    quote(_: Delivery<string>) {
      quoted.push(this.injected.get('tea'));
      return success();
    }
  }
  const fleet = await startFleet(() => {
    const container = new Container();
    container.bind(PRICES).toConstantValue(prices);
    return { handlers: [Quotes], resolve: inversifyResolver(container) };
  });
  await fleet.publish(priceChanges, 5, { key: 'tea' });
  await fleet.restart();
  await placeOrders(fleet);

  expect(quoted).toEqual(each(5));
});

it('NestJS injects a table into a service, which can read it once the application has started', async () => {
  const fleet = await startFleet(quoting([]), { workers: 1 });
  await fleet.publish(priceChanges, 5, { key: 'tea' });
  const prices = table(priceChanges);
  class Catalog {
    constructor(@Inject(PRICES) readonly injected: Table<number>) {}
  }
  @Module({
    imports: [PulseworkModule.forRoot({ transport: embedded({ broker: fleet.broker }), tables: [prices] })],
    providers: [{ provide: PRICES, useValue: prices }, Catalog],
  })
  class AppModule {}
  const app = await fleet.run(NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false }));
  onTestFinished(() => fleet.run(app.close()));

  expect(app.get(Catalog).injected.get('tea')).toBe(5);
});
