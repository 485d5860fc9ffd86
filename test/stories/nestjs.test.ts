// The recipes of docs/guides/nestjs.md. Nest starts its own runtime, so three applications join a fleet's broker.
import 'reflect-metadata';
import { Inject, Module } from '@nestjs/common';
import { NestFactory, REQUEST } from '@nestjs/core';
import { RuntimeRef, minutes, seconds, success, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { expect, it, onTestFinished } from 'vitest';
import { ORDERS, distinct, orders, placeOrders, reader, receipts } from './shop.js';
import { outage, startFleet } from './story.js';

async function startShop() {
  const read: string[] = [];
  const fleet = await startFleet(reader(receipts, read), { workers: 1 });

  class Database {
    isClosed = false;

    onModuleDestroy() {
      this.isClosed = true;
    }
  }

  @Handler({ subscription: 'billing' })
  class Billing {
    constructor(
      @Inject(Database) private readonly database: Database,
      @Inject(REQUEST) private readonly request: Delivery<string>,
      @Inject(RuntimeRef) private readonly runtime: RuntimeRef,
    ) {}

    @Subscribe(orders)
    async charge() {
      await new Promise<void>((resolve) => fleet.clock.setTimer(seconds(5), resolve));
      await this.runtime.publisher(receipts).publish(this.database.isClosed ? 'closed' : this.request.payload);
      return success();
    }
  }

  async function startApp() {
    const transport = embedded({ broker: fleet.broker });
    @Module({ imports: [PulseworkModule.forRoot({ transport })], providers: [Database, Billing] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    onTestFinished(() => fleet.run(app.close()));
    return app;
  }

  return { fleet, read, startApp, apps: [await startApp(), await startApp(), await startApp()] };
}

it('running handlers keep their request, database and publisher through a rolling restart', async () => {
  const { fleet, read, startApp, apps } = await startShop();
  for (const [index, app] of apps.entries()) {
    await placeOrders(fleet, ORDERS.slice(index * 3, index * 3 + 3));
    await fleet.run(app.close());
    await startApp();
  }
  await fleet.advanceBy(minutes(1));
  expect(read.toSorted()).toEqual(ORDERS);
});

it('an application closes in time while the broker rejects publishes, and the others finish its orders', async () => {
  const { fleet, read, apps } = await startShop();
  await placeOrders(fleet);
  const endOutage = fleet.isolateBroker();
  const startMs = fleet.clock.now();
  await fleet.run(apps[0]!.close());
  expect(fleet.clock.now() - startMs).toBeLessThanOrEqual(seconds(30));
  await outage(fleet, endOutage);
  await fleet.advanceBy(minutes(10));
  expect(distinct(read)).toEqual(ORDERS);
});
