// Batch handlers in a whole runtime: one call for many deliveries, and each of them settled by itself.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  defer,
  defineHandler,
  dependencyDown,
  on,
  poison,
  retry,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
  type Outcome,
} from '../../../src/index.js';
import { Handler, Subscribe } from '../../../decorators/index.js';
import { BatchWorld, orders, type Orders } from '../../support/fixtures/batch-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach, pairedWith } from '../../support/outcome-of-each.js';

const receipts = topic('receipts');
let world: BatchWorld;
beforeEach(() => void (world = new BatchWorld()));
afterEach(() => world.end());

const fail = (error: Error): never => {
  throw error;
};

describe('a batch handler', () => {
  it('gets a full batch immediately, and a partial batch after maxWaitMs', async () => {
    await world.startBatches(() => success(), { batch: { maxWaitMs: 200 } });
    await world.publishAll('a b c d');
    await world.clock.advanceBy(199);
    expect(world.batches).toEqual(['a#1 b#1 c#1']);
    await world.clock.advanceBy(1);

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'd#1']);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('waits 100 ms for more messages by default', async () => {
    await world.startBatches(() => success());
    await world.publishAll('a');
    await world.clock.advanceBy(99);
    expect(world.batches).toEqual([]);
    await world.clock.advanceBy(1);

    expect(world.batches).toEqual(['a#1']);
  });

  it('gets batches of at most maxBytes', async () => {
    await world.startBatches(() => success(), { batch: { maxMessages: 100, maxBytes: 10 } });
    await world.publishAll('aa bb cc dd ee');
    await world.clock.advanceBy(seconds(1));

    expect(world.batches).toEqual(['aa#1 bb#1', 'cc#1 dd#1', 'ee#1']);
  });

  it('runs at most `concurrency` batches at once and prefetches a bounded number of messages', async () => {
    let running = 0;
    let most = 0;
    const runtime = await world.startBatches(
      async () => {
        most = Math.max(most, ++running);
        await world.wait(seconds(1));
        running--;
        return success();
      },
      { concurrency: 2 },
    );
    await world.publishAll('a b c d e f g h i j');
    await world.clock.advanceBy(500);
    expect(world.batches).toEqual(['a#1 b#1 c#1', 'd#1 e#1 f#1']);
    expect(runtime.health()[0]).toMatchObject({ running: 6 });
    expect(world.broker.stats('orders').subscriptions.get('s')?.consumers[0]?.delivered).toBeLessThanOrEqual(12);
    await world.clock.advanceBy(seconds(5));

    expect(most).toBe(2);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('never sees an undecodable message, which is dead-lettered while the others run', async () => {
    await world.startBatches(() => success());
    await world.publishAll('a');
    await world.publish('orders', 17);
    await world.publishAll('b');
    await world.clock.advanceBy(seconds(1));

    expect(world.batches).toEqual(['a#1 b#1']);
    expect(await world.deadLetterPayloads()).toEqual([17]);
  });

  it('reports a durationMs that excludes the time spent waiting for the batch to fill', async () => {
    await world.startBatches(() => world.wait(5).then(() => success()));
    await world.publishAll('a');
    await world.clock.advanceBy(seconds(1));

    expect(world.reports.map(({ durationMs }) => durationMs)).toEqual([5]);
  });

  it("runs inside each delivery's aroundHandler hooks", async () => {
    const around: string[] = [];
    const plugin = {
      name: 'watcher',
      aroundHandler: async (delivery: Delivery, next: () => Outcome | Promise<Outcome>) => {
        const outcome = await next();
        around.push(`${String(delivery.payload)} ${outcome.kind}`);
        return delivery.payload === 'c' ? skip('seen') : outcome;
      },
    };
    await world.startBatches((all) => pairedWith(all, [success(), retry(), poison('bad')]), {
      runtime: { plugins: [plugin] },
    });
    await world.publishAll('a b c');
    await world.clock.advanceBy(0);

    expect(around).toEqual(['a success', 'b retry', 'c poison']);
    expect(world.settled).toEqual(expect.arrayContaining(['success#1', 'retry#1', 'skip#1']));
  });
});

describe("each message in a batch handler's batch", () => {
  it('is settled by its own outcome and counts its own attempts', async () => {
    await world.startBatches((all) =>
      outcomeOfEach(all, ({ payload }) => (payload === 'b' ? retry() : payload === 'c' ? poison('bad') : success())),
    );
    await world.publishAll('a b c');
    await world.clock.advanceBy(500);
    await world.publishAll('d');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'd#1', 'b#2']);
    expect(await world.deadLetterPayloads()).toEqual(['c', 'b']);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('is dead-lettered when the handler returns a single poison outcome for the whole batch', async () => {
    await world.startBatches(() => poison('bad'));
    await world.publishAll('a b c');
    await world.clock.advanceBy(0);

    expect(await world.deadLetterPayloads()).toEqual(['a', 'b', 'c']);
  });

  it('gets its own outcome from the `onError` rules when the batch handler throws', async () => {
    await world.startBatches(() => fail(new RangeError('boom')), { onError: [on(RangeError, poison)] });
    await world.publishAll('a b c');
    await world.clock.advanceBy(0);

    expect(world.settled).toEqual(['poison#1', 'poison#1', 'poison#1']);
    expect(await world.deadLetterPayloads()).toEqual(['a', 'b', 'c']);
  });

  it('stays unacknowledged, and the worker stops, if the handler returns an array', async () => {
    const runtime = await world.startBatches((all) => all.map(() => success()) as never, {
      onError: [on(Error, ({ message }) => skip(message))],
    });
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(5));

    await expect(runtime.closed).rejects.toMatchObject({ cause: { code: 'HANDLER_RETURNED_NO_OUTCOME' } });
    expect([world.batches, world.backlog('orders', 's')]).toEqual([['a#1 b#1 c#1'], 3]);
  });

  it('is not split if it defers the deliveries that it has not processed', async () => {
    await world.startBatches((all) => outcomeOfEach(all, (_, at) => (at === 0 ? success() : defer(100))));
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(1));

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'b#1 c#1', 'c#1']);
  });

  it('settles each delivery by its entry in a Map, even after sorting its array', async () => {
    const outcomeOf = ({ payload }: Delivery<string>): Outcome =>
      payload === 'a' ? poison('bad') : success(receipts.message(payload));
    await world.startBatches((all) => {
      const reversed = (all as Delivery<string>[]).reverse();
      return new Map(reversed.map((delivery) => [delivery, outcomeOf(delivery)]));
    });
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1 c#1']);
    expect(await world.deadLetterPayloads()).toEqual(['a']);
    expect((await world.read('receipts')).map(payloadOf)).toEqual(['b', 'c']);
  });

  it('retries only the deliveries that its Map lacks', async () => {
    await world.startBatches((all) => {
      const done = all.filter(({ payload }) => payload !== 'b');
      return new Map(done.map((delivery) => [delivery, success()]));
    });
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'b#2']);
    expect(await world.deadLetterPayloads()).toEqual(['b']);
  });

  it('publishes its own outgoing messages with distinct ids', async () => {
    await world.startBatches((all) => outcomeOfEach(all, ({ payload }) => success(receipts.message(payload))));
    await world.publishAll('a b c');
    await world.clock.advanceBy(0);
    const sent = await world.read('receipts');

    expect(sent.map(payloadOf)).toEqual(['a', 'b', 'c']);
    expect(new Set(sent.map(({ properties }) => properties['pulsework-message-id'])).size).toBe(3);
  });

  it("fails and publishes nothing if the batch's single outcome has outgoing messages", async () => {
    await world.startBatches(() => success(receipts.message('all')));
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(5));

    expect(await world.read('receipts')).toEqual([]);
    expect((await world.deadLetterPayloads()).sort()).toEqual(['a', 'b', 'c']);
  });

  it('is retried without the acknowledged messages that arrived in the same producer batch', async () => {
    await world.startBatches((all) =>
      outcomeOfEach(all, ({ payload, attempt }) => (payload === 'b' && attempt === 1 ? retry() : success())),
    );
    await world.publishBatch('orders', ['a', 'b', 'c']);
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a#1 b#1 c#1', 'b#2']);
    expect(world.backlog('orders', 's')).toBe(0);
  });

  it('waits out a dependency outage and then succeeds as attempt 1', async () => {
    let down = true;
    const runtime = await world.startBatches(() => (down ? dependencyDown('bank') : success()));
    await world.publishAll('a b c');
    await world.clock.advanceBy(seconds(30));
    expect(runtime.health()[0]).toMatchObject({ dependenciesDown: ['bank'] });
    down = false;
    await world.clock.advanceBy(seconds(120));

    expect(world.batches[0]).toBe('a#1 b#1 c#1');
    expect(world.backlog('orders', 's')).toBe(0);
    expect(world.settled.filter((line) => line === 'success#1')).toHaveLength(3);
  });
});

describe('a batch handler with key ordering', () => {
  const ordered = { type: 'key-shared', ordering: 'key' } as const;

  it('gets one message per key in a batch, and the next only after that one is settled', async () => {
    await world.startBatches(() => success(), { ...ordered, batch: { maxMessages: 10 } });
    await world.publishAll('a1 a2 b1 a3 c1 b2', true);
    await world.clock.advanceBy(seconds(1));

    expect(world.batches).toEqual(['a1#1 b1#1 c1#1', 'a2#1 b2#1', 'a3#1']);
  });

  it('blocks only the key of a failed message', async () => {
    await world.startBatches(
      (all) => outcomeOfEach(all, ({ payload, attempt }) => (payload === 'a1' && attempt === 1 ? retry() : success())),
      { ...ordered, batch: { maxMessages: 10 } },
    );
    await world.publishAll('a1 b1 a2 b2', true);
    await world.clock.advanceBy(seconds(5));

    expect(world.batches).toEqual(['a1#1 b1#1', 'b2#1', 'a1#2', 'a2#1']);
  });
});

it('a decorated batch method is called on its class instance', async () => {
  const seen: string[] = [];
  @Handler({ subscription: 's' })
  class Billing {
    readonly shop = 'corner';

    @Subscribe(orders, { batch: { maxMessages: 2 } })
    charge(all: Orders) {
      seen.push(`${this.shop}: ${all.map(({ payload }) => payload).join(' ')}`);
      return outcomeOfEach(all, () => success());
    }
  }
  await world.start({ handlers: [Billing] });
  await world.publishAll('a b');
  await world.clock.advanceBy(0);

  expect(seen).toEqual(['corner: a b']);
  expect(world.backlog('orders', 's')).toBe(0);
});

describe('batch option validation', () => {
  it('rejects `batch` on the class decorator @Handler and says to move it to @Subscribe', async () => {
    @Handler({ subscription: 's', batch: {} } as never)
    class Billing {
      @Subscribe(orders)
      charge(): Outcome {
        return success();
      }
    }

    await expect(world.start({ handlers: [Billing] })).rejects.toMatchObject({
      problems: ['handler "Billing.charge": "batch" is an option of a method; move it from @Handler to its @Subscribe'],
    });
  });

  it('reports all problems of `batch` together', async () => {
    const batch = { maxMessages: 0, maxWaitMs: -1, maxBytes: 1.5, maxMesages: 5 };
    const list = { name: 'list', source: orders, subscription: 'x', batch: [] as never, handle: () => success() };
    const starting = world.start({
      handlers: [defineHandler({ ...list, name: 'h', subscription: 's', batch }), defineHandler(list)],
    });
    await expect(starting).rejects.toMatchObject({
      problems: [
        'handler "h": unknown option "batch.maxMesages", did you mean "maxMessages"?',
        'handler "h": "batch.maxMessages" must be a positive integer, got 0',
        'handler "h": "batch.maxWaitMs" must be a duration of 0 ms or more (in milliseconds), got -1',
        'handler "h": "batch.maxBytes" must be a positive integer, got 1.5',
        'handler "list": "batch" must be an object such as {} (all defaults), got an array of 0',
      ],
    });
  });
});
