// The recipes of docs/guides/production/production.md on three workers.
import {
  consoleLogger,
  hours,
  minutes,
  poison,
  retryAfter,
  seconds,
  skip,
  success,
  type Delivery,
  type HandlerOptions,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { healthEndpoint, type HealthEndpoint } from 'pulsework/plugins';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS, stayDown } from '../support/events.js';
import {
  ORDERS,
  billing,
  collectInto,
  distinct,
  orders,
  placeOrders,
  receipts,
  results,
  startOrders,
} from '../support/shop.js';
import { ids, outage, running, startFleet } from '../support/story.js';

describe('graceful shutdown', () => {
  it('a rolling restart charges each order of a backlog once, before onStop closes the pool', async () => {
    const charged: string[] = [];
    const fleet = await startFleet(({ sleep }) => {
      let isPoolOpen = true;
      const config = billing(
        async ({ payload }) => {
          await sleep(seconds(7));
          charged.push(isPoolOpen ? payload : 'closed pool');
          return success();
        },
        { concurrency: 2 },
      );
      return { ...config, onStop: () => (isPoolOpen = false) };
    });
    await placeOrders(fleet, ids('order', 60));
    await fleet.restart();
    await fleet.advanceBy(minutes(5));
    expect(charged.toSorted()).toEqual(ids('order', 60));
  });

  it('restarts that abort a long handler do not count as attempts', async () => {
    const fleet = await startFleet(({ sleep }) =>
      billing(({ payload, signal }) => sleep(minutes(5), signal).then(() => success(receipts.message(payload))), {
        redelivery: { maxDeliveries: 2 },
      }),
    );
    await placeOrders(fleet);
    await fleet.restart();
    await fleet.restart();
    await fleet.advanceBy(minutes(10));
    expect(fleet.deadLetters(orders)).toEqual([]);
    expect(fleet.published(receipts)).toHaveLength(ORDERS.length);
  });

  it.each(['isolateBroker', 'isolateDatabase'] as const)(
    'a shutdown during %s ends two seconds after its deadline, and loses nothing',
    async (isolate) => {
      const fleet = await startFleet(({ sleep }) => ({
        ...billing(({ payload }) => sleep(seconds(5)).then(() => success(receipts.message(payload)))),
        ...running(
          defineWorkflow({
            name: 'order',
            version: 1,
            input: z.string(),
            run: (flow, id) => flow.step('pack', () => sleep(seconds(5)).then(() => id)),
          }),
        ),
      }));
      await placeOrders(fleet);
      await startOrders(fleet, 'order');
      const endOutage = fleet[isolate]();
      const startMs = fleet.clock.now();
      await fleet.worker(1).stop({ deadlineMs: seconds(10) });
      expect(fleet.clock.now() - startMs).toBeLessThanOrEqual(seconds(12));
      await outage(fleet, endOutage);
      await fleet.advanceBy(minutes(2));
      expect(await results(fleet, 'order')).toEqual(ORDERS);
      expect(distinct(fleet.published(receipts).map(({ payload }) => String(payload)))).toEqual(ORDERS);
    },
  );
});

describe('Kubernetes probes', () => {
  const everyWorker = (codes: string) => [codes, codes, codes];

  async function startProbed(
    configOf: (process: FleetProcess) => Partial<ReturnType<typeof billing> & ReturnType<typeof running>>,
  ) {
    const endpoints = new Map<string, HealthEndpoint>();
    const fleet = await startFleet((process) => {
      const endpoint = healthEndpoint({ port: 0 });
      endpoints.set(process.name, endpoint);
      return { ...configOf(process), plugins: [endpoint] };
    });
    /** For each worker, the status codes of /livez, /runningz and /readyz. */
    const probe = () =>
      Promise.all(
        [...endpoints.values()].map(async ({ address }) => {
          const get = async (path: string) =>
            (await fetch(`http://127.0.0.1:${address!.port}/${path}`, { method: 'HEAD' })).status;
          return (await Promise.all(['livez', 'runningz', 'readyz'].map(get))).join(' ');
        }),
      );
    return { fleet, probe };
  }

  it.each(['isolateBroker', 'isolateDatabase'] as const)(
    'only /readyz fails during %s, and it recovers without a restart',
    async (isolate) => {
      const order = defineWorkflow({
        name: 'order',
        version: 1,
        input: z.string(),
        triggers: [startOn(orders, { id: ({ payload }) => payload })],
        run: (flow, id) => flow.step('pack', () => id),
      });
      const { fleet, probe } = await startProbed(() => running(order));
      const endOutage = fleet[isolate]();
      await placeOrders(fleet);
      await fleet.advanceBy(minutes(5));
      expect(await probe()).toEqual(everyWorker('200 200 503'));
      endOutage();
      await fleet.advanceBy(minutes(2));
      expect(await probe()).toEqual(everyWorker('200 200 200'));
      expect(await results(fleet, 'order')).toEqual(ORDERS);
    },
  );

  it('a draining worker stays alive but leaves the service, and a paused worker stays in it', async () => {
    const { fleet, probe } = await startProbed(({ sleep }) => billing(() => sleep(seconds(20)).then(() => success())));
    await placeOrders(fleet, ids('order', 60));
    void fleet.worker(1).runtime.drain();
    fleet.worker(2).runtime.subscription('billing', 'orders').pause();
    await fleet.advanceBy(seconds(5));
    expect(await probe()).toEqual(['200 503 503', '200 200 200', '200 200 200']);
  });

  it('a blocked key fails /readyz on one worker, and does not block the rollout of its fix', async () => {
    const state = { isFixed: false };
    const { fleet, probe } = await startProbed(() => {
      const outcome = state.isFixed ? success() : poison('a bug');
      return billing(() => outcome, { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' });
    });
    await placeOrders(fleet, ['invalid']);
    expect((await probe()).sort()).toEqual(['200 200 200', '200 200 200', '200 200 503']);
    state.isFixed = true;
    await fleet.restart();
    expect(await probe()).toEqual(everyWorker('200 200 200'));
  });
});

describe('TTL and retention', () => {
  /** Does what the broker's check does every five minutes under a namespace's message TTL. */
  function applyTtl(fleet: TestFleet, ttlMs: number) {
    for (const name of fleet.broker.topics()) {
      for (const subscription of fleet.broker.stats(name).subscriptions.keys()) {
        fleet.broker.expireMessages(name, subscription, ttlMs);
      }
    }
    fleet.clock.setTimer(minutes(5), () => applyTtl(fleet, ttlMs));
  }
  const WAYS_TO_WAIT: HandlerOptions[] = [{}, { retryTopic: true }, { type: 'key-shared', ordering: 'key' }];

  it.each(WAYS_TO_WAIT)('a TTL above the longest delay plus the outage loses no retry, with %j', async (options) => {
    const charged: string[] = [];
    const state = { isBankUp: false };
    const fleet = await startFleet(
      billing((delivery) => (state.isBankUp ? collectInto(charged)(delivery) : retryAfter(hours(1))), options),
    );
    applyTtl(fleet, hours(4));
    await placeOrders(fleet);
    await stayDown(fleet, hours(2));
    state.isBankUp = true;
    await fleet.advanceBy(hours(2));
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it.each(WAYS_TO_WAIT)(
    'retries that expire leave no dead letter and hold up no later order, with %j',
    async (options) => {
      const charged: string[] = [];
      const fleet = await startFleet(
        billing(
          (delivery) => (delivery.payload === 'old' ? retryAfter(hours(1)) : collectInto(charged)(delivery)),
          options,
        ),
      );
      applyTtl(fleet, minutes(30));
      for (const key of ORDERS) await fleet.publish(orders, 'old', { key });
      await fleet.advanceBy(minutes(40));
      await fleet.restart();
      await placeOrders(fleet);
      await fleet.advanceBy(hours(12));
      expect([charged.toSorted(), fleet.deadLetters(orders)]).toEqual([ORDERS, []]);
      expect(fleet.workers.map(({ runtime }) => runtime.health()[0]?.state)).toEqual(['running', 'running', 'running']);
    },
  );

  it('a workflow gets its timer and its stored signal although the workers were down for longer than the TTL', async () => {
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.string(),
      run: (flow) => flow.sleep('pack', hours(1)).then(() => flow.signal('paid')),
    });
    const fleet = await startFleet(running(order));
    const client = await fleet.connectClient([order]);
    applyTtl(fleet, minutes(30));
    await startOrders(fleet, 'order');
    await fleet.scale(0);
    for (const id of ORDERS) await client.signal(order, id, 'paid', id);
    await fleet.advanceBy(hours(2));
    await fleet.scale(3);
    expect(await results(fleet, 'order')).toEqual(ORDERS);
  });
});

/** A service of the fleet would share the fleet's store. */
async function startServiceWithOwnStore(fleet: TestFleet, config: ReturnType<typeof running>) {
  const service = { ...config, logger: consoleLogger({ level: 'silent' }) };
  const { runtime } = await fleet.run(startApplication(service, embedded({ broker: fleet.broker })));
  onTestFinished(async () => {
    await fleet.run(runtime.close());
  });
}

it.each(SHORT_EVENTS)('a child in another database runs once and reaches its parent through %s', async (_, event) => {
  const shipped: string[] = [];
  const common = { version: 1, input: z.string() };
  const order = defineWorkflow({ ...common, name: 'order', run: (flow, id) => flow.child('shipping', id) });
  const shipping = defineWorkflow({
    ...common,
    name: 'shipping',
    async run(flow, id) {
      await flow.sleep('pack', seconds(5));
      await flow.step('ship', () => shipped.push(id));
      return id;
    },
  });
  const fleet = await startFleet(running(order));
  await startServiceWithOwnStore(fleet, running(shipping));
  await startOrders(fleet, 'order');
  await event(fleet);
  expect(await results(fleet, 'order')).toEqual(ORDERS);
  expect(shipped.toSorted()).toEqual(ORDERS);
});

describe('move a workflow type to another database', () => {
  const common = { version: 1, input: z.string() };
  const shipping = (name: string, shipped: string[]) =>
    defineWorkflow({
      ...common,
      name,
      async run(flow, id) {
        await flow.sleep('pack', minutes(10));
        await flow.step('ship', () => shipped.push(id));
        return id;
      },
    });

  it('old children finish in the old store and new ones in the new store, also after a halted rollout', async () => {
    const here: string[] = [];
    const there: string[] = [];
    const local = shipping('shipping', here);
    const before = running(
      local,
      defineWorkflow({ ...common, name: 'order', run: (flow, id) => flow.child('shipping', id) }),
    );
    const order = defineWorkflow({
      ...common,
      name: 'order',
      patches: { current: ['move-shipping'] },
      run: (flow, id) => flow.child(flow.patched('move-shipping') ? 'dispatch' : 'shipping', id),
    });
    const fleet = await startFleet(before);
    await startOrders(fleet, 'order', ORDERS.slice(0, 3));
    await startServiceWithOwnStore(fleet, running(shipping('dispatch', there)));
    await fleet.deploy(running(local, order), { workers: 2 });
    await startOrders(fleet, 'order', ORDERS.slice(3, 6));
    await fleet.deploy(running(local, order));
    await startOrders(fleet, 'order', ORDERS.slice(6));
    expect(await results(fleet, 'order')).toEqual(ORDERS);
    expect([...here, ...there].sort()).toEqual(ORDERS);
    expect(here).toEqual(expect.arrayContaining(ORDERS.slice(0, 3)));
    expect(there).toEqual(expect.arrayContaining(ORDERS.slice(6)));
  });

  it('triggers that share a cutover rule ship each order once, also if its payment comes after the cutover', async () => {
    const here: string[] = [];
    const there: string[] = [];
    const triggered = (name: string, shipped: string[], isOwn: (id: string) => boolean) => {
      const id = ({ payload }: Delivery<string>) => (isOwn(payload) ? payload : skip('of the other service'));
      return running(
        defineWorkflow({
          ...common,
          name,
          triggers: [startOn(orders, { id }), signalOn(receipts, { signal: 'paid', id })],
          run: (flow, orderId) => flow.signal('paid').then(() => flow.step('ship', () => shipped.push(orderId))),
        }),
      );
    };
    const hasMoved = (id: string) => id >= 'order-007';
    const fleet = await startFleet(triggered('shipping', here, () => true));
    await placeOrders(fleet, ORDERS.slice(0, 3));
    await fleet.deploy(triggered('shipping', here, (id) => !hasMoved(id)));
    await placeOrders(fleet, ORDERS.slice(3, 7));
    await startServiceWithOwnStore(fleet, triggered('dispatch', there, hasMoved));
    await placeOrders(fleet, ORDERS.slice(7));
    for (const id of ORDERS) await fleet.publish(receipts, id, { key: id });
    await fleet.advanceBy(minutes(1));
    expect([here.toSorted(), there.toSorted()]).toEqual([ORDERS.slice(0, 6), ORDERS.slice(6)]);
  });
});
