// The advice on the broker's limits and on its backups, with applications that share one embedded broker.
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  brokerMessageKey,
  consoleLogger,
  days,
  effects,
  hours,
  minutes,
  retryAfter,
  seconds,
  success,
} from 'pulsework';
import { EmbeddedBroker, embedded, type BrokerOptions } from 'pulsework/embedded';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { sqliteStore } from 'pulsework/sqlite';
import { FakeClock, memoryOutbox } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { ORDERS, billing, collectInto, orders, reader, receipts } from '../support/shop.js';
import { ids } from '../support/story.js';

const logger = consoleLogger({ level: 'silent' });

async function startProcess(clock: FakeClock, options: Partial<BrokerOptions> | object, configs: PulseworkConfig[]) {
  async function run<T>(work: Promise<T>) {
    const state = { isDone: false };
    const finish = () => void (state.isDone = true);
    work.then(finish, finish);
    while (!state.isDone) await clock.advanceBy(1);
    return work;
  }
  const broker = new EmbeddedBroker({ ...options, clock });
  const applications: Awaited<ReturnType<typeof startApplication>>[] = [];
  for (const config of configs) {
    applications.push(await run(startApplication({ ...config, logger }, embedded({ broker }))));
  }
  const stop = () => run(Promise.all(applications.map(({ runtime }) => runtime.drain())).then(() => broker.close()));
  onTestFinished(stop);
  async function place(placed: string[]) {
    const publisher = applications[0]!.runtime.publisher(orders);
    await run(Promise.all(placed.map((id) => publisher.publish(id, { properties: { tenant: id.split('-')[0]! } }))));
    await clock.advanceBy(minutes(1));
  }
  return { place, stop };
}

const threeOf = (config: PulseworkConfig) => [config, config, config];

it.each([
  {
    name: 'is served below the limits',
    limits: { maxUnackedPerConsumer: 200, maxUnackedPerSubscription: 200 },
    retryTopic: false,
    isServed: true,
  },
  { name: 'waits at the consumer limit', limits: { maxUnackedPerConsumer: 20 }, retryTopic: false, isServed: false },
  {
    name: 'waits at the subscription limit',
    limits: { maxUnackedPerSubscription: 20 },
    retryTopic: false,
    isServed: false,
  },
  {
    name: 'is served with a retry topic',
    limits: { maxUnackedPerConsumer: 20, maxUnackedPerSubscription: 20 },
    retryTopic: true,
    isServed: true,
  },
])('an order behind 150 waiting retries $name', async ({ limits, retryTopic, isServed }) => {
  const charged: string[] = [];
  const config = billing((order) => (order.payload === 'valid' ? collectInto(charged)(order) : retryAfter(hours(1))), {
    retryTopic,
  });
  const { place } = await startProcess(new FakeClock(), limits, threeOf(config));

  await place(ids('locked', 150));
  await place(['valid']);

  expect(charged).toEqual(isServed ? ['valid'] : []);
});

it.each([
  { name: 'is served below the unacked limit', maxUnackedPerConsumer: 400, isServed: true },
  { name: 'waits at the unacked limit', maxUnackedPerConsumer: 20, isServed: false },
])('a small tenant behind a burst that fits the buffer $name', async ({ maxUnackedPerConsumer, isServed }) => {
  const clock = new FakeClock();
  const sent: string[] = [];
  const config = billing(
    async (mail) => {
      await new Promise<void>((resolve) => clock.setTimer(seconds(20), resolve));
      return collectInto(sent)(mail);
    },
    { fairness: { by: ({ properties }) => properties['tenant'], maxConcurrent: 1 }, maxLaneMessages: 350 },
  );
  const { place } = await startProcess(clock, { maxUnackedPerConsumer }, threeOf(config));

  await place([...ids('large', 300), 'small']);

  expect(sent.includes('small')).toBe(isServed);
});

it('two applications that share a broker see the same topics, and close before it', async () => {
  const shipped: string[] = [];
  const configs = [billing(({ payload }) => success(receipts.message(payload))), reader(receipts, shipped)];
  const { place, stop } = await startProcess(new FakeClock(), {}, configs);

  await place(ORDERS);
  await stop();

  expect(shipped.toSorted()).toEqual(ORDERS);
});

it('after a restore of the broker alone, "effects" mistakes no new order for one that the backup lacks', async () => {
  const root = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(root, { recursive: true, force: true }));
  const charged: string[] = [];
  const inbox = effects(orders, {
    key: brokerMessageKey,
    store: memoryOutbox().effects(),
    scope: 'charges',
    ttlMs: days(30),
  });
  const config = billing(
    (order) => {
      inbox.transaction(order).onCommit(() => charged.push(order.payload));
      return success();
    },
    { effects: inbox },
  );
  const clock = new FakeClock(Date.parse('2030-01-01'));
  async function serve(folder: string, placed: string[]) {
    const { place, stop } = await startProcess(clock, { store: sqliteStore({ dir: join(root, folder) }) }, [config]);
    await place(placed);
    await stop();
  }

  await serve('live', ORDERS.slice(0, 3));
  cpSync(join(root, 'live'), join(root, 'backup'), { recursive: true });
  await serve('live', ORDERS.slice(3, 6));
  await serve('backup', ORDERS.slice(6));

  expect(charged.toSorted()).toEqual(ORDERS);
});
