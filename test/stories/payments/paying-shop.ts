// Three workers that run the checkout of docs/guides/workflows/payments.md for one order, on a database that can be restored.
import { defer, minutes, poison, topic } from 'pulsework';
import {
  defineWorkflow,
  memoryWorkflowStore,
  signalOn,
  startOn,
  workflowContract,
  type ExtendedFlow,
  type WorkflowStore,
} from 'pulsework/workflow';
import { z } from 'zod';
import type { PaymentService } from './payment-service.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';
import { PRICE, UnreliableBank } from './unreliable-bank.js';

export const ID = 'A-1';

const EVENTS = 'pulsework-workflow-order';
const SUBSCRIPTION_BY_TOPIC = { orders: EVENTS, decisions: EVENTS, [EVENTS]: 'pulsework-workflows' };

type CheckoutClass = new (payments: PaymentService) => {
  run(flow: ExtendedFlow, order: { id: string; cents: number }): Promise<void>;
};

export function loadCheckout(ship: () => unknown = () => undefined): CheckoutClass {
  const declared = { ship, hasShipped: () => false, waitForRequestTimeout: () => undefined };
  return (loadRecipe('payments', 'checkout.ts', declared) as { Checkout: CheckoutClass }).Checkout;
}

export type Shop = Awaited<ReturnType<typeof createShop>>;

export interface ShopOptions {
  /** The code around the checkout. */
  readonly run?: (flow: ExtendedFlow, shop: Shop) => Promise<unknown>;
  readonly hasTriggers?: boolean;
}

/** The backup is taken before the order. */
export async function openShop({ run = (flow, shop) => shop.checkOut(flow), hasTriggers = true }: ShopOptions = {}) {
  const shop = await createShop();
  const triggers = [
    startOn(topic('orders'), { id: () => ID }),
    signalOn(topic('decisions'), { signal: 'decision', id: () => ID }),
  ];
  const common = { version: 1, input: z.unknown() };
  await shop.fleet.deploy(
    running(
      defineWorkflow({
        ...common,
        name: 'order',
        triggers: hasTriggers ? triggers : [],
        run: (flow) => run(flow, shop),
      }),
      defineWorkflow({ ...common, name: 'payment', run: (flow) => shop.checkOut(flow) }),
    ),
  );
  await shop.backUp();
  return shop;
}

async function createShop() {
  let live = memoryWorkflowStore();
  let backup = memoryWorkflowStore();
  const fleet = await startFleet({ handlers: [] }, { workflowStore: forwardingTo(() => live) });
  const bank = new UnreliableBank(fleet.clock);
  const state = { canShip: true, isCourierBusy: false, isRestored: false };
  const Checkout = loadCheckout(() =>
    state.isCourierBusy ? defer(minutes(1)) : state.canShip || poison('no courier'),
  );

  function rewind(name: string, subscription: string): void {
    const cursor = fleet.broker.subscribe(
      { topic: name, subscription, type: 'key-shared', initialPosition: 'earliest', consumerName: 'operator' },
      { deliver: () => undefined, activeChanged: () => undefined, disconnected: () => undefined },
    );
    cursor.seek('earliest');
    cursor.close();
  }
  async function publish(name: string, payload: unknown, waitMs = minutes(1)): Promise<void> {
    await fleet.publish(name, payload, { key: ID });
    await fleet.advanceBy(waitMs);
  }
  for (const name of Object.keys(SUBSCRIPTION_BY_TOPIC)) rewind(name, 'retention');

  return {
    fleet,
    bank,
    state,
    checkOut: (flow: ExtendedFlow) => new Checkout(bank.payments).run(flow, { id: ID, cents: PRICE }),
    order: () => fleet.workflows.handle('order', ID),
    place: (waitMs?: number) => publish('orders', ID, waitMs),
    decide: () => publish('decisions', 'approved'),
    sendEvent: (event: object) => publish(EVENTS, { v: 1, id: ID, ...event }),
    async start(): Promise<void> {
      await fleet.workflows.start('order', { id: ID, input: ID, eventId: 'request-1' });
      await fleet.advanceBy(minutes(1));
    },
    async cancelFromClient(): Promise<void> {
      const client = await fleet.connectClient([workflowContract({ name: 'order', version: 1, input: z.unknown() })]);
      await client.cancel('order', ID);
    },
    async backUp(): Promise<void> {
      backup = await copyOf(live);
    },
    /** Follows docs/guides/incidents/database-incidents.md, with a reset of the cursors. */
    async restore(whileStopped?: () => Promise<unknown>): Promise<void> {
      await fleet.scale(0);
      live = backup;
      state.isRestored = true;
      for (const [name, subscription] of Object.entries(SUBSCRIPTION_BY_TOPIC)) rewind(name, subscription);
      await whileStopped?.();
      await fleet.scale(3);
    },
    async outcome() {
      await fleet.advanceBy(minutes(5));
      return { status: (await fleet.workflows.describe('order', ID))?.status, balance: bank.books.balanceOf(ID) };
    },
  };
}

function forwardingTo(current: () => WorkflowStore): WorkflowStore {
  return new Proxy(current(), {
    get(_, name) {
      const value: unknown = Reflect.get(current(), name);
      return typeof value === 'function'
        ? (...args: unknown[]): unknown => Reflect.apply(value, current(), args)
        : value;
    },
  });
}

async function copyOf(store: WorkflowStore): Promise<WorkflowStore> {
  const copy = memoryWorkflowStore();
  await copy.open();
  for (const record of await store.list({ limit: 1_000 })) await copy.restore((await store.read(record))!);
  return copy;
}
