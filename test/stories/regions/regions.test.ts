// docs/guides/production/regions.md on the embedded broker. The `regions` campaign follows the guide on two real clusters.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  hours,
  minutes,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { memoryOutbox, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, signalOn } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { World } from '../../support/fixtures/runtime-world.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { ids, startFleet } from '../support/story.js';

interface Payment {
  readonly orderId: string;
  readonly paymentId: string;
}

interface Identities {
  readonly key?: (message: Delivery<Payment>) => string;
  readonly eventId?: (message: Delivery<Payment>) => string;
}

const BUSINESS_IDS: Identities = { key: ({ payload }) => payload.orderId, eventId: ({ payload }) => payload.paymentId };
const orders = topic<Payment>('orders');
const deposits = topic<Payment>('deposits');
const paymentOf = (id: string): Payment => ({ orderId: id, paymentId: id });

/** Each order is charged through `effects`. A second handler turns it into a deposit, which signals a wallet. */
function shop() {
  const charged: string[] = [];
  const booked: string[] = [];
  const effectStore = memoryOutbox().effects();
  const store = memoryWorkflowStore();
  function release({ key, eventId }: Identities): PulseworkConfig {
    const inbox = effects(orders, {
      store: effectStore,
      scope: 'charges',
      ttlMs: days(30),
      key: key ?? brokerMessageKey,
    });
    const charge = defineHandler({
      name: 'charge',
      source: orders,
      subscription: 'billing',
      effects: inbox,
      handle(delivery) {
        inbox.transaction(delivery).onCommit(() => charged.push(delivery.payload.orderId));
        return success();
      },
    });
    const accept = defineHandler({
      name: 'accept',
      source: orders,
      subscription: 'accept',
      handle: ({ payload }) => success(deposits.message(payload)),
    });
    const wallet = defineWorkflow({
      name: 'wallet',
      version: 1,
      input: z.null(),
      triggers: [signalOn(deposits, { signal: 'deposit', id: () => 'wallet', eventId })],
      async run(flow) {
        for (;;) {
          const { paymentId } = await flow.signal('deposit', { payload: z.object({ paymentId: z.string() }) });
          await flow.step('book', () => void booked.push(paymentId));
        }
      },
    });
    return { handlers: [charge, accept], workflows: { store, definitions: [wallet] } };
  }
  return { release, work: () => ({ charged: charged.toSorted(), booked: booked.toSorted() }) };
}

describe('another cluster with the same database', () => {
  /** Every cluster begins with the same message id. */
  async function runInNewCluster(config: PulseworkConfig, day: number, orderIds: readonly string[]) {
    const world = new World();
    await world.clock.advanceBy(days(day));
    const app = await startApplication({ ...config, logger: world.logger }, embedded({ broker: world.broker }));
    if (day === 0) await app.workflows!.start('wallet', { id: 'wallet', input: null });
    for (const id of orderIds) await world.publish('orders', paymentOf(id));
    await world.clock.advanceBy(minutes(1));
    await world.drain(app.runtime);
  }

  it.each([
    { name: 'message ids', identities: {}, charged: ['a', 'a', 'b', 'c'], booked: ['a', 'a', 'b'] },
    { name: 'business ids', identities: BUSINESS_IDS, charged: ['a', 'b', 'c'], booked: ['a', 'b', 'c'] },
  ])('gets a new order and a replicated one, and $name lead to $booked', async ({ identities, charged, booked }) => {
    const { release, work } = shop();
    await runInNewCluster(release(identities), 0, ['a']);
    await runInNewCluster(release(identities), 1, ['c', 'a', 'b']);

    expect(work()).toEqual({ charged, booked });
  });
});

describe('change to business ids', () => {
  const OLD = ids('a', 4);
  const MIXED = ids('b', 4);
  const NEW = ids('c', 4);

  async function publishAll(fleet: TestFleet, orderIds: readonly string[]) {
    for (const id of orderIds) await fleet.publish(orders, paymentOf(id));
    await fleet.advanceBy(minutes(1));
  }

  /** The deposits come from a plain client, or from the handler, which gives them an id of its own. */
  async function liveShop(identitiesAt: (switchMs: number) => Identities) {
    const { release, work } = shop();
    const fleet = await startFleet(release({}));
    await fleet.workflows.start('wallet', { id: 'wallet', input: null });
    await publishAll(fleet, OLD);
    await fleet.broker.publish('deposits', {
      payload: Buffer.from(JSON.stringify(paymentOf('plain'))),
      properties: {},
    });
    const next = release(identitiesAt(fleet.clock.now() + hours(1)));
    await fleet.deploy(next, { workers: 1 });
    await publishAll(fleet, MIXED);
    await fleet.deploy(next);
    await fleet.advanceBy(hours(1));
    await publishAll(fleet, [...NEW, ...NEW]);
    await redeliverEverything(fleet);
    return work();
  }

  async function redeliverEverything(fleet: TestFleet) {
    await fleet.scale(0);
    const subscriptions = [
      { topic: 'orders', subscription: 'billing', type: 'shared' },
      { topic: 'deposits', subscription: 'pulsework-workflow-wallet', type: 'key-shared' },
    ] as const;
    for (const subscription of subscriptions) {
      const cursor = fleet.broker.subscribe(
        { ...subscription, initialPosition: 'earliest', consumerName: 'admin' },
        { deliver: () => undefined, activeChanged: () => undefined, disconnected: () => undefined },
      );
      cursor.seek('earliest');
      cursor.close();
    }
    await fleet.scale(3);
    await fleet.advanceBy(minutes(1));
  }

  it("repeats no work with the guide's functions, through a rolling deploy and a cursor reset", async () => {
    const work = await liveShop(
      (switchMs) => loadRecipe('regions', 'business-ids.ts', { Date: { parse: () => switchMs } }) as Identities,
    );

    const all = [...OLD, ...MIXED, ...NEW];
    expect(work).toEqual({ charged: all, booked: [...all, 'plain'] });
  });

  it('repeats the earlier messages if the ids change at once', async () => {
    const { charged, booked } = await liveShop(() => BUSINESS_IDS);

    for (const done of [charged, booked]) expect(done.filter((id) => id === OLD[0])).toHaveLength(2);
  });
});
