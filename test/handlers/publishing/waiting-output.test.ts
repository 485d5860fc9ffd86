// While outgoing messages wait for their topic, they use no attempt, count towards the memory limit and stay in order.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import {
  bytesCodec,
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  retry,
  seconds,
  success,
  topic,
  type HandlerOptions,
  type OutgoingMessage,
  type Plugin,
  type Runtime,
} from '../../../src/index.js';
import { memoryOutbox } from '../../../src/testing.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';
import { scattered } from '../../support/seeded.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const out = topic('out');
const common = { name: 'h', source: 'in', subscription: 's' };
let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

it.for([
  [
    'idempotent',
    () => ({
      idempotent: idempotent({
        key: ({ originId }) => originId,
        scope: 'once',
        store: memoryIdempotencyStore(),
        ttlMs: days(1),
      }),
    }),
  ],
  [
    'effects',
    () => ({
      effects: effects({ key: brokerMessageKey, scope: 'inbox', store: memoryOutbox().effects(), ttlMs: days(1) }),
    }),
  ],
] as const)('with "%s", an unavailable topic in runtime.publisher() uses no attempt', async ([, guard]) => {
  const attempts = new Set<number>();
  const handler = defineHandler({
    ...common,
    ...guard(),
    async handle({ attempt }) {
      attempts.add(attempt);
      await runtime.publisher(out).publish('audit');
      return success();
    },
  });
  const runtime: Runtime = await world.start({ handlers: [handler] });
  const fault = world.broker.inject({ topics: ['out'], failPublish: { stored: false } });
  await world.publish('in', 1);
  await world.clock.advanceBy(minutes(30));
  fault.end();
  await world.clock.advanceBy(minutes(2));

  expect([[...attempts], world.backlog('in', 's'), await world.deadLetters('in', 's')]).toEqual([[1], 0, []]);
});

it('"maxHeldBytes" counts the outgoing messages that wait for a rejected topic', async () => {
  const handler = defineHandler({
    ...common,
    concurrency: 2,
    maxHeldBytes: 10_000,
    handle: ({ payload }) => success(topic(String(payload), { codec: bytesCodec }).message(new Uint8Array(1_000))),
  });
  const runtime = await world.start({ handlers: [handler] });
  world.broker.createTopic('gone');
  world.broker.terminate('gone');
  for (let i = 0; i < 200; i++) await world.publish('in', i % 2 === 0 ? 'healthy' : 'gone');
  await world.clock.advanceBy(seconds(30));

  expect(runtime.health()[0]?.pausedBy).toContain('held-full');
  expect(runtime.health()[0]?.kept).toBeLessThanOrEqual(15);
});

it('dead letters that wait for a rejected topic do not pause the subscription', async () => {
  const handled: unknown[] = [];
  const handler = defineHandler({
    ...common,
    concurrency: 2,
    handle({ payload }) {
      handled.push(payload);
      return payload === 'bad' ? poison('invalid') : success();
    },
  });
  const runtime = await world.start({ handlers: [handler] });
  world.broker.createTopic('in-s-DLQ');
  world.broker.terminate('in-s-DLQ');
  for (const payload of ['bad', 'bad']) await world.publish('in', payload);
  await world.clock.advanceBy(seconds(5));

  expect(runtime.health()[0]?.pausedBy).toEqual([]);
  await world.publish('in', 'good');
  await world.clock.advanceBy(100);
  expect(handled).toEqual(['bad', 'bad', 'good']);
  expect(world.backlog('in', 's')).toBe(2);
});

describe('with "concurrency: 1"', () => {
  const ordered: HandlerOptions = { ordering: 'partition' };
  const expectOrder = async (count: number): Promise<void> => {
    await world.clock.advanceBy(minutes(2));
    expect((await world.read('out')).map(payloadOf)).toEqual(Array.from({ length: count }, (_, i) => i));
  };

  it.for([
    ['partial batches', {}, { maxMessages: 10, maxWaitMs: 20 }, 100],
    ['batches that are collected during the publish', {}, { maxMessages: 10, maxWaitMs: 1 }, 3],
    ['batches of one partition', ordered, { maxMessages: 10, maxMessagesPerKey: 10, maxWaitMs: 1 }, 3],
  ] as const)('a failed publish keeps the output of %s in order', async ([, options, batch, gapMs]) => {
    const handler = defineHandler({
      ...common,
      ...options,
      type: 'failover',
      batch,
      async handle(deliveries) {
        await sleep(world.clock, 10);
        if (deliveries.some(({ payload }) => payload === 2) && fault === undefined) {
          fault = world.broker.inject({ topics: ['out'], failPublish: { stored: false } });
          world.clock.setTimer(5, () => fault?.end());
        }
        return outcomeOfEach(deliveries, ({ payload }) => success(out.message(payload)));
      },
    });
    let fault: { end(): void } | undefined;
    world.broker.createSubscription('out', 'retention');
    await world.start({ handlers: [handler], random: scattered(1) });
    await world.clock.advanceBy(seconds(5));
    for (let i = 0; i < 12; i++) {
      await world.publish('in', i);
      if (i % 2 === 1) await world.clock.advanceBy(gapMs);
    }

    await expectOrder(12);
  });

  describe('the output of one batch stays in order per key', () => {
    const keyed = (payload: number): OutgoingMessage => out.message(payload, { key: 'k' });
    /** Handles one batch, whose deliveries return the given messages. */
    async function runBatch(outputs: OutgoingMessage[][], plugins: Plugin[] = []): Promise<void> {
      const handler = defineHandler({
        ...common,
        type: 'failover',
        batch: { maxMessages: outputs.length },
        handle: (deliveries) =>
          outcomeOfEach(deliveries, ({ payload }) => success(...(outputs[Number(payload)] ?? []))),
      });
      world.broker.createSubscription('out', 'retention');
      world.broker.createSubscription('in', 's');
      for (const index of outputs.keys()) await world.publish('in', index);
      await world.start({ handlers: [handler], plugins });
    }

    it.for([0, 1])('if an outcome repeats the key, with %i failed publishes', async (failures) => {
      if (failures > 0) world.broker.inject({ topics: ['out'], failPublish: { times: failures, stored: false } });
      await runBatch([[keyed(0), keyed(1)], [keyed(2)], [keyed(3), keyed(4)], [keyed(5)]]);

      await expectOrder(6);
    });

    it('if a plugin delays the first message', async () => {
      let calls = 0;
      const slowStart: Plugin = {
        name: 'slow-start',
        async aroundPublish(request, next) {
          if (++calls === 1) await sleep(world.clock, 10);
          return next(request);
        },
      };
      await runBatch([[keyed(0)], [keyed(1)], [keyed(2)]], [slowStart]);

      await expectOrder(3);
    });
  });

  it('a message of another key that is already received does not overtake a failed publish', async () => {
    const handler = defineHandler({
      ...common,
      type: 'failover',
      ordering: 'key',
      handle: ({ payload }) => success(out.message(payload)),
    });
    world.broker.createSubscription('out', 'retention');
    await world.start({ handlers: [handler] });
    await world.clock.advanceBy(seconds(5));
    world.broker.inject({ topics: ['out'], failPublish: { times: 1, stored: false } });
    for (let i = 0; i < 4; i++) await world.publish('in', i, { key: `k${i}` });

    await expectOrder(4);
  });

  it('a split batch continues although a plugin has ended the run of a later message', async () => {
    const deadline: Plugin = {
      name: 'deadline',
      aroundHandler: ({ payload }, next) =>
        payload === 1 ? Promise.race([next(), sleep(world.clock, 50).then(() => retry('late'))]) : next(),
    };
    let calls = 0;
    const handler = defineHandler({
      ...common,
      ...ordered,
      type: 'failover',
      batch: { maxMessagesPerKey: 10, maxWaitMs: 5 },
      async handle(deliveries) {
        if (++calls > 1) return outcomeOfEach(deliveries, ({ payload }) => success(out.message(payload)));
        await sleep(world.clock, 100);
        throw new Error('the first call fails');
      },
    });
    world.broker.createSubscription('out', 'retention');
    await world.start({ handlers: [handler], plugins: [deadline] });
    await world.clock.advanceBy(seconds(5));
    await world.publishBatch('in', [0, 1]);

    await expectOrder(2);
  });

  it('a shutdown does not wait for a batch behind a rejected publish', async () => {
    const handler = defineHandler({
      ...common,
      concurrency: 1,
      batch: { maxMessages: 10, maxWaitMs: 1 },
      handle: (deliveries) =>
        sleep(world.clock, 10).then(() => outcomeOfEach(deliveries, () => success(out.message(0)))),
    });
    const runtime = await world.start({ handlers: [handler] });
    world.broker.createTopic('out');
    world.broker.terminate('out');
    for (const payload of [0, 1]) {
      await world.publish('in', payload);
      await world.clock.advanceBy(5);
    }
    await world.clock.advanceBy(100);
    void runtime.drain();
    await world.clock.advanceBy(seconds(2));

    expect([runtime.state, world.backlog('in', 's')]).toEqual(['closed', 2]);
  });
});
