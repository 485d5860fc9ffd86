// A pause or a degraded state ends with its cause, however the run that it waited for ends.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import {
  defineHandler,
  dependencyDown,
  hours,
  minutes,
  poison,
  retry,
  seconds,
  success,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

function handler(source: string, options: HandlerOptions, handle: (delivery: Delivery) => Outcome | Promise<Outcome>) {
  return defineHandler({ name: source, source, subscription: 's', outage: [{ dependency: 'db' }], ...options, handle });
}

async function publishMany(source: string, count: number, payload: string): Promise<void> {
  for (let i = 0; i < count; i++) await world.publish(source, payload);
}

const longJob = (): Promise<Outcome> => sleep(world.clock, hours(2)).then(() => success());
const untilAborted = (signal: AbortSignal): Promise<never> =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason as Error)));

it('an outage ends for every handler when "ackTimeoutMs" abandons its probe', async () => {
  let calls = 0;
  const charge = handler('orders', { ackTimeoutMs: seconds(30) }, ({ signal }) =>
    ++calls === 1 ? dependencyDown('db') : calls === 2 ? untilAborted(signal) : success(),
  );
  const runtime = await world.start({ handlers: [charge, handler('refunds', {}, () => success())] });
  await world.publish('orders', 'probe');
  await world.clock.advanceBy(seconds(5));
  await world.publish('refunds', 'waits');
  await world.clock.advanceBy(minutes(10));

  expect([world.backlog('orders', 's'), world.backlog('refunds', 's')]).toEqual([0, 0]);
  expect(runtime.health().map(({ state }) => state)).toEqual(['running', 'running']);
});

it.for([1, 15])('after an outage, the slots beside %i long jobs are used again', async (longJobs) => {
  let isDown = false;
  const jobs = handler('jobs', {}, ({ payload }) =>
    payload === 'long' ? longJob() : isDown ? dependencyDown('db') : success(),
  );
  await world.start({ handlers: [jobs] });
  await publishMany('jobs', longJobs, 'long');
  isDown = true;
  await world.publish('jobs', 'short');
  await world.clock.advanceBy(500);
  isDown = false;
  await publishMany('jobs', 100, 'short');
  await world.clock.advanceBy(seconds(15));

  expect(world.backlog('jobs', 's')).toBe(longJobs);
  await world.clock.advanceBy(hours(2));
});

it('an outage ends although its probe is a long job', async () => {
  let calls = 0;
  const jobs = handler('jobs', {}, () => (++calls === 1 ? dependencyDown('db') : calls === 2 ? longJob() : success()));
  const runtime = await world.start({ handlers: [jobs] });
  await world.publish('jobs', 'long');
  await world.clock.advanceBy(seconds(5));
  await publishMany('jobs', 20, 'short');
  await world.clock.advanceBy(seconds(70));

  expect([world.backlog('jobs', 's'), runtime.health()[0]?.state]).toEqual([1, 'running']);
  await world.clock.advanceBy(hours(2));
});

it('a circuit breaker closes although all its trials are long jobs', async () => {
  const options = { deliveryPause: { windowSize: 2 }, redelivery: { maxDeliveries: 1 } };
  const jobs = handler('jobs', options, ({ payload }) =>
    payload === 'bad' ? retry() : payload === 'long' ? longJob() : success(),
  );
  const runtime = await world.start({ handlers: [jobs] });
  await publishMany('jobs', 2, 'bad');
  await world.clock.advanceBy(seconds(5));
  await publishMany('jobs', 2, 'long');
  await publishMany('jobs', 20, 'short');
  await world.clock.advanceBy(seconds(70));

  expect([world.backlog('jobs', 's'), runtime.health()[0]?.deliveryPause]).toMatchObject([
    2,
    { state: 'closed', opened: 1 },
  ]);
  await world.clock.advanceBy(hours(2));
});

it('a worker is healthy again once another worker has stored its dead letter', async () => {
  const start = () => world.start({ handlers: [handler('orders', {}, () => poison('bad'))] });
  const first = await start();
  const fault = world.broker.inject({ topics: ['orders-s-DLQ'], failPublish: { stored: false } });
  await world.publish('orders', 'bad');
  await world.clock.advanceBy(seconds(3));
  expect(first.health()[0]?.reason).toContain('dead letters cannot be published');

  await start();
  first.subscription('s', 'orders').pause();
  world.broker.unload('orders');
  fault.end();
  await world.clock.advanceBy(minutes(1));
  first.subscription('s', 'orders').resume();

  expect([(await world.deadLetters('orders', 's')).length, first.health()[0]?.state]).toEqual([1, 'running']);
});
