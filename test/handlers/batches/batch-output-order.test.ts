// A batch handler with `concurrency: 1` publishes in input order, although its deliveries are in progress together.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { idempotent, memoryIdempotencyStore, seconds, success, topic, type AttemptStore } from '../../../src/index.js';
import { memoryAttemptStore } from '../../../src/testing.js';
import { BatchWorld, type Orders } from '../../support/fixtures/batch-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

let world: BatchWorld;
beforeEach(() => void (world = new BatchWorld()));
afterEach(() => world.end());

const out = topic('out');
const ONE_AT_A_TIME = { type: 'failover', concurrency: 1 } as const;

function forward(orders: Orders) {
  return outcomeOfEach(orders, ({ payload }) => success(out.message(payload, { key: 'k' })));
}

async function finalOutput(): Promise<string> {
  await world.clock.advanceBy(seconds(10));
  return (await world.read('persistent://public/default/out')).map(payloadOf).join(' ');
}

it('a pause while a batch is being collected does not let a later message overtake it', async () => {
  const batch = { maxMessages: 10, maxWaitMs: seconds(1) };
  const runtime = await world.startBatches(forward, { ...ONE_AT_A_TIME, batch });
  await world.clock.advanceBy(seconds(5));
  await world.publishAll('a1 a2');
  await world.clock.advanceBy(10);

  runtime.subscription('s', 'orders').pause();
  await world.publishAll('a3 a4');
  await world.clock.advanceBy(seconds(3));
  runtime.subscription('s', 'orders').resume();

  expect(await finalOutput()).toBe('a1 a2 a3 a4');
});

it('an outgoing message whose validator is slow is not overtaken', async () => {
  const isValid = (name: string): Promise<boolean> => world.wait(name === 'a1' ? 50 : 0).then(() => true);
  const validated = topic('out', { payload: z.string().refine(isValid) });
  await world.startBatches(
    (orders) =>
      outcomeOfEach(orders, ({ payload }) =>
        success((payload === 'a3' ? out : validated).message(payload, { key: 'k' })),
      ),
    ONE_AT_A_TIME,
  );

  await world.publishAll('a1 a2 a3');

  expect(await finalOutput()).toBe('a1 a2 a3');
});

it.for(['find', 'begin'] as const)('a message whose attempt store call "%s" is slow is not overtaken', async (slow) => {
  const attemptStore: AttemptStore = memoryAttemptStore();
  const find = attemptStore.find.bind(attemptStore);
  const begin = attemptStore.begin.bind(attemptStore);
  let calls = 0;
  const latency = (call: typeof slow): Promise<void> => world.wait(call === slow && calls++ === 0 ? 5 : 0);
  attemptStore.find = (key) => latency('find').then(() => find(key));
  attemptStore.begin = (key, start) => latency('begin').then(() => begin(key, start));
  await world.startBatches(forward, { ...ONE_AT_A_TIME, runtime: { attemptStore } });

  await world.publishAll('a1 a2 a3');

  expect(await finalOutput()).toBe('a1 a2 a3');
});

it('a message whose attempt cannot be recorded at first still runs, as do the others', async () => {
  const attemptStore: AttemptStore = memoryAttemptStore();
  const begin = attemptStore.begin.bind(attemptStore);
  let calls = 0;
  attemptStore.begin = (key, start) => (++calls === 2 ? Promise.reject(new Error('down')) : begin(key, start));
  await world.startBatches(forward, { ...ONE_AT_A_TIME, runtime: { attemptStore } });

  await world.publishAll('a1 a2 a3');

  expect((await finalOutput()).split(' ').toSorted()).toEqual(['a1', 'a2', 'a3']);
});

/** An `idempotent` option whose store takes `delayMs` for the first call of `method`. */
function idempotentWithSlow(method: 'claim' | 'record', delayMs: number) {
  const store = memoryIdempotencyStore();
  const claim = store.claim.bind(store);
  const record = store.record.bind(store);
  let calls = 0;
  const latency = (call: typeof method): Promise<void> => world.wait(call === method && calls++ === 0 ? delayMs : 0);
  store.claim = (...args) => latency('claim').then(() => claim(...args));
  store.record = (...args) => latency('record').then(() => record(...args));
  return idempotent({ key: ({ payload }) => String(payload), scope: 'once', store, ttlMs: seconds(60) });
}

it.for([
  ['claim', 5],
  ['claim', 2_000],
  ['record', 5],
] as const)('a message whose idempotency store call "%s" takes %i ms is not overtaken', async ([method, delayMs]) => {
  await world.startBatches(forward, { ...ONE_AT_A_TIME, idempotent: idempotentWithSlow(method, delayMs) });

  await world.publishAll('a1 a2 a3 a4 a5');

  expect(await finalOutput()).toBe('a1 a2 a3 a4 a5');
});

it('a slow idempotency record times out neither its message nor those that wait for it', async () => {
  const options = { ...ONE_AT_A_TIME, timeoutMs: 100, idempotent: idempotentWithSlow('record', 500) };
  await world.startBatches(forward, options);

  await world.publishAll('a1 a2 a3');
  await world.clock.advanceBy(seconds(10));

  expect(world.settled.filter((settled) => settled === 'success#1')).toHaveLength(3);
  expect(world.backlog('orders', 's')).toBe(0);
});

it('with "idempotent", an outgoing message whose validator hangs holds up the others only until its timeout', async () => {
  const isValid = (name: string): Promise<boolean> =>
    name === 'a1' ? new Promise(() => undefined) : Promise.resolve(true);
  const validated = topic('out', { payload: z.string().refine(isValid) });
  const timeouts = { timeoutMs: 100, abandonAfterMs: 100 };
  await world.startBatches((orders) => outcomeOfEach(orders, ({ payload }) => success(validated.message(payload))), {
    ...ONE_AT_A_TIME,
    ...timeouts,
    idempotent: idempotentWithSlow('record', 0),
  });
  world.endsEarly = true;

  await world.publishAll('a1 a2 a3');

  expect(await finalOutput()).toBe('a2 a3');
});
