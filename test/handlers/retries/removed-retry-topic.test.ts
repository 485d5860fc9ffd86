// How often a worker looks for the retries of another release, and when it lets go of their topic.
import {
  Runtime,
  TransportError,
  defineHandler,
  hours,
  minutes,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type Subscription,
  type Transport,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { transportWith } from '../../support/fakes/transport-with.js';

const orders = topic<string>('orders');
const RETRIES = 'persistent://public/default/orders-billing-RETRY';

function shop() {
  const clock = new FakeClock();
  const startMs = clock.elapsedMs();
  const broker = new EmbeddedBroker({ clock });
  const charged: string[] = [];
  const lookupSeconds: number[] = [];
  const logged: string[] = [];
  const problems: string[] = [];
  const keep = (message: string) => void problems.push(message);
  const logger = { debug() {}, info: (message: string) => void logged.push(message), warn: keep, error: keep };
  /** The worker polls, as on a real broker. */
  async function start(
    retryTopic: boolean,
    change: (inner: Transport) => Partial<Transport> = () => ({}),
    options: object = {},
  ) {
    const inner = embedded({ broker });
    const { backlogOf = inner.backlogOf.bind(inner), ...changes } = change(inner);
    const transport = transportWith(inner, {
      ...changes,
      backlogOf: (name, subscription) => {
        if (name === RETRIES) lookupSeconds.push((clock.elapsedMs() - startMs) / 1_000);
        return backlogOf(name, subscription);
      },
    });
    const charge = defineHandler({
      ...{ name: 'charge', source: orders, subscription: 'billing', retryTopic },
      handle: ({ payload, attempt }) =>
        retryTopic && attempt === 1 ? retryAfter(minutes(5)) : (charged.push(payload), success()),
      ...options,
    });
    const runtime = await Runtime.start({ transport, clock, logger, handlers: [charge] });
    onTestFinished(async () => {
      await runtime.close();
    });
    return runtime;
  }
  /** Runs the other release until it has left one retry. */
  async function leaveRetry(id: string) {
    const old = await start(true);
    await old.publisher(orders).publish(id);
    await clock.advanceBy(seconds(1));
    await old.close();
  }
  const consumerCount = () => broker.stats(RETRIES).subscriptions.get('billing')?.consumers.length;
  return { clock, broker, charged, lookupSeconds, logged, problems, start, leaveRetry, consumerCount };
}

it('a worker looks for old retries at start, and then at doubling intervals of up to an hour', async () => {
  const { clock, start, lookupSeconds } = shop();
  await start(false);
  await clock.advanceBy(hours(3.1));

  expect(lookupSeconds).toEqual([0, 30, 90, 210, 450, 930, 1_890, 3_810, 7_410, 11_010]);
});

it('a worker logs a refused lookup once, and asks again only after a reconnect', async () => {
  const { clock, broker, start, lookupSeconds, logged, problems } = shop();
  const refusal = new TransportError('NOT_ALLOWED', 'not authorized', { retriable: false });
  await start(false, (inner) => ({
    backlogOf: (name, subscription) =>
      name === RETRIES ? Promise.reject(refusal) : inner.backlogOf!(name, subscription),
  }));
  await clock.advanceBy(minutes(10));
  expect([lookupSeconds, problems]).toEqual([[0], []]);

  broker.unload('persistent://public/default/orders');
  await clock.advanceBy(hours(1));

  expect(lookupSeconds).toEqual([0, 930]);
  expect(logged.filter((message) => message.includes('may not look'))).toHaveLength(1);
});

it('a worker lets go of an old retry topic once it is empty, and returns for later retries', async () => {
  const { clock, start, leaveRetry, charged, consumerCount, problems, broker } = shop();
  await leaveRetry('A');
  const runtime = await start(false);
  await clock.advanceBy(minutes(4));
  expect([charged, consumerCount()]).toEqual([[], 1]);
  await clock.advanceBy(minutes(2));
  expect([charged, consumerCount()]).toEqual([['A'], 0]);

  await runtime.publisher(orders).publish('B');
  const letters = await embedded({ broker }).publisher(RETRIES);
  await letters.publish({ payload: Buffer.from('"C"'), properties: {} }, letters.nextSequenceId());
  await clock.advanceBy(minutes(3));
  await runtime.publisher(orders).publish('D');
  await clock.advanceBy(seconds(1));

  expect([charged, consumerCount(), problems]).toEqual([['A', 'B', 'C', 'D'], 0, []]);
  expect(runtime.health()).toMatchObject([{ state: 'running', backlog: 0 }]);
});

it('a client that cannot see delayed retries lets go of an old retry topic after an hour without one', async () => {
  const { clock, start, leaveRetry, charged, consumerCount } = shop();
  await leaveRetry('A');
  await start(false, (inner) => ({
    subscribe: async (spec) => Object.assign(await inner.subscribe(spec), { backlog: undefined }),
  }));
  await clock.advanceBy(minutes(60));
  expect([charged, consumerCount()]).toEqual([['A'], 1]);
  await clock.advanceBy(minutes(10));

  expect(consumerCount()).toBe(0);
});

/** Passes each attempt to subscribe to the old retry topic through `around`. */
const aroundRetries =
  (around: (subscribe: () => Promise<Subscription>) => Promise<Subscription>) =>
  (inner: Transport): Partial<Transport> => ({
    subscribe: (spec) => (spec.topics.includes(RETRIES) ? around(() => inner.subscribe(spec)) : inner.subscribe(spec)),
  });

const connectionLost = () => Promise.reject(new TransportError('CONNECTION_LOST', 'down', { retriable: true }));

it('a Failover worker reports a stall until another handler has finished the old retries', async () => {
  const { clock, start, leaveRetry, charged, consumerCount } = shop();
  await leaveRetry('A');
  const runtime = await start(false, undefined, { type: 'failover' });
  await clock.advanceBy(minutes(10));
  const reason = expect.stringContaining('that no handler reads; set "retryTopic" again') as string;
  expect(runtime.stalls()).toMatchObject([{ subkind: 'stranded-retries', handler: 'charge', topic: RETRIES, reason }]);
  expect([runtime.health()[0]?.state, consumerCount()]).toEqual(['running', 0]);

  await start(false, undefined, { source: topic(RETRIES) });
  await clock.advanceBy(minutes(1));
  expect([charged, runtime.stalls()]).toEqual([['A'], []]);
});

it('a worker reports a stall if it cannot subscribe to an old retry topic, and tries again', async () => {
  const { clock, start, leaveRetry, charged } = shop();
  await leaveRetry('A');
  let tries = 0;
  const runtime = await start(
    false,
    aroundRetries((subscribe) => (++tries === 1 ? connectionLost() : subscribe())),
  );
  await clock.advanceBy(seconds(10));
  expect(runtime.stalls()).toMatchObject([
    { reason: expect.stringContaining('subscribing to it failed: down') as string },
  ]);
  await clock.advanceBy(minutes(6));

  expect([charged, runtime.stalls()]).toEqual([['A'], []]);
});

it.each(['succeeds', 'fails'])('a worker that stops before its subscription %s leaves no consumer', async (end) => {
  const { clock, start, leaveRetry, problems, logged } = shop();
  await leaveRetry('A');
  const calls: string[] = [];
  const opened = { close: async () => void calls.push('close') } as Subscription;
  const runtime = await start(
    false,
    aroundRetries(() => sleep(clock, seconds(5)).then(() => (end === 'fails' ? connectionLost() : opened))),
  );
  await clock.advanceBy(seconds(1));
  await Promise.all([runtime.close(), clock.advanceBy(seconds(10))]);

  expect([calls, problems]).toEqual([end === 'fails' ? [] : ['close'], []]);
  expect(logged.join()).not.toContain('finishing the retries');
});

it('a worker that stops during a lookup neither subscribes nor warns', async () => {
  const { clock, start, problems } = shop();
  let tries = 0;
  const runtime = await start(false, (inner) => ({
    ...aroundRetries((subscribe) => (tries++, subscribe()))(inner),
    backlogOf: (name) => sleep(clock, seconds(5)).then(() => (name === RETRIES ? 1 : 0)),
  }));
  await Promise.all([runtime.close(), clock.advanceBy(seconds(10))]);

  expect([tries, problems]).toEqual([0, []]);
});

it('a worker asks the broker before it trusts an empty backlog of its subscription', async () => {
  const { clock, start, leaveRetry, charged, logged } = shop();
  await leaveRetry('A');
  await start(
    false,
    aroundRetries(async (subscribe) => Object.assign(await subscribe(), { backlog: () => 0 })),
  );
  await clock.advanceBy(minutes(7));

  expect([charged, logged.filter((line) => line.includes('no longer consumes')).length]).toEqual([['A'], 1]);
});

it('a worker keeps an old retry topic while its message runs, even if the broker reports no backlog', async () => {
  const { clock, start, leaveRetry, consumerCount } = shop();
  await leaveRetry('A');
  let hasBegun = false;
  const handle = () => ((hasBegun = true), sleep(clock, minutes(5)).then(() => success()));
  await start(
    false,
    (inner) => ({
      ...aroundRetries(async (subscribe) => Object.assign(await subscribe(), { backlog: () => 0 }))(inner),
      backlogOf: async (name, subscription) => (hasBegun ? 0 : inner.backlogOf!(name, subscription)),
    }),
    { handle, timeoutMs: hours(1) },
  );
  await clock.advanceBy(minutes(9));
  expect([hasBegun, consumerCount()]).toEqual([true, 1]);
  await clock.advanceBy(minutes(3));

  expect(consumerCount()).toBe(0);
});

it('a worker lets go of an empty retry topic while a message of its source runs', async () => {
  const { clock, start, leaveRetry, consumerCount } = shop();
  await leaveRetry('A');
  const handle = ({ payload }: Delivery) => sleep(clock, payload === 'B' ? minutes(8) : 1).then(() => success());
  const runtime = await start(false, undefined, { handle, timeoutMs: hours(1), concurrency: 2 });
  await runtime.publisher(orders).publish('B');
  await clock.advanceBy(minutes(7));
  const consumers = consumerCount();
  await clock.advanceBy(minutes(2));

  expect(consumers).toBe(0);
});
