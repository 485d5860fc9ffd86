// The recipes of docs/guides/integrations/dependency-injection.md on three workers.
import 'reflect-metadata';
import { Container, inject, injectable, preDestroy } from 'inversify';
import { RuntimeRef, minutes, poison, seconds, success, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { DELIVERY, inversifyResolver } from 'pulsework/inversify';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { Workflow, WorkflowsRef, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS } from '../support/events.js';
import { ORDERS, distinct, orders, placeOrders, receipts, results, withLetters } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

type Bank = (orderId: string) => Promise<unknown>;
const BANK = Symbol('bank');

@injectable()
class OrderContext {
  constructor(@inject(DELIVERY) readonly delivery: Delivery<string>) {}
}

@Workflow('shipping', { version: 1, input: z.string() })
class Shipping {
  constructor(@inject(RuntimeRef) private readonly runtime: RuntimeRef) {}

  async run(flow: ExtendedFlow, id: string) {
    await flow.sleep('pack', seconds(10));
    await flow.step('notify', async () => {
      await this.runtime.publisher(receipts).publish(id);
    });
    return id;
  }
}

@Handler({ subscription: 'billing' })
class Billing {
  constructor(
    @inject(BANK) private readonly bank: Bank,
    @inject(OrderContext) private readonly context: OrderContext,
    @inject(WorkflowsRef) private readonly workflows: WorkflowsRef,
  ) {}

  @Subscribe(orders)
  async charge({ payload: id }: Delivery<string>) {
    if ((await this.bank(id)) === 'declined') return poison('declined');
    await (await this.workflows.get()).start(Shipping, { id, input: this.context.delivery.payload });
    return success();
  }
}

function shop(bank?: Bank) {
  const container = new Container();
  container.bind(OrderContext).toSelf().inRequestScope();
  if (bank !== undefined) container.bind(BANK).toConstantValue(bank);
  return { ...running(Shipping), handlers: [Billing], resolve: inversifyResolver(container) };
}

const slowShop = ({ sleep }: FleetProcess) => shop(() => sleep(seconds(5)));

async function expectShipped(fleet: TestFleet) {
  await fleet.advanceBy(minutes(2));
  expect(await results(fleet, 'shipping')).toEqual(ORDERS);
  expect(distinct(fleet.published(receipts).map(({ payload }) => String(payload)))).toEqual(ORDERS);
}

it.each(SHORT_EVENTS)('each order has its own context, and the references work, through %s', async (_, event) => {
  const fleet = await startFleet(slowShop);
  await placeOrders(fleet);
  await event(fleet);
  await expectShipped(fleet);
});

it('a release with a missing binding does not start, and the old workers finish the orders', async () => {
  const fleet = await startFleet(slowShop);
  await placeOrders(fleet);
  await expect(fleet.deploy(() => shop())).rejects.toThrow('Symbol(bank)');
  await expectShipped(fleet);
});

it('a redrive gives the handler its context and references, and leaves those of the workers intact', async () => {
  const fleet = await startFleet(shop(() => Promise.resolve('declined')));
  await placeOrders(fleet);
  await fleet.deploy(shop(() => Promise.resolve()));
  await withLetters(fleet, (letters) => letters.redrive());
  await expectShipped(fleet);
});

it('the references of a config that the workers share still work after scaling down', async () => {
  const fleet = await startFleet(shop(() => Promise.resolve()));
  await fleet.scale(2);
  await placeOrders(fleet);
  await expectShipped(fleet);
});

it('a rollout that stops halfway destroys no handler that a worker still uses', async () => {
  const log: string[] = [];
  @Handler({ subscription: 'archive' })
  class Archive {
    @Subscribe(orders)
    store() {
      log.push('store');
      return success();
    }

    @preDestroy()
    close() {
      log.push('close');
    }
  }
  const fleet = await startFleet({ handlers: [Archive], resolve: inversifyResolver(new Container()) });
  const next = { handlers: [] };
  await fleet.deploy(next, { workers: 2 });
  await placeOrders(fleet, ['a']);
  await fleet.deploy(next);
  expect(log).toEqual(['store', 'close']);
});
