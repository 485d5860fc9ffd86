// Each delivery of a batch is settled independently, despite faulty plugins, crashes and shutdowns.
import { describe, expect, it } from 'vitest';
import {
  fixedBackoff,
  minutes,
  poison,
  retry,
  seconds,
  success,
  type Plugin,
  type Runtime,
} from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { AttemptMemory, memoryAttemptStore } from '../../../src/testing.js';
import { BatchWorld } from '../../support/fixtures/batch-world.js';
import { CutTransport } from '../../support/fakes/cut-transport.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { unhandledDuring } from '../../support/unhandled.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

/** Two attempts, each with five calls to split the batch of three and one call for the fourth message. */
const CALLS = 12;

const never = (): Promise<never> => new Promise(() => undefined);

/** Four messages through batches of 3 with one plugin around each delivery, then a drain. */
async function through(aroundHandler: NonNullable<Plugin['aroundHandler']>) {
  const world = new BatchWorld();
  let drainedMs: number | undefined;
  const unhandled = await unhandledDuring(async () => {
    const runtime = await world.startBatches(() => Promise.reject(new Error('boom')), {
      concurrency: 2,
      timeoutMs: seconds(2),
      redelivery: { maxDeliveries: 2, backoff: fixedBackoff(100) },
      runtime: { plugins: [{ name: 'p', aroundHandler }] },
    });
    await world.publishAll('a b c d');
    await world.clock.advanceBy(minutes(1));
    drainedMs = await drained(world, runtime);
  });
  const deadLetters = (await world.deadLetterPayloads()).sort();
  return { world, deadLetters, drainedMs, unhandled, backlog: world.backlog('orders', 's') };
}

async function drained(world: BatchWorld, runtime: Runtime): Promise<number | undefined> {
  const startMs = world.clock.now();
  let endedMs: number | undefined;
  void runtime.drain({ deadlineMs: 100 }).then(() => (endedMs = world.clock.now()));
  await world.clock.advanceBy(minutes(2));
  return endedMs === undefined ? undefined : endedMs - startMs;
}

describe("a plugin's aroundHandler hook on a batch handler", () => {
  it.each<[string, number, NonNullable<Plugin['aroundHandler']>]>([
    ['never calls next()', 0, () => retry()],
    [
      'throws before next()',
      0,
      () => {
        throw new Error('x');
      },
    ],
    [
      'throws after next()',
      CALLS,
      async (_, next) => {
        await next();
        throw new Error('x');
      },
    ],
    ['returns an invalid outcome', CALLS, async (_, next) => (await next(), 'x' as never)],
    [
      'awaits before calling next()',
      CALLS,
      (_, next) =>
        Promise.resolve()
          .then(() => Promise.resolve())
          .then(next),
    ],
  ])(
    'that %s causes every message to be dead-lettered, and leaves no backlog or timer',
    async (_, batches, aroundHandler) => {
      const { world, ...left } = await through(aroundHandler);
      expect(left).toEqual({ deadLetters: ['a', 'b', 'c', 'd'], drainedMs: 0, unhandled: [], backlog: 0 });
      expect(world.batches).toHaveLength(batches);
      expect(world.clock.pendingTimers).toEqual([]);
    },
  );

  it('a hook that never returns leaves the messages unacknowledged, and does not block a graceful shutdown', async () => {
    const { world, ...left } = await through(never);
    expect(left).toEqual({ deadLetters: [], drainedMs: 0, unhandled: [], backlog: 4 });
    expect(world.clock.pendingTimers).toEqual([]);
  });
});

describe('a batch with a message that crashes the process', () => {
  it('is split after the second crash, and only that message is dead-lettered, after maxDeliveries + 1 crashes', async () => {
    const world = new BatchWorld();
    const memory = new AttemptMemory();
    const sizes: number[] = [];
    let restarts = 0;
    for (const name of ['p0', 'p1', 'p2', 'killer', 'p3', 'p4']) await world.publish('orders', name);
    while (restarts < 8 && (restarts === 0 || world.backlog('orders', 's') > 0)) {
      restarts += 1;
      const transport = embedded({ broker: world.broker });
      const die = async (): Promise<never> => {
        memory.processDied();
        await transport.close();
        return never();
      };
      await world.startBatches(
        async (all) => {
          if (restarts === 3) sizes.push(all.length);
          await world.wait(20);
          return all.some(({ payload }) => payload === 'killer') ? die() : success();
        },
        {
          redelivery: { maxDeliveries: 3 },
          runtime: { transport, attemptStore: memoryAttemptStore({ memory }) },
        },
      );
      await world.clock.advanceBy(seconds(30));
    }

    // Whoever was in its batch is suspected too, and cleared by a run alone.
    expect(new Set(sizes)).toEqual(new Set([1]));
    const letters = await world.deadLetters('orders', 's');
    expect(letters.map((letter) => [payloadOf(letter), letter.properties['pulsework-cause']])).toEqual([
      ['killer', 'process-died'],
    ]);
    expect(restarts).toBe(5);
    expect(world.backlog('orders', 's')).toBe(0);
  });
});

describe('an ordered batch with a message that blocks its key', () => {
  it('keeps that key blocked across an unload and a disconnect, while other keys continue', async () => {
    const world = new BatchWorld();
    const cut = new CutTransport(embedded({ broker: world.broker }));
    const runtime = await world.startBatches(
      (all) => outcomeOfEach(all, ({ payload }) => (payload === 'k1' ? poison('x') : success())),
      { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key', runtime: { transport: cut.transport } },
    );
    await world.publishAll('k1 k2 o1 o2', true);
    await world.clock.advanceBy(seconds(1));
    world.broker.unload('orders');
    await world.clock.advanceBy(seconds(5));
    await cut.links[0]?.cut();
    await world.clock.advanceBy(seconds(1));
    await cut.links[0]?.open();
    await world.publishAll('o3', true);
    await world.clock.advanceBy(minutes(1));

    expect(world.batches).toEqual(['k1#1 o1#1', 'o2#1', 'o3#1']);
    expect(runtime.health()[0]).toMatchObject({ state: 'degraded', kept: 1 });
    expect(world.backlog('orders', 's')).toBe(2);
    await world.drain(runtime);
    expect(world.clock.pendingTimers).toEqual([]);
  });
});

describe('a batch handler with a retry topic, at the maxHeld limit on waiting retries', () => {
  it('runs each of 1,000 messages once per attempt and empties the backlog', async () => {
    const world = new BatchWorld();
    const messages = 1_000;
    let runs = 0;
    await world.startBatches(
      (all) => {
        runs += all.length;
        return outcomeOfEach(all, ({ payload, attempt }) =>
          payload.endsWith('0') || attempt === 3 ? success() : retry(),
        );
      },
      {
        batch: { maxMessages: 50, maxWaitMs: 20 },
        retryTopic: true,
        maxHeld: 100,
        redelivery: { maxDeliveries: 4, backoff: (redeliveries) => seconds(redeliveries + 1) },
      },
    );
    for (let i = 0; i < messages; i++) await world.publish('orders', String(i));
    await world.clock.advanceBy(minutes(5));

    expect(runs).toBe(messages * 0.1 + messages * 0.9 * 3);
    expect([world.backlog('orders', 's'), world.backlog('orders-s-RETRY', 's')]).toEqual([0, 0]);
    // One report per run: nothing went round without running.
    expect(world.reports).toHaveLength(runs);
  });
});
