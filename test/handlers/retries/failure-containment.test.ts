// Failing, hanging and delayed messages must reach their limit without holding up healthy messages.
import { describe, expect, it, onTestFinished } from 'vitest';
import { EmbeddedBroker, embedded } from '../../../src/embedded.js';
import {
  defer,
  defineHandler,
  fixedBackoff,
  hours,
  minutes,
  poison,
  retry,
  retryAfter,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { AttemptMemory, memoryAttemptStore } from '../../../src/stores/memory/memory-attempt-store.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';
import { STOCK_BROKER } from '../../support/fixtures/stock-broker.js';

type Handle = (delivery: Delivery) => Outcome | Promise<Outcome>;

const ORDERED = { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' } as const;

function handler(handle: Handle, options: HandlerOptions = {}, name = 't') {
  return defineHandler({ name, source: topic(name), subscription: 's', ...options, handle });
}

function newWorld(): World {
  const world = new World();
  onTestFinished(() => world.end());
  return world;
}

const hang = (): Promise<Outcome> => new Promise(() => undefined);
const deadLetters = async (world: World): Promise<unknown[]> => (await world.deadLetters('t', 's')).map(payloadOf);
const logged = (world: World, text: string): number => world.log.filter(({ message }) => message.includes(text)).length;

describe('many messages that wait for redelivery', { timeout: 180_000 }, () => {
  it.each([
    ['failed', {}, retryAfter(hours(1)), 0],
    ['deferred', {}, defer(hours(1)), 0],
    ['early', { type: 'exclusive' }, success(), hours(1)],
    ['queued behind a failed key', ORDERED, retryAfter(hours(1)), 0],
  ] as const)('do not delay a message with another key when they are %s', async (_, options, outcome, delayMs) => {
    const world = newWorld();
    await world.start({ handlers: [handler(({ key }) => (key === 'good' ? success() : outcome), options)] });
    const deliverAtMs = delayMs > 0 ? world.clock.now() + delayMs : undefined;
    for (let i = 0; i < 2_100; i++) await world.publish('t', i, { key: 'bad', deliverAtMs });
    await world.publish('t', 0, { key: 'good' });
    await world.clock.advanceBy(500);

    expect(world.backlog('t', 's')).toBe(2_100);
    expect(logged(world, 'managedLedgerMaxUnackedRangesToPersist')).toBe(options === ORDERED ? 0 : 1);
  });

  it('do not run before they are due or count towards maxHeld when the broker delivers them early from the retry topic', async () => {
    const world = newWorld();
    const broker = new EmbeddedBroker({ ...STOCK_BROKER, clock: world.clock });
    const handlers = [
      handler(({ attempt }) => (attempt === 1 ? retryAfter(900) : success()), { retryTopic: true, maxHeld: 1 }),
    ];
    const runtime = await world.start({ transport: embedded({ broker }), handlers });
    for (let i = 0; i < 5; i++) await broker.publish('t', { payload: Buffer.from('1'), properties: {} });
    await world.clock.advanceBy(899);

    expect(runtime.health()[0]).toMatchObject({ state: 'running', kept: 5 });
  });

  it('log one warning when their number nears maxHeld, before the subscription pauses', async () => {
    const world = newWorld();
    const runtime = await world.start({ handlers: [handler(() => retry(), { maxHeld: 10 })] });
    for (let i = 0; i < 9; i++) await world.publish('t', i);
    await world.clock.advanceBy(500);

    expect([logged(world, 'close to "maxHeld"'), runtime.health()[0]?.state]).toEqual([1, 'running']);
  });

  it("continue at attempt 2 after a topic unload resets the broker's redelivery counts", async () => {
    const world = newWorld();
    const runs = [0, 0];
    const fail: Handle = ({ attempt }) => (runs[attempt - 1]!++, attempt === 1 ? retryAfter(minutes(1)) : success());
    await world.start({ handlers: [handler(fail)], telemetry: undefined });
    for (let i = 0; i < 12_000; i++) await world.publish('t', i);
    await world.clock.advanceBy(1_000);
    world.broker.unload('t');
    await world.clock.advanceBy(minutes(2));

    expect(runs).toEqual([12_000, 12_000]);
  });
});

describe('messages whose handler always throws a dependency outage error', () => {
  class QueryTimeout extends Error {}
  const options = { outage: [{ dependency: 'db', errors: [QueryTimeout] }] };
  const query: Handle = ({ payload }) => {
    if (payload === 'heavy') throw new QueryTimeout('timed out');
    return success();
  };

  it.each([
    ['t', 1],
    ['other', 1],
    ['t', 3],
  ])('are dead-lettered once other messages on topic %s succeed (%i failing)', async (name, count) => {
    const world = newWorld();
    const runtime = await world.start({ handlers: [handler(query, options), handler(query, options, 'other')] });
    for (let i = 0; i < count; i++) await world.publish('t', 'heavy');
    await world.clock.advanceBy(100);
    for (let i = 0; i < 50; i++) await world.publish(name, i);
    await world.clock.advanceBy(10_000);
    expect(world.backlog('t', 's') + world.backlog('other', 's')).toBe(count);
    await world.clock.advanceBy(hours(1));

    expect(await deadLetters(world)).toEqual(Array.from({ length: count }, () => 'heavy'));
    expect(runtime.health().map(({ state }) => state)).toEqual(['running', 'running']);
  });

  it('are not dead-lettered while no other message shows that the dependency is up', async () => {
    const world = newWorld();
    await world.start({ handlers: [handler(query, { ...options, redelivery: { maxDeliveries: 1 } })] });
    for (let i = 0; i < 20; i++) await world.publish('t', 'heavy');
    await world.clock.advanceBy(hours(2));

    expect(world.backlog('t', 's')).toBe(20);
  });
});

describe('a hanging handler with an ack timeout', () => {
  const cases = [1, 3].flatMap((workers) =>
    [2, 5].flatMap((maxDeliveries) =>
      [{}, { concurrency: 1 }, { retryTopic: true }].map((options) => ({ workers, maxDeliveries, options })),
    ),
  );
  it.each(cases)(
    'has its message dead-lettered once, and frees every concurrency slot: %j',
    async ({ workers, maxDeliveries, options }) => {
      const world = newWorld();
      const attempts: number[] = [];
      const all = { ...options, ackTimeoutMs: 1_000, redelivery: { maxDeliveries } };
      const handlers = [handler(({ attempt }) => (attempts.push(attempt), hang()), all)];
      const runtimes = await Promise.all(Array.from({ length: workers }, () => world.start({ handlers })));
      await world.publish('t', 'a');
      await world.clock.advanceBy(minutes(1));

      expect(await deadLetters(world)).toEqual(['a']);
      expect(attempts.length).toBeLessThanOrEqual(maxDeliveries);
      expect(runtimes.filter((runtime) => runtime.health()[0]?.running !== 0)).toEqual([]);
    },
  );

  it('does not dead-letter a message that another worker completed', async () => {
    const world = newWorld();
    const handlers = [handler(({ attempt }) => (attempt === 1 ? hang() : success()), { ackTimeoutMs: 1_000 })];
    await Promise.all([world.start({ handlers }), world.start({ handlers })]);
    await world.publish('t', 'a');
    await world.clock.advanceBy(minutes(1));

    expect([await deadLetters(world), world.backlog('t', 's')]).toEqual([[], 0]);
  });
});

it.each(['retry topic', 'attempt store'])(
  'a failing message is retried on schedule with the right attempt number across restarts, using the %s',
  async (kind) => {
    const world = newWorld();
    const startMs = world.clock.now();
    const runs: number[][] = [];
    const fail: Handle = ({ attempt }) => (runs.push([attempt, world.clock.now() - startMs]), retryAfter(minutes(2)));
    const handlers = [handler(fail, { retryTopic: kind === 'retry topic', redelivery: { maxDeliveries: 3 } })];
    const memory = new AttemptMemory();
    await world.publish('t', 'a');
    for (let i = 0; i < 6; i++) {
      const runtime = await world.start({
        handlers,
        attemptStore: kind === 'attempt store' ? memoryAttemptStore({ memory }) : undefined,
      });
      await world.clock.advanceBy(20_000);
      await world.drain(runtime);
    }

    expect(runs).toEqual([
      [1, 0],
      [2, minutes(2)],
      [3, minutes(4)],
    ]);
  },
);

describe('a timed-out handler call that ignores its AbortSignal', () => {
  it.each([
    ['it ends', 2, ['other', 'first', 'first', 'second']],
    ['it ends', 1, ['other', 'first', 'second']],
    ['it is released', 2, ['other', 'first', 'second', 'first']],
  ])('blocks later messages of its key until %s, with maxDeliveries %i', async (until, maxDeliveries, expected) => {
    const world = newWorld();
    const writes: unknown[] = [];
    const write: Handle = async ({ payload, attempt }) => {
      if (payload === 'first' && attempt === 1) await new Promise<void>((end) => world.clock.setTimer(minutes(1), end));
      writes.push(payload);
      return success();
    };
    const options = { ...ORDERED, timeoutMs: 100, redelivery: { maxDeliveries, backoff: fixedBackoff(10) } };
    const subscription = (await world.start({ handlers: [handler(write, options)] })).subscription('s', 't');
    for (const value of ['first', 'second']) await world.publish('t', value, { key: 'k' });
    await world.publish('t', 'other', { key: 'o' });
    await world.clock.advanceBy(5_000);
    world.broker.unload('t');
    await world.clock.advanceBy(5_000);
    expect(subscription.blockedKeys()).toMatchObject([{ key: 'k', stillRunning: true }]);
    expect(subscription.health()).toMatchObject({ state: 'degraded', blocked: 1 });
    const isReleased = until === 'it is released' && subscription.release('k');
    await world.clock.advanceBy(minutes(2));

    expect([writes, isReleased]).toEqual([expected, until === 'it is released']);
    expect(subscription.health().state).toBe('running');
  });
});

describe('topic pattern handlers that dead-letter every message', () => {
  it.each([
    [/orders-.+/, 'orders-eu', ['-a-DLQ', '-b-DLQ']],
    [/dead-.+/, 'dead-orders-DLQ', ['-a-DLQ', '-b-DLQ']],
    [/.*-DLQ/, 'orders-s-DLQ', ['-a-DLQ', '-a-DLQ-b-DLQ', '-b-DLQ', '-b-DLQ-a-DLQ']],
  ])('do not create an endless chain of dead letter topics with the pattern %s', async (pattern, name, suffixes) => {
    const world = newWorld();
    const reject = (each: string) =>
      defineHandler({ name: each, subscription: each, source: { pattern }, handle: () => poison('bad') });
    await world.start({ handlers: ['a', 'b'].map(reject) });
    await world.publish(name, 1);
    await world.clock.advanceBy(minutes(5));

    expect(
      world.broker
        .topics()
        .map((each) => each.split(name)[1] ?? each)
        .toSorted(),
    ).toEqual(['', ...suffixes]);
  });
});

it('a worker warns once when its waiting payloads reach 80% of maxHeldBytes', async () => {
  const world = newWorld();
  await world.start({ handlers: [handler(() => defer(hours(1)), { maxHeldBytes: 10_000 })] });
  const warningsAfter = async (count: number): Promise<number> => {
    for (let i = 0; i < count; i++) await world.publish('t', 'x'.repeat(1_000));
    await world.clock.advanceBy(100);
    return logged(world, 'close to "maxHeld"');
  };

  expect([await warningsAfter(7), await warningsAfter(1), await warningsAfter(1)]).toEqual([0, 1, 1]);
});

it("one worker's open circuit breaker does not pause another worker", async () => {
  const world = newWorld();
  const start = (outcome: Outcome) =>
    world.start({ handlers: [handler(() => outcome, { deliveryPause: { windowSize: 2 } })] });
  const failing = await start(retry());
  const healthy = await start(success());
  for (let i = 0; i < 10; i++) await world.publish('t', i);
  await world.clock.advanceBy(100);

  expect([failing, healthy].map((runtime) => runtime.health()[0]?.pausedBy.length)).toEqual([1, 0]);
});

it('a message that has expired at the broker still runs its in-memory retry, unless the topic is unloaded', async () => {
  const world = newWorld();
  const runs: unknown[] = [];
  await world.start({ handlers: [handler(({ payload }) => (runs.push(payload), defer(1_000)))] });
  await world.publish('t', 'a');
  await world.clock.advanceBy(500);
  world.broker.expireMessages('t', 's', 1);
  await world.clock.advanceBy(600);
  expect([runs.length, world.backlog('t', 's')]).toEqual([2, 0]);
  world.broker.unload('t');
  await world.clock.advanceBy(minutes(1));

  expect(runs).toHaveLength(2);
});

it.each(['shared', 'key-shared', 'failover'] as const)(
  'a disconnect on %s does not count as an attempt for running or prefetched messages',
  async (type) => {
    const world = newWorld();
    const attempts = new Set<number>();
    const slow: Handle = async ({ attempt }) => {
      attempts.add(attempt);
      await new Promise<void>((resolve) => world.clock.setTimer(1_000, resolve));
      return success();
    };
    await world.start({
      handlers: [handler(slow, { type, ordering: 'none', concurrency: 1, redelivery: { maxDeliveries: 1 } })],
    });
    for (let i = 0; i < 5; i++) await world.publish('t', i);
    for (let i = 0; i < 3; i++) {
      await world.clock.advanceBy(700);
      world.broker.unload('t');
    }
    await world.clock.advanceBy(minutes(1));

    expect([[...attempts], world.backlog('t', 's'), await world.deadLetters('t', 's')]).toEqual([[1], 0, []]);
  },
);
