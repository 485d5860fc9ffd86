// An unavailable idempotency store pauses the subscription and uses no attempts.
import { expect, it } from 'vitest';
import {
  days,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  success,
  topic,
  type IdempotencyStore,
} from 'pulsework';
import { World } from '../../support/fixtures/runtime-world.js';

it.each([
  ['rejects', () => Promise.reject(new Error('the database is down'))],
  ['hangs', () => new Promise<never>(() => undefined)],
])('an idempotency store that %s pauses the subscription until it recovers', async (_, fail) => {
  const world = new World();
  const orders = topic<number>('orders');
  const inner = memoryIdempotencyStore();
  let isDown = true;
  const store: IdempotencyStore = {
    name: 'keys',
    claim: (...args) => (isDown ? fail() : inner.claim(...args)),
    renew: (...args) => inner.renew(...args),
    record: (...args) => inner.record(...args),
    release: (...args) => inner.release(...args),
  };
  const attempts: number[] = [];
  const handler = defineHandler({
    name: 'h',
    source: orders,
    subscription: 's',
    timeoutMs: 1_000,
    redelivery: { maxDeliveries: 2 },
    idempotent: idempotent(orders, { key: ({ payload }) => String(payload), scope: 'orders', store, ttlMs: days(1) }),
    handle: ({ attempt }) => {
      attempts.push(attempt);
      return success();
    },
  });
  const runtime = await world.start({ handlers: [handler] });
  for (const n of [1, 2, 3]) await world.publish('orders', n);
  await world.clock.advanceBy(minutes(20));
  expect(runtime.health()[0]).toMatchObject({ pausedBy: ['outage'], dependenciesDown: ['keys'], backlog: 3 });

  isDown = false;
  await world.clock.advanceBy(minutes(5));
  expect([attempts, world.backlog('orders', 's')]).toEqual([[1, 1, 1], 0]);
  await world.end();
});
