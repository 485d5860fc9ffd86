// The broadcasts of docs/guides/handlers/tables.md on three workers.
import { defineHandler, minutes, retry, seconds, success, type Delivery, type HandlerOptions } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { Messages, rehearse } from 'pulsework/operations';
import { memoryAttemptStore, type FleetProcess, type FleetRelease, type TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { HANDLER_EVENTS } from '../support/events.js';
import { ORDERS, orders, placeOrders } from '../support/shop.js';
import { ids, outage, startFleet } from '../support/story.js';

type Received = Record<string, string[]>;

/** A release that records which worker received which order. */
const evicting =
  (received: Received, options: HandlerOptions = { type: 'broadcast' }, status = false) =>
  ({ name }: FleetProcess) => {
    @Handler({ subscription: 'cache' })
    class Cache {
      @Subscribe(orders, options)
      evict({ payload }: Delivery<string>) {
        (received[name] ??= []).push(payload);
        return success();
      }
    }
    return { handlers: [Cache], status };
  };

const onEachWorker = ({ workers }: TestFleet, payloads: string[]) =>
  Object.fromEntries(workers.filter(({ isRunning }) => isRunning).map(({ name }) => [name, payloads]));
const subscriptionsOf = ({ broker }: TestFleet) => [...broker.stats('orders').subscriptions.keys()];
const findingsOf = async (fleet: TestFleet, release: FleetRelease) =>
  (await fleet.operate(rehearse, release)).findings.map(({ status, message }) => `${status}: ${message}`);

it.each(HANDLER_EVENTS)('each running worker receives every message once, in order, after %s', async (_, event) => {
  const received: Received = {};
  const fleet = await startFleet(evicting(received));
  await placeOrders(fleet, ids('early', 3));
  await event(fleet);
  await fleet.advanceBy(minutes(1));
  await placeOrders(fleet);

  expect(received).toMatchObject(onEachWorker(fleet, [...ids('early', 3), ...ORDERS]));
});

it('each worker receives the messages that were published while it was disconnected', async () => {
  const received: Received = {};
  const fleet = await startFleet(evicting(received));
  const endOutage = fleet.isolateBroker();
  await placeOrders(fleet);
  await outage(fleet, endOutage);
  await fleet.advanceBy(minutes(1));

  expect(received).toEqual(onEachWorker(fleet, ORDERS));
});

it('workers of the old release receive the messages of partitions that a rollout adds', async () => {
  const received: Received = {};
  const withPartitions = (count: number) => (process: FleetProcess) => ({
    ...evicting(received)(process),
    partitions: { orders: count },
  });
  const fleet = await startFleet(withPartitions(2));
  await fleet.deploy(withPartitions(6), { workers: 1, pauseMs: 0 });
  await placeOrders(fleet);
  await fleet.advanceBy(minutes(2));
  for (const payloads of Object.values(received)) payloads.sort();

  expect(received).toEqual(onEachWorker(fleet, ORDERS));
});

it('workers that crash leave no subscription, and new workers skip the old messages', async () => {
  const received: Received = {};
  const fleet = await startFleet(evicting(received));
  for (const worker of fleet.workers) worker.crash();
  await placeOrders(fleet);
  expect(subscriptionsOf(fleet)).toEqual([]);
  await fleet.restart();

  expect(received).toEqual({});
});

it('a failure on one worker is retried there, and is discarded without a dead letter in the end', async () => {
  const runs: string[] = [];
  const fleet = await startFleet(({ name }) => ({
    attemptStore: memoryAttemptStore(),
    handlers: [
      defineHandler({
        ...{ name: 'evict', source: orders, subscription: 'cache', redelivery: { maxDeliveries: 3 } },
        type: 'broadcast',
        handle({ attempt }) {
          runs.push(`${name} ${attempt}`);
          return name === 'worker-2' ? retry('busy') : success();
        },
      }),
    ],
  }));
  await placeOrders(fleet, ['order-1']);
  await fleet.advanceBy(minutes(5));

  expect(runs.toSorted()).toEqual(['worker-1 1', 'worker-2 1', 'worker-2 2', 'worker-2 3', 'worker-3 1']);
  expect(fleet.broker.topics().filter((name) => name.endsWith('-DLQ'))).toEqual([]);
  expect(fleet.logs.at(-1)).toMatchObject({ worker: 'worker-2' });
});

it('a worker whose broadcast was paused catches up when it is resumed', async () => {
  const received: Received = {};
  const fleet = await startFleet(evicting(received));
  const subscription = fleet.worker(1).runtime.subscription('cache', 'orders');
  subscription.pause();
  await placeOrders(fleet);
  expect(Object.keys(received).sort()).toEqual(['worker-2', 'worker-3']);
  subscription.resume();
  await fleet.advanceBy(seconds(1));

  expect(received).toEqual(onEachWorker(fleet, ORDERS));
});

it.each([false, true])('a rehearsal expects no subscription of a broadcast (status: %s)', async (status) => {
  const fleet = await startFleet(evicting({}, undefined, status));
  await placeOrders(fleet);
  const renamed = { name: 'Cache.evict', source: orders, subscription: 'memory', handle: () => success() };

  expect(await findingsOf(fleet, evicting({}))).toEqual([]);
  expect(await findingsOf(fleet, evicting({}, { type: 'broadcast', initialPosition: 'earliest' }))).toEqual([]);
  expect(await findingsOf(fleet, { handlers: [defineHandler({ ...renamed, type: 'broadcast' })] })).toEqual([]);
  expect(await findingsOf(fleet, evicting({}, { type: 'shared' }))).toEqual([
    expect.stringMatching(/^error: subscription "cache" is new and would process 9 old messages/),
  ]);
});

it('a rehearsal reports the subscription that a handler leaves behind when it becomes a broadcast', async () => {
  const fleet = await startFleet(evicting({}, { type: 'shared' }));
  await placeOrders(fleet);

  expect(await findingsOf(fleet, evicting({}))).toEqual([
    expect.stringMatching(/^warning: no handler would consume subscription "cache"/),
  ]);
});

it('find does not call a broadcast waiting, and a replay is rejected', async () => {
  const fleet = await startFleet(evicting({}, { type: 'shared' }));
  await fleet.deploy(evicting({}));
  await placeOrders(fleet);
  const withMessages = <T>(command: (messages: Messages) => Promise<T>) =>
    fleet.operate((config, transport) => command(new Messages({ ...config, transport })));

  expect((await withMessages((messages) => messages.find('order-001'))).messages).toMatchObject([
    { handlers: [{ state: 'unknown', detail: expect.stringContaining('broadcast') }] },
  ]);
  await expect(
    withMessages((messages) => messages.replay({ handler: 'Cache.evict', since: new Date(0) })),
  ).rejects.toThrow(/is a broadcast/);
});
