import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  defer,
  defineHandler,
  dependencyDown,
  poison,
  retry,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

const accounts = topic('accounts');
let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

/** Runs as `payload#attempt`, in the order they started. */
async function startOrdered(handle: (delivery: Delivery) => Outcome | Promise<Outcome>, options: HandlerOptions = {}) {
  const runs: string[] = [];
  const runtime = await world.start({
    handlers: [
      defineHandler({
        name: 'ledger',
        source: accounts,
        subscription: 's',
        type: 'key-shared',
        ordering: 'key',
        ...options,
        handle: (delivery) => {
          runs.push(`${String(delivery.payload)}#${delivery.attempt}`);
          return handle(delivery);
        },
      }),
    ],
  });
  return { runs, runtime };
}

async function publishKeyed(...payloads: readonly string[]): Promise<void> {
  for (const payload of payloads) await world.publish('accounts', payload, { key: payload[0] });
}

/** Where a failed message waits: in place, or at a broker that keeps the order of its key (PIP-493). */
describe.each(['disabled', 'best-effort'] as const)('key ordering (ordered nacks %s)', (orderedNegativeAck) => {
  const start = (handle: Parameters<typeof startOrdered>[0], options: HandlerOptions = {}) =>
    startOrdered(handle, { orderedNegativeAck, ...options });

  it("uses a message's ordering key when it has one, as the broker does (K-01)", async () => {
    let failed = false;
    const { runs } = await start(({ payload }) => {
      if (payload !== 'a1' || failed) return success();
      failed = true;
      return retry();
    });
    for (const [payload, orderingKey] of ['a1 x', 'b1 y', 'a2 x'].map((pair) => pair.split(' '))) {
      await world.publish('accounts', payload, { key: 'same', orderingKey: new TextEncoder().encode(orderingKey) });
    }
    await world.clock.advanceBy(seconds(5));
    expect(runs).toEqual(['a1#1', 'b1#1', 'a1#2', 'a2#1']);
  });

  it.each([
    ['retry', () => retry()],
    ['retryAfter', () => retryAfter(seconds(1))],
    ['defer', () => defer(seconds(1))],
    [
      'an exception',
      () => {
        throw new Error('boom');
      },
    ],
  ])('delays only the later messages of the same key when a handler call ends with %s', async (_, failing) => {
    let failed = false;
    const { runs } = await start(({ payload }) => {
      if (payload !== 'a1' || failed) return success();
      failed = true;
      return failing();
    });
    await publishKeyed('a1', 'b1', 'a2', 'b2', 'a3');
    await world.clock.advanceBy(seconds(5));
    const keys = runs.map((run) => run.slice(0, 2));
    expect(keys.slice(0, 3)).toEqual(['a1', 'b1', 'b2']);
    expect(keys.slice(3)).toEqual(['a1', 'a2', 'a3']);
    expect(world.backlog('accounts', 's')).toBe(0);
  });

  it('runs one message per key at a time, and different keys concurrently', async () => {
    let running = 0;
    let most = 0;
    const perKey = new Map<string, number>();
    await start(
      async ({ key = '' }) => {
        most = Math.max(most, ++running);
        perKey.set(key, (perKey.get(key) ?? 0) + 1);
        expect(perKey.get(key)).toBe(1);
        await new Promise<void>((resolve) => world.clock.setTimer(10, resolve));
        perKey.set(key, 0);
        running--;
        return success();
      },
      { concurrency: 3 },
    );
    await publishKeyed('a1', 'a2', 'b1', 'b2', 'c1', 'c2', 'd1');
    await world.clock.advanceBy(seconds(1));
    expect(most).toBe(3);
    expect(world.backlog('accounts', 's')).toBe(0);
  });

  it('continues a key after its first message is dead-lettered', async () => {
    const { runs } = await start(({ payload }) => (payload === 'a1' ? poison('bad') : success()));
    await publishKeyed('a1', 'a2');
    await world.clock.advanceBy(0);
    expect(runs).toEqual(['a1#1', 'a2#1']);
  });

  it('does not apply to messages without a key', async () => {
    const { runs } = await start(({ payload, attempt }) => (payload === 'x' && attempt === 1 ? retry() : success()));
    await world.publish('accounts', 'x');
    await world.publish('accounts', 'y');
    await world.clock.advanceBy(seconds(2));
    expect(runs).toEqual(['x#1', 'y#1', 'x#2']);
  });

  it('keeps order during a dependency outage', async () => {
    let down = true;
    const { runs } = await start(() => (down ? dependencyDown('db', { retryAfterMs: seconds(1) }) : success()));
    await publishKeyed('a1', 'a2', 'b1');
    await world.clock.advanceBy(500);
    down = false;
    await world.clock.advanceBy(seconds(5));
    expect(runs.filter((run) => run.startsWith('a')).map((run) => run.slice(0, 2))).toEqual(['a1', 'a1', 'a2']);
    expect(world.backlog('accounts', 's')).toBe(0);
  });
});

describe('an in-memory retry of a message with key ordering', () => {
  const startInPlace = (handle: Parameters<typeof startOrdered>[0], options: HandlerOptions = {}) =>
    startOrdered(handle, { orderedNegativeAck: 'disabled', ...options });

  it('requests no redelivery, which would let later messages of the key overtake', async () => {
    const { runs } = await startInPlace(({ attempt }) => (attempt < 3 ? retry() : success()));
    await publishKeyed('a1', 'a2');
    await world.clock.advanceBy(seconds(10));
    expect(runs).toEqual(['a1#1', 'a1#2', 'a1#3', 'a2#1', 'a2#2', 'a2#3']);
    expect(world.broker.stats('accounts').subscriptions.get('s')?.consumers[0]?.delivered).toBe(2);
  });

  it("pauses the subscription when the key's queue is full, and resumes when the retry succeeds", async () => {
    const { runs, runtime } = await startInPlace(
      ({ attempt }) => (attempt === 1 ? retryAfter(seconds(60)) : success()),
      {
        maxLaneMessages: 2,
        concurrency: 2,
      },
    );
    await publishKeyed('a1', 'a2', 'a3', 'a4', 'a5', 'b1');
    await world.clock.advanceBy(seconds(1));
    expect(runtime.health()[0]).toMatchObject({ state: 'paused', pausedBy: ['lane-full'] });
    await world.clock.advanceBy(seconds(600));
    expect(runs.filter((run) => run.startsWith('a')).map((run) => run.slice(0, 2))).toEqual([
      'a1',
      'a1',
      'a2',
      'a2',
      'a3',
      'a3',
      'a4',
      'a4',
      'a5',
      'a5',
    ]);
    expect(world.backlog('accounts', 's')).toBe(0);
  });
});

describe('a producer batch that mixes keys', () => {
  const mixed = () => world.log.filter(({ message }) => message.includes('mixes keys'));
  const batch = (...payloads: readonly string[]) =>
    payloads.map((payload) => ({ payload: Buffer.from(`"${payload}"`), properties: {}, key: payload[0] }));

  it("logs one error per producer, with the producer's name", async () => {
    await startOrdered(() => success());
    await world.broker.publishBatch('accounts', batch('a1', 'b1'), { producerName: 'java-1', sequenceId: 0 });
    await world.broker.publishBatch('accounts', batch('a2', 'b2'), { producerName: 'java-1', sequenceId: 2 });
    await world.clock.advanceBy(seconds(1));
    expect(mixed().map(({ level, fields }) => [level, fields])).toEqual([
      ['error', { handler: 'ledger', producer: 'java-1', topic: 'persistent://public/default/accounts' }],
    ]);
  });

  it('is not logged as an error when each batch has only one key', async () => {
    await startOrdered(() => success());
    await world.broker.publishBatch('accounts', batch('a1', 'a2'));
    await world.broker.publishBatch('accounts', batch('b1', 'b2'));
    await world.clock.advanceBy(seconds(1));
    expect(mixed()).toEqual([]);
  });

  it('logs no error for a handler without ordering', async () => {
    const { runs } = await startOrdered(() => success(), { ordering: 'none' });
    await world.broker.publishBatch('accounts', batch('a1', 'b1'));
    await world.clock.advanceBy(seconds(1));
    expect(runs).toEqual(['a1#1', 'b1#1']);
    expect(mixed()).toEqual([]);
  });
});

describe('partition ordering', () => {
  it('keeps a topic in order while its first message fails', async () => {
    const { runs } = await startOrdered(
      ({ payload, attempt }) => (payload === 'a1' && attempt < 3 ? retry() : success()),
      {
        type: 'failover',
        ordering: 'partition',
        concurrency: 8,
      },
    );
    await publishKeyed('a1', 'b1', 'c1');
    await world.clock.advanceBy(seconds(10));
    expect(runs).toEqual(['a1#1', 'a1#2', 'a1#3', 'b1#1', 'c1#1']);
  });

  it('lets other partitions continue while one is blocked', async () => {
    world.broker.createPartitionedTopic('accounts', 2);
    const { runs } = await startOrdered(
      ({ payload, attempt }) => (payload === 'a1' && attempt < 2 ? retry() : success()),
      {
        type: 'exclusive',
        ordering: 'partition',
        concurrency: 8,
      },
    );
    await world.broker.publish('accounts-partition-0', { payload: Buffer.from('"a1"'), properties: {} });
    await world.broker.publish('accounts-partition-0', { payload: Buffer.from('"a2"'), properties: {} });
    await world.broker.publish('accounts-partition-1', { payload: Buffer.from('"b1"'), properties: {} });
    await world.clock.advanceBy(seconds(5));
    expect(runs.indexOf('b1#1')).toBeLessThan(runs.indexOf('a1#2'));
    expect(runs.filter((run) => run.startsWith('a'))).toEqual(['a1#1', 'a1#2', 'a2#1']);
  });
});
