// The recipes of docs/guides/integrations/nestjs.md. Nest starts its own runtime, so three applications join a fleet's broker.
import 'reflect-metadata';
import { Inject, Module } from '@nestjs/common';
import { NestFactory, REQUEST } from '@nestjs/core';
import { RuntimeRef, minutes, seconds, success, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { Workflow, WorkflowsRef, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { CrashableClock } from '../../../src/testing/faults/crashable-clock.js';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import { ORDERS, distinct, orders, placeOrders, reader, receipts } from '../support/shop.js';
import { outage, startFleet } from '../support/story.js';

async function startShop() {
  const read: string[] = [];
  const shipped: string[] = [];
  const store = memoryWorkflowStore();
  const fleet = await startFleet(reader(receipts, read), { workers: 1 });

  class Database {
    isClosed = false;

    constructor(@Inject(CrashableClock) private readonly clock: CrashableClock) {}

    query() {
      return new Promise<void>((resolve) => this.clock.setTimer(seconds(5), resolve));
    }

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
      await this.database.query();
      await this.runtime.publisher(receipts).publish(this.database.isClosed ? 'closed' : this.request.payload);
      return success();
    }
  }

  @Workflow('shipping', { version: 1, input: z.string() })
  class Shipping {
    constructor(@Inject(Database) private readonly database: Database) {}

    async run(flow: ExtendedFlow<Shipping>, id: string) {
      await flow.step('pack', () => this.database.query());
      await flow.step('ship', () => shipped.push(this.database.isClosed ? 'closed' : id));
    }
  }

  async function startApp() {
    const clock = new CrashableClock(fleet.clock);
    const transport = embedded({ broker: interceptMethods(fleet.broker, (_, call) => call(), { clock }) });
    @Module({
      imports: [PulseworkModule.forRoot({ transport, workflows: { store } })],
      providers: [{ provide: CrashableClock, useValue: clock }, Database, Billing, Shipping],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    onTestFinished(() => (clock.hasCrashed ? undefined : fleet.run(app.close())));
    return {
      close: () => app.close(),
      ship: (id: string) =>
        fleet.run(
          app
            .get(WorkflowsRef)
            .get()
            .then((workflows) => workflows.start(Shipping, { id, input: id })),
        ),
      crash() {
        clock.crash();
        transport.destroy();
      },
    };
  }

  return { fleet, read, shipped, startApp, apps: [await startApp(), await startApp(), await startApp()] };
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

it.each([1, 3])('new applications finish the orders and workflows after %i of three crash', async (count) => {
  const { fleet, read, shipped, startApp, apps } = await startShop();
  for (const [index, id] of ORDERS.entries()) await apps[index % 3]!.ship(id);
  await placeOrders(fleet);
  for (const app of apps.slice(0, count)) app.crash();
  await startApp();
  await fleet.advanceBy(minutes(2));
  expect([read.toSorted(), shipped.toSorted()]).toEqual([ORDERS, ORDERS]);
});

it('running steps keep their database through a rolling restart', async () => {
  const { fleet, shipped, startApp, apps } = await startShop();
  for (const [index, app] of apps.entries()) {
    for (const id of ORDERS.slice(index * 3, index * 3 + 3)) await app.ship(id);
    await fleet.advanceBy(seconds(1));
    await fleet.run(app.close());
    await startApp();
  }
  await fleet.advanceBy(minutes(1));
  expect(shipped.toSorted()).toEqual(ORDERS);
});
