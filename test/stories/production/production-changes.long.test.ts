// The advice on policies, restores, moves and environments, when work is waiting or a release is rolled back.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  brokerMessageKey,
  consoleLogger,
  days,
  defineHandler,
  effects,
  fixedBackoff,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  retry,
  retryAfter,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { DeadLetters, Messages, startApplication } from 'pulsework/operations';
import { memoryOutbox, testFleet, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { ORDERS, billing, collectInto, orders, placeOrders, startOrders, withLetters } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const logger = consoleLogger({ level: 'silent' });

it.each([
  { name: 'is lost under a TTL of four hours', ttlMs: hours(4), retryTopic: false, isCharged: false },
  { name: 'is charged under a TTL of 12 hours', ttlMs: hours(12), retryTopic: false, isCharged: true },
  { name: 'outlasts a short TTL on a retry topic', ttlMs: hours(4), retryTopic: true, isCharged: true },
])('an order that is retried hourly for eight hours $name', async ({ ttlMs, retryTopic, isCharged }) => {
  const charged: string[] = [];
  const bank = { isUp: false };
  const fleet = await startFleet(
    billing((order) => (bank.isUp ? collectInto(charged)(order) : retry('the bank timed out')), {
      retryTopic,
      redelivery: { maxDeliveries: 10, backoff: fixedBackoff(hours(1)) },
    }),
  );
  await placeOrders(fleet);
  for (let hour = 0; hour < 10; hour++) {
    bank.isUp = hour >= 7;
    await fleet.advanceBy(hours(1));
    for (const name of fleet.broker.topics()) {
      for (const subscription of fleet.broker.stats(name).subscriptions.keys()) {
        fleet.broker.expireMessages(name, subscription, ttlMs);
      }
    }
  }

  expect([charged.toSorted(), fleet.deadLetters(orders)]).toEqual([isCharged ? ORDERS : [], []]);
});

describe('a drain deadline of a minute, and work that takes 50 seconds', () => {
  it.each([
    { name: 'runs once within a long grace period', gracePeriodMs: seconds(70), isRepeated: false },
    { name: 'repeats after a short grace period', gracePeriodMs: seconds(40), isRepeated: true },
  ])('when Kubernetes stops a worker, its work $name', async ({ gracePeriodMs, isRepeated }) => {
    const begun: string[] = [];
    const fleet = await startFleet(({ sleep }) => ({
      ...billing(({ payload }) => (begun.push(payload), sleep(seconds(50)).then(() => success()))),
      drainDeadlineMs: seconds(60),
    }));
    await placeOrders(fleet);

    for (const { runtime } of fleet.workers) void runtime.drain();
    await fleet.advanceBy(gracePeriodMs);
    for (const worker of fleet.workers) if (worker.isRunning) worker.crash();
    await fleet.restart();
    await fleet.advanceBy(minutes(5));

    expect(begun.length > ORDERS.length).toBe(isRepeated);
  });

  it.each([
    { name: 'runs once within the drain deadline', drainDeadlineMs: seconds(60), isRepeated: false },
    { name: 'repeats after a short drain deadline', drainDeadlineMs: seconds(10), isRepeated: true },
  ])('a workflow step $name', async ({ drainDeadlineMs, isRepeated }) => {
    const begun: string[] = [];
    const fleet = await startFleet(({ sleep }) => ({
      ...running(
        defineWorkflow({
          name: 'job',
          version: 1,
          input: z.string(),
          run: (flow, id) => flow.step('charge', ({ signal }) => (begun.push(id), sleep(seconds(50), signal))),
        }),
      ),
      drainDeadlineMs,
    }));
    await startOrders(fleet, 'job');

    await fleet.restart({ pauseMs: 0 });
    await fleet.advanceBy(minutes(5));

    expect(begun.length > ORDERS.length).toBe(isRepeated);
  });
});

it.each([true, false])(
  'a workflow type has moved to another store (old service rolled back: %s)',
  async (rollsBack) => {
    const shipped: string[] = [];
    const service = (name: string, isOwn: (id: string) => boolean) =>
      running(
        defineWorkflow({
          name,
          version: 1,
          input: z.string(),
          triggers: [
            startOn(orders, { id: ({ payload }) => (isOwn(payload) ? payload : skip('of the other service')) }),
          ],
          run: (flow, id) => flow.step('ship', () => shipped.push(id)),
        }),
      );
    const hasMoved = (id: string) => id >= 'order-004';
    const fleet = closedAfterTest(await testFleet(service('shipping', (id) => !hasMoved(id))));
    const config = { ...service('dispatch', hasMoved), logger };
    const { runtime } = await fleet.run(startApplication(config, embedded({ broker: fleet.broker })));
    onTestFinished(async () => {
      await fleet.run(runtime.close());
    });

    if (rollsBack) await fleet.deploy(service('shipping', () => true));
    await placeOrders(fleet);
    await fleet.advanceBy(minutes(1));

    expect(shipped).toHaveLength(rollsBack ? 15 : 9);
  },
);

describe('a cursor is reset after a restore', () => {
  async function reset(fleet: TestFleet, timeMs: number) {
    await fleet.scale(0);
    const cursor = fleet.broker.subscribe(
      { topic: 'orders', subscription: 'billing', type: 'shared', initialPosition: 'earliest', consumerName: 'admin' },
      { deliver: () => undefined, activeChanged: () => undefined, disconnected: () => undefined },
    );
    cursor.seek(new Date(timeMs));
    cursor.close();
  }

  /** Each call stands for another copy of the database. */
  function database() {
    const rows: string[] = [];
    const inbox = effects(orders, {
      key: brokerMessageKey,
      store: memoryOutbox().effects(),
      scope: 'charges',
      ttlMs: days(30),
    });
    const release = (failureOf: (order: Delivery<string>) => Outcome | undefined, options = {}) =>
      billing(
        (order) => {
          inbox.transaction(order).onCommit(() => rows.push(order.payload));
          return failureOf(order) ?? success();
        },
        { effects: inbox, ...options },
      );
    return { rows, release };
  }

  it.each(['backup', 'oldest unfinished order'])('to just before the %s, at which orders waited', async (moment) => {
    const lost = database();
    const restored = database();
    const fleet = await startFleet(
      lost.release(({ attempt }) => (attempt === 1 ? retryAfter(hours(2)) : undefined), { retryTopic: true }),
    );
    const placedMs = fleet.clock.now();
    await placeOrders(fleet);
    await fleet.advanceBy(hours(1));
    const backupMs = fleet.clock.now();
    await fleet.advanceBy(hours(2));
    await placeOrders(fleet, ['later']);

    await reset(fleet, (moment === 'backup' ? backupMs : placedMs) - minutes(1));
    await fleet.scale(
      3,
      restored.release(() => undefined, { retryTopic: true }),
    );
    await fleet.advanceBy(hours(3));

    expect(restored.rows.toSorted()).toEqual(moment === 'backup' ? ['later'] : ['later', ...ORDERS]);
  });

  it('past orders that were redriven, or still have a dead letter, and charges each once', async () => {
    const { rows, release } = database();
    const fleet = await startFleet(release(() => poison('a bug')));
    await placeOrders(fleet);
    await fleet.deploy(release(() => undefined));
    await withLetters(fleet, (letters) => letters.redrive({ key: ORDERS[0] }));

    await reset(fleet, 0);
    await fleet.scale(3);
    await fleet.advanceBy(minutes(1));
    await withLetters(fleet, (letters) => letters.redrive());

    expect(rows.toSorted()).toEqual(ORDERS);
  });
});

it.each([
  { name: 'is charged once under its former scope', scope: 'billing/charge', charges: 1 },
  { name: 'is charged twice under a new scope', scope: 'charges', charges: 2 },
])('a repeated order of a live handler $name', async ({ scope, charges }) => {
  const charged: string[] = [];
  const store = memoryIdempotencyStore();
  const release = (options: { scope: string }) =>
    billing(collectInto(charged), {
      idempotent: idempotent(orders, { key: ({ payload }) => payload, store, ttlMs: days(7), ...options }),
    });
  const fleet = closedAfterTest(await testFleet(release({ scope: 'billing/charge' })));
  await placeOrders(fleet);

  await fleet.deploy(release({ scope }));
  await placeOrders(fleet);

  expect(charged).toHaveLength(ORDERS.length * charges);
});

it('an idempotent handler charges once if a producer repeats its orders on the renamed topic', async () => {
  const charged: string[] = [];
  const purchases = topic<string>('purchases');
  const store = memoryIdempotencyStore();
  function release(...source: (typeof orders)[]) {
    const once = idempotent(source, { key: ({ payload }) => payload, scope: 'once', store, ttlMs: days(7) });
    const options = { name: 'charge', subscription: 'billing', source, idempotent: once };
    return { handlers: [defineHandler({ ...options, handle: collectInto(charged) })] };
  }
  const fleet = await startFleet(release(orders));
  await placeOrders(fleet);

  await fleet.deploy(release(orders, purchases));
  for (const id of ORDERS) await fleet.publish(purchases, id);
  await fleet.advanceBy(minutes(1));

  expect(charged.toSorted()).toEqual(ORDERS);
});

it('the retries and dead letters of a classic topic are finished under its scalable name', async () => {
  const charged: string[] = [];
  const options = { name: 'charge', subscription: 'billing', retryTopic: true };
  const handle = ({ payload }: Delivery<string>) => (payload < 'order-005' ? retryAfter(hours(1)) : poison('a bug'));
  const fleet = closedAfterTest(await testFleet({ handlers: [defineHandler({ ...options, source: orders, handle })] }));
  await placeOrders(fleet);

  const source = topic<string>('topic://public/default/orders');
  await fleet.deploy({ handlers: [defineHandler({ ...options, source, handle: collectInto(charged) })] });
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(hours(2));

  expect(charged.toSorted()).toEqual(ORDERS);
});

it.each([true, false])('two namespaces consume a shared topic (own subscriptions: %s)', async (hasOwnNames) => {
  const shared = topic<string>('persistent://acme/shared/orders');
  const charged: string[] = [];
  const release = (env: string, list: string[]) => {
    const subscription = hasOwnNames ? `billing-${env}` : 'billing';
    const charge = defineHandler({ name: 'charge', subscription, source: shared, handle: collectInto(list) });
    return { namespace: `acme/${env}`, handlers: [charge] };
  };
  const fleet = await startFleet(release('prod', charged), { workers: 1 });
  await fleet.startService(release('staging', []));

  for (const id of ORDERS) await fleet.publish(shared, id);
  await fleet.advanceBy(minutes(1));

  expect(charged.length === ORDERS.length).toBe(hasOwnNames);
});

describe('NestJS', () => {
  it('"standby" in both releases lets a change of the subscription type be rolled back', async () => {
    const charged: string[] = [];
    const fleet = await startFleet({ handlers: [] }, { workers: 1 });
    async function startApp(options: HandlerOptions) {
      const transport = embedded({ broker: fleet.broker });
      const config = { ...billing(collectInto(charged), options), transport, logger, standby: true };
      @Module({ imports: [PulseworkModule.forRoot(config)] })
      class AppModule {}
      return fleet.run(NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false }));
    }
    let app = await startApp({});

    for (const [index, options] of ([{ type: 'key-shared', ordering: 'key' }, {}] as const).entries()) {
      const next = await startApp(options);
      await placeOrders(fleet, ORDERS.slice(index * 3, index * 3 + 3));
      await fleet.run(app.close());
      await fleet.advanceBy(minutes(1));
      app = next;
    }
    await placeOrders(fleet, ORDERS.slice(6));
    await fleet.run(app.close());

    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it.each([true, false])("a replay and a redrive use the command's config (services: %s)", async (hasServices) => {
    const charged: string[] = [];
    @Handler({ subscription: 'billing' })
    class Billing {
      constructor(private readonly bank: { charge(id: string): unknown }) {}

      @Subscribe(orders)
      charge({ payload }: Delivery<string>) {
        return this.bank.charge(payload) === 'declined' ? poison('declined') : success();
      }
    }
    const release = (bank?: object) => ({ handlers: [Billing], resolve: () => new Billing(bank as never) });
    const fleet = await startFleet(release({ charge: (id: string) => (id === 'b' ? 'declined' : 'wrong') }));
    await placeOrders(fleet, ['a', 'b']);

    await fleet.operate(
      async (config, transport) => {
        const selection = { handler: 'Billing.charge', since: new Date(0), again: true };
        await new Messages({ ...config, transport }).replay(selection);
      },
      release(hasServices ? { charge: (id: string) => charged.push(id) } : undefined),
    );
    await fleet.operate(
      (config, transport) => new DeadLetters({ ...config, transport }).redrive(),
      release(hasServices ? { charge: (id: string) => charged.push(id) } : undefined),
    );

    expect(charged).toEqual(hasServices ? ['a', 'b'] : []);
    expect(fleet.published('orders-billing-DLQ').length > 1).toBe(!hasServices);
  });
});
