// A batch handler's timeout excludes the wait for the batch to fill, and a shutdown skips that wait.
import { once } from 'node:events';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { on, seconds, skip, success, type Delivery, type Outcome } from '../../../src/index.js';
import { AttemptMemory, memoryAttemptStore } from '../../../src/testing.js';
import { BatchWorld } from '../../support/fixtures/batch-world.js';

let world: BatchWorld;
beforeEach(() => void (world = new BatchWorld()));
afterEach(() => world.end());

const exceeded = (): number => world.log.filter(({ message }) => message.includes('ack timeout exceeded')).length;

describe('batch handler timeouts', () => {
  it('start when the handler is called, not while the batch is filling', async () => {
    await world.startBatches(() => world.wait(80).then(() => success()), {
      batch: { maxWaitMs: 500 },
      timeoutMs: 100,
    });
    await world.publishAll('a');
    await world.clock.advanceBy(400);
    await world.publishAll('b');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1']);
    expect(world.settled).toEqual(['success#1', 'success#1']);
  });

  it('exclude the wait for the batch to fill, even if a slow aroundHandler hook ran before that wait', async () => {
    const around = async (_: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> => {
      await world.wait(10);
      return next();
    };
    await world.startBatches(() => world.wait(80).then(() => success()), {
      batch: { maxWaitMs: 500 },
      timeoutMs: 100,
      runtime: { plugins: [{ name: 'slow', aroundHandler: around }] },
    });
    await world.publishAll('a');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1']);
    expect(world.settled).toEqual(['success#1']);
  });

  it('exclude the time that a batch waits for a concurrency slot', async () => {
    await world.startBatches(() => world.wait(80).then(() => success()), { timeoutMs: 100, concurrency: 1 });
    await world.publishAll('a b c d e f g h i');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toHaveLength(3);
    expect(world.settled).toEqual(Array.from({ length: 9 }, () => 'success#1'));
  });

  it("abort each delivery's signal and fail each delivery", async () => {
    const aborted: string[] = [];
    await world.startBatches(
      (all) =>
        new Promise((resolve) => {
          for (const { payload, signal } of all) signal.addEventListener('abort', () => void aborted.push(payload));
          world.clock.setTimer(150, () => resolve(success()));
        }),
      { timeoutMs: 100, redelivery: { maxDeliveries: 1 } },
    );
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(5));

    expect(aborted.slice(0, 3)).toEqual(['a', 'b', 'c']);
    expect(world.batches.toSorted()).toEqual(['a#1', 'a#1 b#1', 'a#1 b#1 c#1', 'b#1', 'c#1']);
    expect((await world.deadLetterPayloads()).toSorted()).toEqual(['a', 'b', 'c']);
  });

  it('split the batch at once, and count as an attempt only for a message that runs alone', async () => {
    await world.startBatches(
      (all) =>
        world
          .wait(all.some(({ payload, attempt }) => payload === 'c' && attempt === 1) ? 150 : 0)
          .then(() => success()),
      { timeoutMs: 100, redelivery: { maxDeliveries: 3 } },
    );
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'a#1 b#1', 'c#1', 'c#2']);
    expect(world.log.filter(({ message }) => message.includes('a batch timed out'))).toMatchObject([{ level: 'warn' }]);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('abandon a hanging batch with one log line and free its concurrency slot for the next batch', async () => {
    const endings: (() => void)[] = [];
    const runtime = await world.startBatches(
      () => (endings.length === 0 ? new Promise((resolve) => endings.push(() => resolve(success()))) : success()),
      { timeoutMs: 100, abandonAfterMs: 0, concurrency: 1 },
    );
    await world.publishAll('a b c d e f');
    await world.clock.advanceBy(90);
    expect(world.batches).toEqual(['a#1 b#1 c#1']);
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'd#1 e#1 f#1', 'a#1 b#1', 'c#1']);
    expect(world.log.filter(({ message }) => message.includes('abandoned a handler'))).toHaveLength(1);
    expect(runtime.health()[0]).toMatchObject({ state: 'running' });
    for (const end of endings) end();
    await world.clock.advanceBy(0);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('set by ackTimeoutMs do not expire while the batch is filling', async () => {
    await world.startBatches(() => success(), {
      batch: { maxWaitMs: seconds(5) },
      ackTimeoutMs: seconds(1),
    });
    await world.publishAll('a');
    await world.clock.advanceBy(seconds(20));

    expect(world.batches).toEqual(['a#1']);
    expect(exceeded()).toBe(0);
  });
});

it('the ack timeout of a batched message counts from the start of its batch', async () => {
  await world.startBatches(() => world.wait(seconds(3)).then(() => success()), {
    ackTimeoutMs: seconds(1),
    redelivery: { maxDeliveries: 10 },
  });
  await world.publishAll('a b');
  await world.clock.advanceBy(seconds(1));
  expect(exceeded()).toBe(0);
  await world.clock.advanceBy(seconds(9));

  expect(exceeded()).toBeGreaterThan(0);
  expect(world.batches).toEqual(['a#1 b#1']);
  expect(world.backlog('orders', 's')).toBe(0);
});

describe('a graceful shutdown with a batch handler', () => {
  it('runs the partial batch immediately and receives no more', async () => {
    const runtime = await world.startBatches(() => success(), { batch: { maxWaitMs: seconds(3_600) } });
    await world.publishAll('a b');
    await world.clock.advanceBy(seconds(1));
    expect(world.batches).toEqual([]);

    expect(await world.drain(runtime)).toEqual({ complete: true, stillRunning: [] });
    expect(world.batches).toEqual(['a#1 b#1']);
    expect(world.backlog('orders', 's')).toBe(0);
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('interrupts a batch at the deadline and returns its messages to the broker without counting a redelivery', async () => {
    const runtime = await world.startBatches(
      (all) => new Promise((_, reject) => all[0]?.signal.addEventListener('abort', () => reject(new Error('cut')))),
      { redelivery: { maxDeliveries: 1 } },
    );
    await world.publishAll('a b c');
    await world.clock.advanceBy(0);
    expect(world.batches).toEqual(['a#1 b#1 c#1']);
    await world.drain(runtime, 0);

    expect(await world.deadLetterPayloads()).toEqual([]);
    const { backlog, unacked, redeliveries } = world.broker.stats('orders').subscriptions.get('s')!;
    expect({ backlog, unacked, redeliveries }).toEqual({ backlog: 3, unacked: 0, redeliveries: 0 });
  });

  it.each([
    // A call that saw its signal may have stopped early, so its message returns to the broker too.
    { call: 'stops on its signal', backlog: 2, run: ([first]: readonly Delivery[]) => once(first!.signal, 'abort') },
    { call: 'finishes its work', backlog: 1, run: () => world.wait(2_500) },
  ])(
    'never acknowledges a message that no handler has seen if the running call $call after the deadline',
    async ({ backlog, run }) => {
      const runtime = await world.startBatches((all) => run(all).then(() => success()), {
        concurrency: 1,
        onError: [on(Error, () => skip('not mine'))],
        batch: { maxMessages: 2, maxWaitMs: 10 },
      });
      await world.publishAll('a');
      await world.clock.advanceBy(seconds(1));
      await world.publishAll('b');
      await world.clock.advanceBy(seconds(1));
      await world.drain(runtime, 0);

      expect(world.batches).toEqual(['a#1']);
      expect(world.backlog('orders', 's')).toBe(backlog);
      expect(world.broker.stats('orders').subscriptions.get('s')).toMatchObject({ unacked: 0, redeliveries: 0 });
    },
  );
});

describe.each(['drain', 'close'] as const)('runtime.%s() with a batch handler that has an attempt store', (method) => {
  /** Stops a worker one second after it has received a batch, and starts another with the same records. */
  async function restart(slowCall?: 'find' | 'begin') {
    const memory = new AttemptMemory();
    const attemptStore = memoryAttemptStore({ memory });
    const find = attemptStore.find.bind(attemptStore);
    const begin = attemptStore.begin.bind(attemptStore);
    let calls = 0;
    const latency = (call: typeof slowCall) => world.wait(call === slowCall && ++calls === 1 ? seconds(2) : 0);
    attemptStore.find = (key) => latency('find').then(() => find(key));
    attemptStore.begin = (key, start) => latency('begin').then(() => begin(key, start));
    const options = { concurrency: 1, batch: { maxWaitMs: seconds(10) }, redelivery: { maxDeliveries: 1 } };
    const first = await world.startBatches(([head]) => once(head!.signal, 'abort').then(() => success()), {
      ...options,
      runtime: { attemptStore },
    });
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(1));

    const stopping = method === 'close' ? first.close() : first.drain({ deadlineMs: 0 });
    await world.clock.advanceBy(seconds(40));
    await stopping;
    expect(world.clock.pendingTimers).toEqual([]);
    const before = world.batches.splice(0);

    await world.startBatches(() => success(), {
      ...options,
      runtime: { attemptStore: memoryAttemptStore({ memory }) },
    });
    await world.clock.advanceBy(seconds(20));
    expect(await world.deadLetterPayloads()).toEqual([]);
    expect(world.backlog('orders', 's')).toBe(0);
    return { before, after: world.batches };
  }

  it('counts no attempt for the running batch, and does not suspect it of a crash', async () => {
    expect(await restart()).toEqual({ before: ['a#1 b#1 c#1'], after: ['a#1 b#1 c#1'] });
  });

  it.each(['find', 'begin'] as const)(
    'starts no batch that waits for "%s", and counts no attempt',
    async (slowCall) => {
      expect(await restart(slowCall)).toEqual({ before: [], after: ['a#1 b#1 c#1'] });
    },
  );
});
