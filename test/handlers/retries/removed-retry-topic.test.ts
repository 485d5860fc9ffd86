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
  type Transport,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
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
  async function start(retryTopic: boolean, change: (inner: Transport) => Partial<Transport> = () => ({})) {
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
    });
    const runtime = await Runtime.start({ transport, clock, logger, handlers: [charge] });
    onTestFinished(async () => void (await runtime.close()));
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
