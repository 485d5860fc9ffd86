// Batches keep their size behind a backlog and after a crash.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  defer,
  defineHandler,
  dependencyDown,
  fixedBackoff,
  minutes,
  retry,
  seconds,
  success,
  type Outcome,
} from '../../../src/index.js';
import { memoryAttemptStore, testFleet } from '../../../src/testing.js';
import { BatchWorld, orders } from '../../support/fixtures/batch-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

function names(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `m${index}`);
}

describe('a batch that waits for the only slot', () => {
  let world: BatchWorld;
  beforeEach(() => void (world = new BatchWorld()));
  afterEach(() => world.end());

  /** Sends `laterCount` messages while a batch of two runs. @returns the later calls, with the idle time before each */
  async function callsBehindBatch(type: 'failover' | 'shared', laterCount: number, maxWaitMs = 200) {
    const calls: { size: number; idleMs: number }[] = [];
    let endedMs = 0;
    await world.startBatches(
      async ({ length }) => {
        calls.push({ size: length, idleMs: world.clock.now() - endedMs });
        await world.wait(seconds(2));
        endedMs = world.clock.now();
        return success();
      },
      { type, concurrency: 1, batch: { maxMessages: 10, maxWaitMs } },
    );
    // A Failover consumer becomes active after a delay.
    await world.clock.advanceBy(seconds(3));
    await world.publishAll('a b');
    await world.clock.advanceBy(300);
    await world.publishAll(names(laterCount).join(' '));
    await world.clock.advanceBy(seconds(30));
    return calls.slice(1);
  }

  it.for(['failover', 'shared'] as const)('fills up from the backlog of a %s subscription', async (type) => {
    expect(await callsBehindBatch(type, 40)).toEqual(Array(4).fill({ size: 10, idleMs: 0 }));
  });

  it.for(['failover', 'shared'] as const)('starts at once if a %s subscription has no backlog', async (type) => {
    expect(await callsBehindBatch(type, 1)).toEqual([{ size: 1, idleMs: 0 }]);
  });

  it.for([
    { maxWaitMs: 200, idleMs: 100 },
    { maxWaitMs: 30, idleMs: 30 },
  ])('waits $idleMs ms for more messages if maxWaitMs is $maxWaitMs', async ({ maxWaitMs, idleMs }) => {
    expect(await callsBehindBatch('failover', 8, maxWaitMs)).toEqual([{ size: 8, idleMs }]);
  });
});

describe('a batch of four that a crash interrupts, with an attempt store', () => {
  async function run(maxDeliveries: number, decide: (call: number, payloads: string[]) => Outcome | 'crash') {
    const calls: string[] = [];
    let crashes = 0;
    const fleet = await testFleet(
      (worker) => ({
        status: false,
        attemptStore: memoryAttemptStore(),
        handlers: [
          defineHandler({
            name: 'h',
            source: orders,
            subscription: 's',
            batch: { maxMessages: 4 },
            redelivery: { maxDeliveries, backoff: fixedBackoff(seconds(1)) },
            async handle(deliveries) {
              const payloads = deliveries.map(({ payload }) => payload);
              const call = calls.push(`${payloads.length} in attempt ${deliveries[0]?.attempt}`);
              await worker.sleep(100);
              const outcome = decide(call, payloads);
              if (outcome !== 'crash') return outcomeOfEach(deliveries, () => outcome);
              crashes += 1;
              return worker.crash();
            },
          }),
        ],
      }),
      { workers: 1 },
    );
    try {
      for (const name of names(4)) await fleet.publish(orders, name);
      await fleet.advanceBy(minutes(1));
      for (let restarts = 0; restarts < Math.min(crashes, 20); restarts++) {
        await fleet.worker(1).restart();
        await fleet.advanceBy(minutes(1));
      }
      return { calls, crashes, dead: fleet.deadLetters(orders).map(({ payload }) => payload) };
    } finally {
      await fleet.close();
    }
  }

  it('runs again as one batch', async () => {
    const { calls } = await run(3, (call) => (call === 1 ? 'crash' : success()));

    expect(calls).toEqual(['4 in attempt 1', '4 in attempt 1']);
  });

  it('keeps all its attempts if the rerun fails without a crash', async () => {
    const { calls, dead } = await run(3, (call) => (call === 1 ? 'crash' : call < 4 ? retry('busy') : success()));

    expect(calls.slice(1)).toEqual(['4 in attempt 1', '4 in attempt 2', '4 in attempt 3']);
    expect(dead).toEqual([]);
  });

  it.for([defer(seconds(1)), dependencyDown('database')])(
    'uses no attempt if the rerun ends with $kind',
    async (outcome) => {
      const { calls } = await run(3, (call) => (call === 1 ? 'crash' : call === 2 ? outcome : success()));

      expect(calls.length).toBeGreaterThan(2);
      expect(calls.filter((call) => !call.endsWith('in attempt 1'))).toEqual([]);
    },
  );

  it('dead-letters the cause of the crashes although the first call after each crash is deferred', async () => {
    let crashedCall = 0;
    const { dead } = await run(3, (call, payloads) => {
      if (call === crashedCall + 1) return defer(seconds(1));
      if (!payloads.includes('m2')) return success();
      crashedCall = call;
      return 'crash';
    });

    expect(dead).toEqual(['m2']);
  });

  it('runs one message at a time if it has no attempt to spare', async () => {
    const { calls } = await run(2, (call) => (call === 1 ? 'crash' : success()));

    expect(calls.slice(1)).toEqual(Array(4).fill('1 in attempt 1'));
  });

  it.for([1, 2, 3, 5])('loses no message to %i kills with as many maxDeliveries', async (kills) => {
    const result = await run(kills, (call) => (call <= kills ? 'crash' : success()));

    expect(result).toMatchObject({ crashes: kills, dead: [] });
  });

  it.for([1, 2, 3, 5])('dead-letters only the cause of the crashes with maxDeliveries %i', async (maxDeliveries) => {
    const result = await run(maxDeliveries, (_call, payloads) => (payloads.includes('m2') ? 'crash' : success()));

    expect(result).toMatchObject({ crashes: maxDeliveries + 1, dead: ['m2'] });
  });
});
