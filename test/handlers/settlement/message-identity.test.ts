// Positions, ids and derived topic names identify one message, on every route.
import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  deadLetterTopicName,
  defineHandler,
  fixedBackoff,
  minutes,
  retry,
  seconds,
  success,
  topic,
  type Delivery,
  type Runtime,
} from '../../../src/index.js';
import { memoryOutbox } from '../../../src/testing.js';
import { World } from '../../support/fixtures/runtime-world.js';

const out = topic('out');
const common = {
  name: 'h',
  source: 'orders',
  subscription: 's',
  redelivery: { maxDeliveries: 3, backoff: fixedBackoff(100) },
};
let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

const outputIds = async (): Promise<unknown[]> =>
  (await world.read('out')).map(({ properties }) => properties['pulsework-message-id']);

it('delivery.position stays the same through a retry topic', async () => {
  const positions: string[][] = [[], [], []];
  const handler = defineHandler({
    ...common,
    retryTopic: true,
    handle: ({ payload, position }) => (positions[Number(payload)]?.push(position), retry()),
  });
  await world.start({ handlers: [handler] });
  await world.publish('orders', 0);
  await world.publishBatch('orders', [1, 2]);
  await world.clock.advanceBy(minutes(1));

  expect(positions).toEqual(positions.map(([first]) => [first, first, first]));
  expect(new Set(positions.flat()).size).toBe(3);
});

it.for([
  ['derived', true, 'orders-eu'],
  ['explicit', 'retries', 'orders'],
] as const)('two services with the same %s retry topic run only their own retries', async ([, retryTopic, source]) => {
  const runs: string[] = [];
  const start = (source: string, subscription: string) => {
    const handler = defineHandler({
      ...common,
      source,
      subscription,
      retryTopic,
      handle({ attempt }) {
        if (attempt > 1) runs.push(subscription);
        return attempt === 1 && subscription === 'eu-billing' ? retry() : success();
      },
    });
    return world.start({ handlers: [handler] });
  };
  await start('orders', 'eu-billing');
  await start(source, 'billing');
  await world.publish('orders', 1);
  await world.clock.advanceBy(minutes(1));

  expect(runs).toEqual(['eu-billing']);
  expect(world.backlog(retryTopic === true ? 'orders-eu-billing-RETRY' : retryTopic, 'billing')).toBe(0);
  expect(world.log.filter(({ message }) => message.includes('retries of another subscription'))).toHaveLength(1);
});

it('a letter that does not name its subscription is skipped only if the topic name shows another owner', async () => {
  const runs: unknown[] = [];
  const handler = defineHandler({
    ...common,
    source: 'orders-eu',
    subscription: 'billing',
    retryTopic: true,
    handle: ({ payload }) => (runs.push(payload), success()),
  });
  await world.start({ handlers: [handler] });
  for (const origin of ['orders', 'orders-eu', 'renamed']) {
    await world.publish('orders-eu-billing-RETRY', origin, { properties: { REAL_TOPIC: origin } });
  }
  await world.clock.advanceBy(seconds(1));

  expect(runs).toEqual(['orders-eu', 'renamed']);
});

it.for([
  ['derived', true, 'orders-s-RETRY'],
  ['explicit', 'retries', 'retries'],
] as const)('a Java letter with an inherited subscription runs (%s retry topic)', async ([, retryTopic, name]) => {
  const runs: unknown[] = [];
  const handle = ({ payload }: Delivery) => (runs.push(payload), success());
  await world.start({ handlers: [defineHandler({ ...common, retryTopic, handle })] });
  const properties = { REAL_TOPIC: 'orders', RECONSUMETIMES: '1', REAL_SUBSCRIPTION: 'upstream' };
  await world.publish(name, 'from Java', { properties });
  await world.clock.advanceBy(seconds(1));

  expect(runs).toEqual(['from Java']);
});

it('a subscription with a slash in its name gets valid retry and dead letter topics', async () => {
  const subscription = 'team/billing';
  await world.start({
    handlers: [defineHandler({ ...common, subscription, retryTopic: true, handle: () => retry() })],
  });
  await world.publish('orders', 1);
  await world.clock.advanceBy(minutes(1));

  expect(await world.read(deadLetterTopicName('orders', subscription))).toHaveLength(1);
});

it('messages that forward delivery.properties get ids that differ, and stay the same in a retry', async () => {
  const handler = defineHandler({
    ...common,
    async handle({ properties, attempt }) {
      await runtime.publisher(out).publish('first', { properties });
      await runtime.publisher(out).publish('second', { properties: { ...properties, extra: 'x' } });
      return attempt === 1 ? retry() : success();
    },
  });
  world.broker.createSubscription('out', 'retention');
  const runtime: Runtime = await world.start({ handlers: [handler] });
  await world.publish('orders', 1, { properties: { 'pulsework-message-id': 'input' } });
  await world.clock.advanceBy(seconds(1));

  const [first, second, ...repeated] = await outputIds();
  expect([new Set([first, second, 'input']).size, repeated]).toEqual([3, [first, second]]);
});

it('outbox messages that forward delivery.properties get ids that differ', async () => {
  const outbox = memoryOutbox({ clock: world.clock });
  const handler = defineHandler({
    ...common,
    handle({ properties }) {
      const tx = outbox.begin();
      outbox.add(tx, out.message('first', { properties }), out.message('second', { properties }));
      tx.commit();
      return success();
    },
  });
  world.broker.createSubscription('out', 'retention');
  await world.start({ handlers: [handler], outbox });
  await world.publish('orders', 1, { properties: { 'pulsework-message-id': 'outbox-input' } });
  await world.clock.advanceBy(seconds(5));

  expect(new Set([...(await outputIds()), 'outbox-input']).size).toBe(3);
});

it('an id that the application chose is kept, even while a handler works on an earlier copy', async () => {
  const handle = () => new Promise<void>((resolve) => world.clock.setTimer(seconds(1), resolve)).then(() => success());
  world.broker.createSubscription('out', 'retention');
  const runtime = await world.start({ handlers: [defineHandler({ ...common, source: out, handle })] });
  for (let copy = 0; copy < 2; copy++) {
    void runtime.publisher(out).publish(1, { properties: { 'pulsework-message-id': 'order-1' } });
    await world.clock.advanceBy(100);
  }

  expect(await outputIds()).toEqual(['order-1', 'order-1']);
  await world.clock.advanceBy(seconds(2));
});
