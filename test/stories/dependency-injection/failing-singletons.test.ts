// A request-scoped handler whose Inversify singleton cannot be created, on three workers.
import 'reflect-metadata';
import { Container, inject, injectable, postConstruct } from 'inversify';
import {
  brokerMessageKey,
  days,
  effects,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  success,
  type Delivery,
  type HandlerOptions,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import { memoryOutbox, type TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { ORDERS, orders, placeOrders, withLetters } from '../support/shop.js';
import { startFleet } from '../support/story.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

function shop(options: HandlerOptions = {}) {
  const bank = { isDown: true, declines: false, charged: [] as string[] };

  @injectable('Singleton')
  class Bank {
    @postConstruct()
    async connect() {
      if (bank.isDown) throw new Error('wrong password');
    }

    charge({ payload }: Delivery<string>) {
      if (bank.declines) return poison('declined');
      bank.charged.push(payload);
      return success();
    }
  }

  @Handler({ subscription: 'billing', redelivery: { maxDeliveries: 1 }, ...options })
  @injectable('Request')
  class Billing {
    constructor(@inject(Bank) private readonly client: Bank) {}

    @Subscribe(orders)
    charge(delivery: Delivery<string>) {
      return this.client.charge(delivery);
    }
  }

  @Handler({ subscription: 'billing', redelivery: { maxDeliveries: 1 } })
  @injectable('Request')
  class BatchBilling {
    constructor(@inject(Bank) private readonly client: Bank) {}

    @Subscribe(orders, { batch: { maxMessages: 4 } })
    charge(deliveries: readonly Delivery<string>[]) {
      return outcomeOfEach(deliveries, (delivery) => this.client.charge(delivery));
    }
  }

  const releaseOf = (handler: typeof Billing | typeof BatchBilling) => () => {
    const container = new Container();
    container.bind(Bank).toSelf();
    return { handlers: [handler], resolve: inversifyResolver(container) };
  };
  return { bank, release: releaseOf(Billing), batchRelease: releaseOf(BatchBilling) };
}

async function expectChargedAfterOutage(fleet: TestFleet, { bank }: ReturnType<typeof shop>) {
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(2));
  bank.isDown = false;
  await fleet.advanceBy(minutes(1));
  expect(bank.charged.toSorted()).toEqual(ORDERS);
  expect(fleet.deadLetters(orders)).toEqual([]);
  expect(fleet.workers.flatMap(({ runtime }) => runtime.health())).toMatchObject(Array(3).fill({ state: 'running' }));
}

it.each<[string, HandlerOptions]>([
  ['no option', {}],
  ['ordering', { type: 'key-shared', ordering: 'key' }],
  ['a retry topic', { retryTopic: true }],
  [
    'idempotent',
    {
      idempotent: idempotent(orders, {
        key: ({ payload }) => payload,
        scope: 'orders',
        store: memoryIdempotencyStore(),
        ttlMs: days(1),
      }),
    },
  ],
  [
    'effects',
    {
      effects: effects(orders, {
        key: brokerMessageKey,
        scope: 'orders',
        store: memoryOutbox().effects(),
        ttlMs: days(1),
      }),
    },
  ],
])('a handler with %s charges each order once the singleton can connect', async (_, options) => {
  const application = shop(options);
  await expectChargedAfterOutage(await startFleet(application.release), application);
});

it('a batch handler charges each order once the singleton can connect', async () => {
  const application = shop();
  await expectChargedAfterOutage(await startFleet(application.batchRelease), application);
});

it('a singleton that never connects shows in the log and in health, and the next release finishes the orders', async () => {
  const broken = shop();
  const fleet = await startFleet(broken.release);
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(5));
  const errors = fleet.logs.filter(({ level }) => level === 'error');
  const describeErrors = (_: string, value: unknown) =>
    value instanceof Error ? { message: value.message, cause: value.cause } : value;
  expect(JSON.stringify(errors, describeErrors)).toContain('wrong password');
  expect(fleet.workers.flatMap(({ runtime }) => runtime.health())).toContainEqual(
    expect.objectContaining({ state: 'degraded', dependenciesDown: ['a singleton of Billing'] }),
  );

  const fixed = shop();
  fixed.bank.isDown = false;
  await fleet.deploy(fixed.release);
  await fleet.advanceBy(minutes(1));
  expect(fixed.bank.charged.toSorted()).toEqual(ORDERS);
});

it('a redrive whose singleton cannot connect fails and keeps the letters', async () => {
  const { bank, release } = shop();
  Object.assign(bank, { isDown: false, declines: true });
  const fleet = await startFleet(release);
  await placeOrders(fleet);
  Object.assign(bank, { isDown: true, declines: false });
  await expect(withLetters(fleet, (letters) => letters.redrive())).rejects.toThrow('a singleton of class Billing');
  bank.isDown = false;
  await withLetters(fleet, (letters) => letters.redrive());
  expect(bank.charged.toSorted()).toEqual(ORDERS);
});
