// Batch handlers with `ordering`, and the splitting of batches during an outage.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  dependencyDown,
  hours,
  idempotent,
  memoryIdempotencyStore,
  poison,
  retry,
  seconds,
  success,
  topic,
  type HandlerOptions,
} from '../../../src/index.js';
import { BatchWorld, type Orders } from '../../support/fixtures/batch-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

let world: BatchWorld;
beforeEach(() => void (world = new BatchWorld()));
afterEach(() => world.end());

const BY_PARTITION = { type: 'failover', ordering: 'partition' } as const;
const BY_KEY = { type: 'key-shared', ordering: 'key' } as const;

describe('when an ordered batch handler accepts one message per key in each batch', () => {
  it('a batch starts without waiting for maxWaitMs once it contains a message from every ordered partition', async () => {
    await world.startBatches(() => success(), { ...BY_PARTITION, batch: { maxWaitMs: seconds(5) } });
    await world.clock.advanceBy(seconds(2));
    await world.publishAll('a1 a2 a3');
    await world.clock.advanceBy(10);
    expect(world.batches).toEqual(['a1#1', 'a2#1', 'a3#1']);
  });

  it('a partial batch starts before maxWaitMs once a second message arrives for one of its keys', async () => {
    await world.startBatches(() => success(), { ...BY_KEY, batch: { maxWaitMs: seconds(5) } });
    await world.publishAll('a1 b1', true);
    await world.clock.advanceBy(seconds(1));
    expect(world.batches).toEqual([]);
    await world.publishAll('a2', true);
    await world.clock.advanceBy(10);
    expect(world.batches).toEqual(['a1#1 b1#1']);
  });
});

describe.each<HandlerOptions>([BY_PARTITION, BY_KEY])(
  'when a batch handler accepts several messages per key (maxMessagesPerKey, %j)',
  (ordering) => {
    const options = { ...ordering, batch: { maxMessages: 4, maxMessagesPerKey: 4 } };
    const run = async (
      handle: Parameters<BatchWorld['startBatches']>[0],
      more: HandlerOptions = {},
      names = 'a1 a2 a3 a4',
    ) => {
      await world.startBatches(handle, { ...options, ...more });
      await world.publishAll(names, true);
      await world.clock.advanceBy(seconds(10));
      return world.batches;
    };

    it('a batch contains consecutive messages of one key, up to the limit', async () => {
      expect(await run(() => success(), {}, 'a1 a2 a3 a4 a5 a6')).toEqual(['a1#1 a2#1 a3#1 a4#1', 'a5#1 a6#1']);
      expect(world.backlog('orders', 's')).toBe(0);
    });

    it("a key's messages that follow a failed message are rerun after its retry, without counting an attempt", async () => {
      const handle = (all: Orders) =>
        outcomeOfEach(all, ({ payload, attempt }) => (payload === 'a2' && attempt === 1 ? retry() : success()));
      const [first, ...later] = await run(handle);
      expect([first, later.join(' ')]).toEqual(['a1#1 a2#1 a3#1 a4#1', 'a2#2 a3#1 a4#1']);
      expect(world.settled).toEqual(['success#1', 'retry#1', 'success#2', 'success#1', 'success#1']);
    });

    it('splitting a failed batch never runs a message before an earlier failed message of its key', async () => {
      const written: string[] = [];
      await run((all) => {
        if (all.some(({ payload, attempt }) => payload === 'a2' && attempt === 1)) throw new Error('bad row');
        written.push(...all.map(({ payload }) => payload));
        return success();
      });
      expect(written).toEqual(['a1', 'a2', 'a3', 'a4']);
    });

    it('successful messages that follow a dead-lettered message in the batch are acknowledged without running again', async () => {
      expect(
        await run((all) => outcomeOfEach(all, ({ payload }) => (payload === 'a2' ? poison('bad') : success()))),
      ).toHaveLength(1);
      expect(world.settled).toEqual(['success#1', 'poison#1', 'success#1', 'success#1']);
    });

    it('untried messages do not use an attempt when the message before them is dead-lettered', async () => {
      const stopAtA2 = (all: Orders) => {
        const failed = all.findIndex(({ payload }) => payload === 'a2');
        return outcomeOfEach(all, (_, index) => (failed >= 0 && index >= failed ? retry() : success()));
      };
      const [first, ...later] = await run(stopAtA2, { redelivery: { maxDeliveries: 1 } });
      expect([first, later.join(' ')]).toEqual(['a1#1 a2#1 a3#1 a4#1', 'a3#1 a4#1']);
      expect(world.settled).toEqual(['success#1', 'retry#1', 'success#1', 'success#1']);
    });

    it("a failed message that blocks its key stays in the backlog with the key's later messages", async () => {
      await run((all) => outcomeOfEach(all, ({ payload }) => (payload === 'a2' ? poison('bad') : success())), {
        onDeadLetter: 'block-key',
      });
      expect(world.backlog('orders', 's')).toBe(3);
    });

    it("during a dependency outage, only the key's first message is retried until it succeeds", async () => {
      const batches = await run(() => (world.batches.length <= 2 ? dependencyDown('database') : success()));
      expect(batches.slice(0, 3)).toEqual(['a1#1 a2#1 a3#1 a4#1', 'a1#1', 'a1#1']);
      expect(batches.slice(3).join(' ')).toBe('a2#1 a3#1 a4#1');
    });

    it('outgoing messages are published in key order', async () => {
      const out = topic<string>('out');
      await run((all) => outcomeOfEach(all, ({ payload }) => success(out.message(payload))));
      expect((await world.read('out')).map(payloadOf)).toEqual(['a1', 'a2', 'a3', 'a4']);
    });
  },
);

it.each<[HandlerOptions, string]>([
  [{}, 'requires "ordering"'],
  [{ ...BY_KEY, fairness: { ratePerSecond: 1 } }, 'cannot be combined with "fairness"'],
  [
    {
      ...BY_KEY,
      idempotent: idempotent({
        scope: 'once',
        store: memoryIdempotencyStore(),
        key: ({ originId }) => originId,
        ttlMs: hours(1),
      }),
    },
    'cannot be combined with "idempotent"',
  ],
])('startup rejects maxMessagesPerKey with incompatible handler options (case %#)', async (options, problem) => {
  await expect(world.startBatches(() => success(), { ...options, batch: { maxMessagesPerKey: 2 } })).rejects.toThrow(
    problem,
  );
});

describe('splitting a batch after its handler throws', () => {
  const options = { batch: { maxMessages: 100 }, redelivery: { maxDeliveries: 10 } };
  const rows = (count: number): string => Array.from({ length: count }, (_, row) => row).join(' ');

  it('backs off when all parts fail too, and only a failed batch of one message counts as an attempt', async () => {
    let isUp = false;
    await world.startBatches(() => {
      if (!isUp) throw new Error('too many connections');
      return success();
    }, options);
    await world.publishAll(rows(400));
    await world.clock.advanceBy(seconds(10));
    const failed = [...world.batches];
    expect(failed.length).toBeLessThan(100);
    expect(world.settled.filter((text) => text.startsWith('retry'))).toHaveLength(
      failed.filter((batch) => !batch.includes(' ')).length,
    );
    isUp = true;
    await world.clock.advanceBy(seconds(10));
    expect(world.backlog('orders', 's')).toBe(0);
    expect(await world.deadLetterPayloads()).toEqual([]);
  });

  it('waits after four messages fail alone, for a delay that grows from 1 s to a minute', async () => {
    const startMs = world.clock.now();
    const callTimes = new Set<number>();
    await world.startBatches(
      () => {
        callTimes.add(world.clock.now() - startMs);
        throw new Error('too many connections');
      },
      { batch: options.batch, redelivery: { backoff: () => hours(1) } },
    );
    await world.publishAll(rows(100));
    await world.clock.advanceBy(999);
    expect(world.batches.filter((batch) => !batch.includes(' '))).toEqual(['0#1', '1#1', '2#1', '3#1']);
    await world.clock.advanceBy(seconds(200));

    const times = [...callTimes];
    const delays = times.slice(1).map((timeMs, i) => Math.floor((timeMs - times[i]!) / 1_000));
    expect(delays).toEqual([1, 2, 4, 8, 16, 32, 60, 60]);
  });

  it.each([20, 100])('dead-letters only the bad messages if the first %i of 100 are bad', async (bad) => {
    await world.startBatches(
      (all) => {
        if (all.some(({ payload }) => Number(payload) < bad)) throw new Error('constraint violated');
        return success();
      },
      { batch: options.batch },
    );
    await world.publishAll(rows(100));
    await world.clock.advanceBy(hours(1));
    expect(
      (await world.deadLetterPayloads())
        .map(Number)
        .toSorted((a, b) => a - b)
        .join(' '),
    ).toBe(rows(bad));
    expect(world.backlog('orders', 's')).toBe(0);
  });
});
