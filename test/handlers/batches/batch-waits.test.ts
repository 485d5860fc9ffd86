// Messages that wait for their batch do not start, or use an attempt, once they may no longer run.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { dependencyDown, seconds, success, type Delivery, type Outcome } from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { memoryAttemptStore } from '../../../src/testing.js';
import { BatchWorld } from '../../support/fixtures/batch-world.js';
import { CutTransport, type CutSubscription } from '../../support/fakes/cut-transport.js';

let world: BatchWorld;
beforeEach(() => void (world = new BatchWorld()));
afterEach(() => world.end());

describe("a message that waits for a batch handler's batch to fill", () => {
  it('does not start while the subscription is paused, and runs after resume', async () => {
    const runtime = await world.startBatches(() => success(), { batch: { maxWaitMs: 500 } });
    await world.publishAll('a b');
    await world.clock.advanceBy(100);
    runtime.subscription('s', 'orders').pause();
    await world.clock.advanceBy(seconds(10));
    expect(world.batches).toEqual([]);

    runtime.subscription('s', 'orders').resume();
    await world.clock.advanceBy(500);
    expect(world.batches).toEqual(['a#1 b#1']);
    expect(world.settled).toEqual(['success#1', 'success#1']);
  });

  it('returns to the broker without running when a paused subscription shuts down', async () => {
    const runtime = await world.startBatches(() => success(), { batch: { maxWaitMs: 500 } });
    await world.publishAll('a');
    await world.clock.advanceBy(100);
    runtime.subscription('s', 'orders').pause();
    const report = await world.drain(runtime);

    expect(report).toEqual({ complete: true, stillRunning: [] });
    expect(world.batches).toEqual([]);
    expect(world.backlog('orders', 's')).toBe(1);
  });

  it('is not passed to the handler while a dependency is down, except to test whether the dependency has recovered', async () => {
    let down = true;
    await world.startBatches(() => (down ? dependencyDown('db', { retryAfterMs: seconds(1) }) : success()), {
      batch: { maxMessages: 1, maxWaitMs: 10 },
      concurrency: 1,
    });
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(60));
    expect(world.batches.join(' ')).toBe('a#1 a#1 b#1 a#1 c#1 a#1 a#1 b#1 a#1');

    down = false;
    await world.clock.advanceBy(seconds(120));
    expect(world.batches.slice(-3).toSorted()).toEqual(['a#1', 'b#1', 'c#1']);
    expect(world.settled.slice(-3)).toEqual(['success#1', 'success#1', 'success#1']);
  });

  it("makes a plugin's next() throw DELIVERY_PUT_OFF on a pause, and is not acknowledged even if the plugin then returns success", async () => {
    const seen: string[] = [];
    const aroundHandler = async (_: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> => {
      await world.wait(200);
      try {
        return await next();
      } catch (error) {
        seen.push((error as { code?: string }).code ?? 'none');
        return success();
      }
    };
    const runtime = await world.startBatches(() => success(), {
      batch: { maxWaitMs: 500 },
      runtime: { plugins: [{ name: 'swallows', aroundHandler }] },
    });
    await world.publishAll('a');
    await world.clock.advanceBy(600);
    runtime.subscription('s', 'orders').pause();
    await world.clock.advanceBy(seconds(1));
    expect(seen).toEqual(['DELIVERY_PUT_OFF']);
    expect(world.settled).toEqual([]);

    runtime.subscription('s', 'orders').resume();
    await world.clock.advanceBy(seconds(1));
    expect(world.batches).toEqual(['a#1']);
  });
});

describe('a broker disconnect while messages are being collected for a batch handler', () => {
  let cut: CutTransport;
  beforeEach(() => void (cut = new CutTransport(embedded({ broker: world.broker }))));
  const link = (): CutSubscription => cut.links[0] as CutSubscription;

  it.each(['none', 'key'] as const)(
    'keeps the collected messages from running until they are redelivered (ordering %s)',
    async (ordering) => {
      const type = ordering === 'key' ? 'key-shared' : 'shared';
      const options = { type, ordering, batch: { maxWaitMs: 500 } } as const;
      await world.startBatches(() => success(), { ...options, runtime: { transport: cut.transport } });
      await world.publishAll('a1 b1', true);
      await world.clock.advanceBy(100);
      await link().cut();
      await world.clock.advanceBy(seconds(5));
      expect(world.batches).toEqual([]);

      await link().open();
      await world.clock.advanceBy(seconds(5));
      expect(world.batches).toEqual(['a1#1 b1#1']);
      expect(world.backlog('orders', 's')).toBe(0);
    },
  );

  it('does not make a collected message run twice when its redelivery arrives before the batch starts', async () => {
    await world.startBatches(() => success(), { batch: { maxWaitMs: 500 }, runtime: { transport: cut.transport } });
    await world.publishAll('a b');
    await world.clock.advanceBy(100);
    await link().cut();
    await link().open();
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1']);
    expect(world.settled).toEqual(['success#1', 'success#1']);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('records no attempt for the collected messages', async () => {
    const attemptStore = memoryAttemptStore();
    await world.startBatches(() => success(), {
      batch: { maxWaitMs: 500 },
      runtime: { transport: cut.transport, attemptStore },
    });
    await world.publishAll('a');
    await world.clock.advanceBy(100);
    await link().cut();
    await world.clock.advanceBy(seconds(5));
    await link().open();
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1']);
    expect(world.settled).toEqual(['success#1']);
  });

  it('does not pause the subscription permanently if a collected message was about to test a failed dependency', async () => {
    let down = true;
    await world.startBatches(() => (down ? dependencyDown('db', { retryAfterMs: seconds(1) }) : success()), {
      batch: { maxMessages: 2, maxWaitMs: 500 },
      concurrency: 1,
      runtime: { transport: cut.transport },
    });
    await world.publishAll('a');
    await world.clock.advanceBy(1_700); // the probe waits for its batch again
    await link().cut();
    await world.clock.advanceBy(seconds(5));
    down = false;
    await link().open();
    await world.publishAll('b');
    await world.clock.advanceBy(seconds(120));

    expect(world.backlog('orders', 's')).toBe(0);
  });
});
