// Which events end the block that a failed message puts on its Key_Shared key (PIP-493).
// With consumers c1 and c2, key A belongs to c2. It moves to c3 when c3 joins (K-05).
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { RetryingHashes } from '../../../../../../src/pulsar/broker/dispatch/retrying-hashes.js';
import { seconds } from '../../../../../../src/core/base/options.js';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import { TestBroker, type TestClient } from '../../broker-kit.js';

/** Both are held by c2, and 1@A failed. */
async function failing(): Promise<{ test: TestBroker; c1: TestClient; c2: TestClient }> {
  const test = new TestBroker();
  const c1 = await test.connect('key-shared', 'c1');
  const c2 = await test.connect('key-shared', 'c2');
  await test.publish('1@A', '2@A');
  await c2.fail(['1@A'], ['2@A']);
  c2.take();
  return { test, c1, c2 };
}

describe('K-23: the set of nacked positions per key hash', () => {
  it('matches a plain list model under random operations', async () => {
    const kinds = ['add', 'add', 'release', 'releaseRange', 'clear'] as const;
    const step = fc.record({ kind: fc.constantFrom(...kinds), at: fc.nat(60), length: fc.nat(8) });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
        const retrying = new RetryingHashes();
        const model = new Map<number, number>();
        const slotOf = (position: number): number => position % 7;
        for (const { kind, at, length } of steps) {
          if (kind === 'add') retrying.add(at, slotOf(at));
          if (kind === 'add') model.set(at, slotOf(at));
          if (kind === 'release') expect(retrying.removeAckedPosition(at)).toBe(model.get(at));
          if (kind === 'release') model.delete(at);
          if (kind === 'releaseRange') {
            const passed = [...model.keys()].filter((position) => position >= at && position <= at + length);
            expect(retrying.removeAckedRange(at, at + length)).toEqual(new Set(passed.map(slotOf)));
            for (const position of passed) model.delete(position);
          }
          if (kind === 'clear' && length === 0) retrying.clear();
          if (kind === 'clear' && length === 0) model.clear();
          const slot = slotOf(length);
          const own = [...model.keys()].filter((position) => slotOf(position) === slot);
          const earliest = own.length === 0 ? undefined : Math.min(...own);
          const found = [
            retrying.earliestFailedPosition(slot),
            retrying.isBlockedByEarlierFailure(slot, at),
            retrying.failedPositionCount,
            retrying.blockedHashCount,
          ];
          const withheld = earliest !== undefined && at > earliest;
          expect(found).toEqual([earliest, withheld, model.size, new Set(model.values()).size]);
        }
      }),
      { numRuns: 60, seed: 23 },
    );
  });

  it('starts no timers', async () => {
    const { test } = await failing();
    expect(test.clock.pendingTimers).toEqual([]);
  });
});

describe('K-28: a key blocked by an ordered nack', () => {
  it('is released when any consumer acknowledges the nacked entry', async () => {
    const { c1, c2 } = await failing();
    await c1.handle.acknowledge([c2.id('1@A')]);
    await settlePromises();
    expect(c2.take()).toBe('2@A');
  });

  it('is released when the entry is acknowledged while it awaits redelivery', async () => {
    const { test, c2 } = await failing();
    const c3 = await test.connect('key-shared', 'c3', { permits: 0 });
    await c2.nack('1@A');
    await c2.ack('1@A');
    await c3.flow(5);
    expect([c3.take(), test.stats().retryingHashes]).toEqual(['2@A', 0]);
  });

  it('is released only when every message of the nacked batch is acknowledged', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.batch('1@A', '2@A', '3@A');
    await test.publish('4@A');
    await client.ack('1@A');
    await client.fail(['2@A'], ['4@A']);
    client.take();
    await client.ack('1@A', '3@A', '3@A');
    expect(client.take()).toBe('');
    await client.nack('2@A');
    expect(client.take()).toBe('2@A*');
    await client.ack('2@A');
    expect(client.take()).toBe('4@A');
  });

  it('is released when the nacked message expires', async () => {
    const { test, c2 } = await failing();
    await test.clock.advanceBy(seconds(60));
    await test.publish('3@A');
    expect(c2.take()).toBe('');
    test.broker.expireMessages('t', 's', seconds(30));
    await settlePromises();
    expect([c2.take(), test.stats()]).toMatchObject(['3@A', { retryingHashes: 0, retryingPositions: 0 }]);
  });

  it('is not released by a redelivery request', async () => {
    const { test, c2 } = await failing();
    await c2.nack('1@A');
    c2.handle.redeliverAll();
    await settlePromises();
    expect([c2.take(), test.stats().retryingPositions]).toEqual(['1@A* 1@A**', 1]);
  });
});

describe('K-29: a key blocked by an ordered nack stays blocked', () => {
  it('when its consumer closes, and the next owner gets only the nacked message', async () => {
    const { test, c1, c2 } = await failing();
    await c2.close();
    await test.publish('3@A');
    expect(c1.take()).toBe('1@A');
    await c1.ack('1@A');
    expect(c1.take()).toBe('2@A 3@A');
  });

  it('when a consumer leaves between the redelivery request and the redelivery', async () => {
    const { test, c2 } = await failing();
    const c3 = await test.connect('key-shared', 'c3', { permits: 0 });
    await c2.nack('1@A');
    await c3.close();
    expect([c2.take(), test.stats().retryingHashes]).toEqual(['1@A*', 1]);
    await c2.ack('1@A');
    expect(c2.take()).toBe('2@A');
  });

  it('when its hash moves between consumers during disconnects and draining', async () => {
    const { test, c1, c2 } = await failing();
    const c3 = await test.connect('key-shared', 'c3');
    expect([c3.take(), test.stats()]).toMatchObject(['', { drainingHashes: 1, retryingHashes: 1 }]);
    await c2.close();
    expect([c3.take(), test.stats()]).toMatchObject(['1@A', { drainingHashes: 0, retryingHashes: 1 }]);
    await c3.fail(['1@A']);
    await c3.close();
    await test.publish('3@A');
    expect(c1.take()).toBe('1@A');
    await c1.ack('1@A');
    expect([c1.take(), test.stats().retryingHashes]).toEqual(['2@A 3@A', 0]);
  });
});

describe('K-29: a key blocked by an ordered nack is unblocked', () => {
  const dropped = { retryingHashes: 0, retryingPositions: 0 };

  it('when the last consumer leaves', async () => {
    const { test, c1, c2 } = await failing();
    await c1.close();
    await c2.close();
    expect(test.stats()).toMatchObject(dropped);
    expect((await test.connect('key-shared', 'c2')).take()).toBe('1@A 2@A');
  });

  it('by a seek', async () => {
    const { test, c2 } = await failing();
    c2.handle.seek('earliest');
    await settlePromises();
    expect(test.stats()).toMatchObject(dropped);
    expect((await test.connect('key-shared', 'c2')).take()).toBe('1@A 2@A');
  });

  it.each(['unload', 'restart'] as const)('by broker.%s()', async (call) => {
    const { test } = await failing();
    test.broker[call]('t');
    await settlePromises();
    expect(test.stats()).toMatchObject(dropped);
    expect((await test.connect('key-shared', 'c2')).take()).toBe('1@A 2@A');
  });
});
