// The `only` option of docs/guides/start/project-setup.md: the processes of one config run different parts of it.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { RuntimeRef, defineHandler, hours, minutes, seconds, success, table, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { rehearse } from 'pulsework/operations';
import { rateLimit } from 'pulsework/plugins';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { Workflow, defineWorkflow, memoryWorkflowStore, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS } from '../support/events.js';
import { ORDERS, distinct, orders, placeOrders, receipts } from '../support/shop.js';
import { startFleet } from '../support/story.js';

const carts = topic('carts', { payload: z.string() });

/** `ran` records where each piece of work happened, and where each class was created. */
function createShop() {
  const ran: string[] = [];
  const release =
    (only: string[] | undefined, retentionMs?: number) =>
    ({ name }: FleetProcess) => {
      const record = (what: string) => void ran.push(`${name.split('-')[0]} ${what}`);

      @Handler({ subscription: 'billing' })
      class Billing {
        constructor() {
          record('created Billing');
        }

        @Subscribe(orders)
        charge() {
          record('charged');
          return success();
        }

        @Subscribe(receipts)
        file() {
          record('filed');
          return success();
        }
      }

      @Workflow('shipping', { version: 1, input: z.string(), limits: { concurrency: 2 } })
      class Shipping {
        constructor() {
          record('created Shipping');
        }

        async run(flow: ExtendedFlow<Shipping>, id: string) {
          await flow.step('ship', () => record('shipped'));
          return `shipped ${id}`;
        }
      }

      const checkout = defineWorkflow({
        name: 'checkout',
        version: 1,
        input: z.string(),
        signals: { paid: z.string() },
        triggers: [startOn(carts, { id: ({ payload }) => payload })],
        async run(flow, id) {
          flow.query('order', () => id);
          await flow.step('reserve', () => record('reserved'));
          await flow.signal('paid');
          return flow.child(Shipping, id);
        },
      });

      return {
        handlers: [Billing],
        workflows: { store: memoryWorkflowStore(), definitions: [checkout, Shipping], retentionMs },
        plugins: [rateLimit({ perSecond: 1_000, handlers: ['Billing.charge'] })],
        only,
      };
    };
  return { ran, release };
}

const problems = ({ logs }: TestFleet) => logs.map(({ worker, message }) => `${worker}: ${message}`);

it.each(SHORT_EVENTS)('an API process runs nothing, and the workers finish its work through %s', async (_, event) => {
  const { ran, release } = createShop();
  const fleet = await startFleet(release(undefined));
  const api = await fleet.startService(release([]));
  for (const id of ORDERS) {
    await fleet.run(api.runtime.publisher(orders).publish(id));
    await api.workflows.start('checkout', { id, input: id });
  }
  await event(fleet);
  await fleet.advanceBy(minutes(1));
  for (const id of ORDERS) await api.workflows.signal('checkout', id, 'paid', 'card');
  for (const id of ORDERS) expect(await api.workflows.handle('checkout', id).result()).toBe(`shipped ${id}`);
  expect(api.runtime.health()).toEqual([]);
  expect(ran.filter((each) => each.startsWith('service'))).toEqual([]);
  expect(ran).toContain('worker charged');
});

it('a parent, its child and two methods of a class run in the processes that name them, without delay', async () => {
  const { ran, release } = createShop();
  const fleet = await startFleet(release(['checkout', 'Billing.charge']));
  const shipper = await fleet.startService(release(['shipping', 'Billing.file']));
  const startMs = fleet.clock.now();
  await fleet.publish(orders, 'A-1');
  await fleet.publish(receipts, 'A-1');
  await fleet.publish(carts, 'A-1');
  await fleet.settled();
  expect(await shipper.workflows.query('checkout', 'A-1', 'order')).toBe('A-1');
  await shipper.workflows.signal('checkout', 'A-1', 'paid', 'card');
  await fleet.settled();
  expect(await shipper.workflows.describe('checkout', 'A-1')).toMatchObject({ result: 'shipped A-1' });
  expect(fleet.clock.now() - startMs).toBeLessThan(seconds(5));
  expect(distinct(ran)).toEqual([
    'service created Billing',
    'service created Shipping',
    'service filed',
    'service shipped',
    'worker charged',
    'worker created Billing',
    'worker reserved',
  ]);
  expect(problems(fleet)).toEqual([]);
});

it('a process neither purges, blocks nor reports the work that it leaves to stopped workers', async () => {
  const { ran, release } = createShop();
  const fleet = await startFleet(release(['checkout', 'Billing']));
  const other = await fleet.startService(release(['shipping'], minutes(1)));
  await fleet.publish(carts, 'done');
  await fleet.settled();
  await other.workflows.signal('checkout', 'done', 'paid', 'card');
  await fleet.advanceBy(seconds(10));
  await fleet.scale(0);
  await other.workflows.start('checkout', { id: 'started', input: 'started' });
  await other.workflows.start('checkout', { id: 'terminated', input: 'terminated' });
  await other.workflows.terminate('checkout', 'terminated');
  await fleet.publish(carts, 'triggered');
  await placeOrders(fleet);
  await fleet.advanceBy(hours(3));
  expect([problems(fleet), other.runtime.stalls()]).toEqual([[], []]);
  await fleet.scale(3);
  await fleet.advanceBy(minutes(1));
  const runs = await other.workflows.list({ name: 'checkout' });
  expect(Object.fromEntries(runs.map(({ id, status }) => [id, status]))).toEqual({
    done: 'completed',
    started: 'running',
    terminated: 'terminated',
    triggered: 'running',
  });
  expect(ran.filter((each) => each === 'worker charged')).toHaveLength(ORDERS.length);
});

it('the workers run a schedule that an API process creates', async () => {
  const { ran, release } = createShop();
  const fleet = await startFleet(release(['shipping']));
  const api = await fleet.startService(release([]));
  const { schedules } = api.workflows;
  await fleet.run(schedules.set('shipping', 'hourly', { everyMs: hours(1), input: 'A-1' }));
  await fleet.advanceBy(hours(2));
  expect(distinct(ran)).toEqual(['worker created Shipping', 'worker shipped']);
});

it('a rehearsal of the API release does not take the work of the workers for removed work', async () => {
  const { release } = createShop();
  const fleet = await startFleet(release(undefined));
  await fleet.publish(carts, 'A-1');
  await fleet.settled();
  const rehearseWith = (only?: string[]) =>
    fleet.operate((config, transport) => rehearse(config, transport), release(only));
  const whole = await rehearseWith();
  expect(whole).toMatchObject({ ok: true, checked: { runs: 1 } });
  expect(await rehearseWith([])).toEqual(whole);
  await expect(rehearseWith(['Biling'])).rejects.toThrow('no handler or workflow is named "Biling"');
});

it.each<[string, string[] | undefined, string[], boolean]>([
  ['only the replaced workers run', undefined, [], false],
  ['no worker runs', ['Billing', 'shipping'], [], false],
  ['another process runs', undefined, ['checkout'], true],
  ['a process with overlapping work runs', ['Billing', 'shipping'], ['checkout', 'shipping'], true],
])('a rehearsal checks an "only" without a workflow that %s', async (_title, workers, service, ok) => {
  const { release } = createShop();
  const fleet = await startFleet(release(workers));
  await fleet.startService(release(service));
  const rehearseWith = (accept: string[]) =>
    fleet.operate((config, transport) => rehearse(config, transport, { accept }), release(['Billing', 'shipping']));

  expect((await rehearseWith([])).ok).toBe(ok);
  expect((await rehearseWith(['only:checkout'])).ok).toBe(true);
});

it.each([true, false])('a rehearsal reports the removal of a handler that runs alone (status: %s)', async (status) => {
  const handler = (name: string, source: string) =>
    defineHandler({ name, source, subscription: name, handle: () => success() });
  const charge = handler('charge', 'orders');
  const mail = handler('mail', 'mails');
  const fleet = await startFleet({ handlers: [charge, mail], only: ['charge'], status });
  await fleet.startService({ handlers: [charge, mail], only: ['mail'], status });
  // Another application has the same names, on other topics.
  await fleet.startService({ handlers: [handler('charge', 'a'), handler('mail', 'b')], only: ['mail'], status });
  await fleet.advanceBy(seconds(10));
  const { findings } = await fleet.operate((config, transport) => rehearse(config, transport), { handlers: [charge] });
  expect(findings.map(({ message }) => message)).toEqual([
    expect.stringContaining('no handler would consume subscription "mail" on persistent://public/default/mails'),
  ]);
});

it('a rehearsal reports the removal of a workflow that runs alone and has a waiting run', async () => {
  const { release } = createShop();
  const fleet = await startFleet(release(['Billing', 'shipping']));
  await fleet.startService(release(['checkout']));
  await fleet.publish(carts, 'A-1');
  await fleet.settled();
  const withoutCheckout = (process: FleetProcess) => {
    const { workflows, ...config } = release(undefined)(process);
    return { ...config, workflows: { ...workflows, definitions: workflows.definitions.slice(1) } };
  };
  const { findings } = await fleet.operate((config, transport) => rehearse(config, transport), withoutCheckout);
  expect(findings).toContainEqual(
    expect.objectContaining({ status: 'error', check: 'versions', message: expect.stringContaining('checkout') }),
  );
});

it('routes, their table and a broadcast run only in the processes that name them', async () => {
  const events = topic<{ type: string }>('events');
  const priceChanges = topic<number>('prices');
  const ran: string[] = [];
  const release =
    (only: string[]) =>
    ({ name }: FleetProcess) => {
      const prices = table(priceChanges);
      const record = (what: string) => {
        ran.push(`${name.split('-')[0]} ${what}`);
        return success();
      };

      @Handler({ subscription: 'billing', tables: [prices] })
      class Orders {
        @Subscribe(events, { when: { type: 'created' } })
        open() {
          return record('opened');
        }

        @Subscribe(events, { when: { type: 'paid' } })
        book() {
          return record(`booked ${prices.get('tea')}`);
        }
      }

      @Handler({ subscription: 'sockets', type: 'broadcast', unmatched: 'skip' })
      class Sockets {
        @Subscribe(events, { when: { type: 'paid' } })
        push() {
          return record('pushed');
        }
      }

      return { handlers: [Orders, Sockets], only };
    };
  const fleet = await startFleet(release(['Orders@events']));
  const apis = [await fleet.startService(release(['Sockets'])), await fleet.startService(release(['Sockets']))];
  await fleet.publish(priceChanges, 250, { key: 'tea' });
  await fleet.settled();
  for (const type of ['created', 'paid']) await fleet.publish(events, { type });
  await fleet.settled();
  expect(ran.toSorted()).toEqual(['service pushed', 'service pushed', 'worker booked 250', 'worker opened']);
  expect([fleet.worker(1), ...apis].map(({ runtime }) => runtime.tableHealth().length)).toEqual([1, 0, 0]);
  expect(problems(fleet)).toEqual([]);
  await expect(fleet.startService(release(['Orders.book']))).rejects.toThrow('known handlers: Orders, Orders@events');
});

it('an unknown name fails the start and lists the known names', async () => {
  await expect(startFleet(createShop().release(['billing', 'checkout']))).rejects.toThrow(
    'no handler or workflow is named "billing"; known handlers: Billing, Billing.charge, Billing.file; known workflows: checkout, shipping',
  );
});

it('a Nest application with an empty "only" publishes and leaves its providers to the workers', async () => {
  const { ran, release } = createShop();
  const fleet = await startFleet(release(['Billing']));

  @Handler({ subscription: 'billing' })
  class Billing {
    @Subscribe(orders)
    charge({ payload }: Delivery<string>) {
      ran.push(`API charged ${payload}`);
      return success();
    }
  }

  const options = { transport: embedded({ broker: fleet.broker }), clock: fleet.clock, only: [] };
  @Module({ imports: [PulseworkModule.forRoot(options)], providers: [Billing] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  onTestFinished(() => fleet.run(app.close()));
  for (const id of ORDERS) await fleet.run(app.get(RuntimeRef).publisher(orders).publish(id));
  await fleet.settled();
  expect(ran.filter((each) => each.includes('charged'))).toEqual(ORDERS.map(() => 'worker charged'));
});
