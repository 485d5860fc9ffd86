// The broker side of PIP-493: which messages a nack blocks on Key_Shared, and for how long.
// With consumers c1 and c2, key A belongs to c2 and key C to c1. Both move to c3 when it joins (K-05).
import { describe, expect, it } from 'vitest';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { TestBroker } from '../broker-kit.js';

describe('K-55: after an ordered nack, the failed message and later messages of its key', () => {
  it('are redelivered in order while other keys continue', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('A1@A', 'B1@B', 'A2@A', 'B2@B', 'A3@A', 'B3@B');
    expect(client.take()).toBe('A1@A B1@B A2@A B2@B A3@A B3@B');
    await client.fail(['A1@A'], ['A2@A', 'A3@A']);
    await client.ack('B1@B', 'B2@B', 'B3@B');
    await test.publish('A4@A', 'B4@B');
    expect(client.take()).toBe('B4@B');
    await client.nack('A1@A');
    expect(client.take()).toBe('A1@A*');
    await client.ack('A1@A');
    expect(client.take()).toBe('A2@A A3@A A4@A');
  });
});

describe('K-20: a nack that preserves key order (an ordered nack)', () => {
  it.each([
    ['with consistent hashing', {}, {}],
    ['with auto-split ranges', { keySharedConsistentHashing: false }, {}],
    ['with sticky ranges', {}, { stickyRanges: [{ start: 0, end: 65_535 }] }],
  ])('blocks later messages of the key until the nacked message is acknowledged, %s', async (_mode, options, more) => {
    const test = new TestBroker(options);
    const client = await test.connect('key-shared', 'c1', more);
    await test.publish('1@A', '2@A');
    await client.fail(['1@A'], ['2@A']);
    await test.publish('3@A', '4@B');
    expect(client.take()).toBe('1@A 2@A 4@B');
    await client.ack('1@A');
    expect(client.take()).toBe('2@A 3@A');
  });

  it('is ignored with allowOutOfOrder', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared', 'c1', { allowOutOfOrder: true });
    await test.publish('1@A', '2@A');
    await client.fail(['1@A'], ['2@A']);
    await test.publish('3@A');
    expect([client.take(), test.stats().retryingHashes]).toEqual(['1@A 2@A 2@A 3@A', 0]);
  });

  it.each(['shared', 'exclusive', 'failover'] as const)('is ignored on a subscription of type %s', async (type) => {
    const test = new TestBroker({ activeConsumerFailoverDelayMs: 0 });
    const client = await test.connect(type);
    await test.publish('1@A');
    await client.fail(['1@A']);
    await test.publish('2@A');
    expect([client.take(), test.stats().retryingHashes, test.stats().unacked]).toEqual(['1@A 2@A', 0, 2]);
  });

  it('is ignored on a non-persistent topic', async () => {
    const topic = 'non-persistent://public/default/t';
    const test = new TestBroker();
    const client = await test.connect('key-shared', 'c1', { topic });
    await test.broker.publish(topic, { payload: new TextEncoder().encode('1@A'), properties: {}, key: 'A' });
    await settlePromises();
    await client.fail(['1@A']);
    expect(test.stats(topic)).toMatchObject({ retryingHashes: 0, replay: 0 });
  });
});

describe('K-21: an ordered nack on a closed connection', () => {
  it('is ignored if the broker closed the connection, and fails with ALREADY_CLOSED if the client did', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1@A');
    test.broker.unload('t');
    await client.fail(['1@A']);
    expect(test.stats().retryingPositions).toBe(0);
    await client.close();
    await expect(client.fail(['1@A'])).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  });
});

describe('K-22: ordered nack validation', () => {
  it('a request that lists one message of a batch as nacked and another as returned unprocessed fails with MESSAGE_ID_INVALID', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.batch('1@A', '2@A');
    const entry = `${client.id('1@A').ledgerId}:0:-1`;
    await expect(client.fail(['1@A'], ['2@A'])).rejects.toMatchObject({
      code: 'MESSAGE_ID_INVALID',
      message: `entry ${entry} cannot be both negatively acknowledged and returned in one request`,
    });
    expect(test.stats()).toMatchObject({ retryingPositions: 0, unacked: 2 });
  });

  it.each([
    ['message ids must be an array', 5, []],
    ['message ids must be an array', [], null],
    ['message id must be an object', [], ['1:2:3']],
  ])('invalid ids are rejected with "%s"', async (rule, nacked, returned) => {
    const test = new TestBroker();
    const { handle } = await test.connect('key-shared');
    expect(() => handle.negativeAcknowledgeOrdered(nacked as never, returned as never)).toThrow(rule);
  });
});

describe("K-24: an ordered nack blocks only entries after the key's earliest nacked entry", () => {
  it('an earlier entry from a closed consumer is still redelivered', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@A', '3@A');
    await c2.fail(['2@A'], ['3@A']);
    await c2.close();
    expect([c2.take(), c1.take()]).toEqual(['1@A 2@A 3@A', '1@A 2@A']);
    await c1.ack('1@A');
    expect(c1.take()).toBe('');
    await c1.ack('2@A');
    expect(c1.take()).toBe('3@A');
  });

  it('the second of two nacked messages waits for the first', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1@A', '2@A', '3@A');
    await client.fail(['2@A']);
    await client.fail(['1@A'], ['3@A']);
    await client.nack('2@A', '1@A');
    expect([client.take(), test.stats().replay]).toEqual(['1@A 2@A 3@A 1@A*', 2]);
    await client.ack('1@A');
    expect(client.take()).toBe('2@A*');
    await client.ack('2@A');
    expect(client.take()).toBe('3@A');
  });

  it('an earlier delayed message is delivered when due', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    const deliverAtMs = test.clock.now() + 1_000;
    await test.broker.publish('t', { payload: new TextEncoder().encode('0@A'), properties: {}, key: 'A', deliverAtMs });
    await test.publish('1@A');
    await client.fail(['1@A']);
    await test.publish('2@A');
    await test.clock.advanceBy(1_000);
    expect(client.take()).toBe('1@A 0@A');
  });
});

describe('K-25: while an ordered nack blocks a key', () => {
  it('a message in the replay queue stays blocked when its consumer gets permits', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2', { permits: 1 });
    await test.publish('1@A', '2@A', '3@C');
    expect([c1.take(), c2.take(), test.stats().replay]).toEqual(['3@C', '1@A', 1]);
    await c2.fail(['1@A']);
    await c2.flow(5);
    expect(c2.take()).toBe('');
    await c2.nack('1@A');
    expect(c2.take()).toBe('1@A*');
    await c2.ack('1@A');
    expect(c2.take()).toBe('2@A');
  });

  it('blocked messages count towards the look-ahead limit', async () => {
    const test = new TestBroker({ keySharedLookAheadPerConsumer: 2 });
    const client = await test.connect('key-shared');
    await test.publish('1@A');
    await client.fail(['1@A']);
    await test.publish('2@A', '3@A', '4@B');
    expect([client.take(), test.stats().replay]).toEqual(['1@A', 2]);
    await client.ack('1@A');
    expect(client.take()).toBe('2@A 3@A 4@B');
  });

  it('the nacked message waits while the previous owner still holds a message of its hash', async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@A');
    const c3 = await test.connect('key-shared', 'c3');
    await c2.fail(['1@A']);
    await c2.nack('1@A');
    expect([c3.take(), test.stats()]).toMatchObject(['', { drainingHashes: 1, retryingHashes: 1 }]);
    await c2.fail([], ['2@A']);
    expect([c3.take(), test.stats()]).toMatchObject(['1@A*', { drainingHashes: 0, retryingHashes: 1 }]);
    await c3.ack('1@A');
    expect(c3.take()).toBe('2@A');
  });

  it('after a hash moves to a new consumer, its later messages still wait until the nacked message is acknowledged', async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A');
    const c3 = await test.connect('key-shared', 'c3');
    await c2.fail(['1@A']);
    await test.publish('2@A');
    await c2.nack('1@A');
    expect([c2.take(), c3.take()]).toEqual(['1@A', '1@A*']);
    await c3.ack('1@A');
    expect(c3.take()).toBe('2@A');
  });
});

describe("K-26: an ordered nack applies only to the sender's pending messages", () => {
  it("ids of acknowledged or unknown messages, or of another consumer's messages, block no key", async () => {
    const test = new TestBroker();
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@C', '3@C', '4@B');
    await c1.ack('2@C');
    const elsewhere = { ...c2.id('1@A'), ledgerId: 999 };
    c1.handle.negativeAcknowledgeOrdered([c2.id('1@A'), elsewhere, c1.id('2@C'), c1.id('3@C')], [c2.id('4@B')]);
    await settlePromises();
    await test.publish('5@A', '6@C');
    expect([c1.take(), c2.take(), test.stats()]).toMatchObject([
      '2@C 3@C',
      '1@A 4@B 5@A',
      { retryingPositions: 1, unacked: 4, consumers: [{ unacked: 1 }, { unacked: 3 }] },
    ]);
  });

  it('a repeated ordered nack, or one sent after a redelivery request, does not raise retryingHashes or retryingPositions', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared', 'c1', { permits: 2 });
    await test.publish('1@A', '2@B');
    await client.fail(['1@A']);
    await client.fail(['1@A']);
    await client.nack('1@A', '2@B');
    await client.fail(['1@A', '2@B']);
    expect(test.stats()).toMatchObject({ retryingHashes: 1, retryingPositions: 1 });
  });

  it('the nacked message stays unacknowledged at its consumer until redelivery is requested', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1@A', '2@A');
    await client.fail(['1@A'], ['2@A']);
    expect(test.stats()).toMatchObject({ unacked: 1, replay: 1 });
    await client.flow(1);
    expect(client.take()).toBe('1@A 2@A');
  });

  it('a nacked message without a key blocks no other message', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1');
    await client.fail(['1']);
    await test.publish('2');
    expect([client.take(), test.stats().retryingHashes]).toEqual(['1 2', 1]);
  });
});

describe('K-27: unprocessed messages that a consumer hands back with an ordered nack', () => {
  it.each(['shared', 'key-shared'] as const)(
    "keep their redelivery count on %s, but count in the consumer's redelivery statistics",
    async (type) => {
      const test = new TestBroker();
      const client = await test.connect(type);
      await test.publish('1@A', '2@A');
      await client.nack('2@A');
      await client.fail([], ['2@A']);
      await client.fail([], ['1@A']);
      expect(client.take()).toBe('1@A 2@A 2@A* 2@A* 1@A');
      expect(test.stats()).toMatchObject({ redeliveries: 1, unacked: 2, consumers: [{ redelivered: 3 }] });
    },
  );

  it('are ignored if already acknowledged or held by another consumer', async () => {
    const test = new TestBroker();
    const c1 = await test.connect('shared', 'c1');
    const c2 = await test.connect('shared', 'c2');
    await test.publish('1', '2');
    await c1.ack('1');
    await c2.fail([], []);
    c2.handle.negativeAcknowledgeOrdered([], [c1.id('1'), c1.id('2')]);
    await settlePromises();
    expect([c1.take(), c2.take(), test.stats().unacked]).toEqual(['1 2', '', 1]);
  });

  it('go to the new owner of their hash, in order', async () => {
    const test = new TestBroker();
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@A');
    const c3 = await test.connect('key-shared', 'c3');
    await test.publish('3@A');
    await c2.fail([], ['2@A', '1@A']);
    expect([c2.take(), c3.take()]).toEqual(['1@A 2@A', '1@A 2@A 3@A']);
  });

  it('are redelivered even when keySharedNegativeAckOrdering is off', async () => {
    const test = new TestBroker({ keySharedNegativeAckOrdering: false });
    const client = await test.connect('key-shared');
    await test.publish('1@A', '2@A');
    await client.fail(['1@A'], ['2@A']);
    await test.publish('3@A');
    expect([client.take(), test.stats()]).toMatchObject(['1@A 2@A 2@A 3@A', { retryingHashes: 0, unacked: 3 }]);
  });
});

describe('K-30: a redelivery request after an ordered nack', () => {
  it('raises the redelivery count by one each time', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1@A');
    for (let attempt = 0; attempt < 3; attempt++) {
      await client.fail(['1@A']);
      await client.nack('1@A');
    }
    expect([client.take(), test.stats().retryingPositions]).toEqual(['1@A 1@A* 1@A** 1@A***', 1]);
  });
});

describe('K-32: an ordered nack with two keys that share a hash', () => {
  // key-107 and key-411 share slot 52221, key-12 and key-540 slot 25709 (K-04).
  it('blocks new messages of both keys until the nacked message is acknowledged, while keys with another hash are delivered', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1@key-107', '2@key-411');
    await client.fail(['1@key-107']);
    await client.ack('2@key-411');
    await test.publish('3@key-411', '4@key-12');
    expect(client.take()).toBe('1@key-107 2@key-411 4@key-12');
    await client.ack('1@key-107');
    expect(client.take()).toBe('3@key-411');
  });

  it('makes a nacked message of the other key wait for the earliest nacked message', async () => {
    const test = new TestBroker();
    const client = await test.connect('key-shared');
    await test.publish('1@key-12', '2@key-540');
    await client.fail(['1@key-12', '2@key-540']);
    await client.nack('2@key-540');
    expect([client.take(), test.stats()]).toMatchObject([
      '1@key-12 2@key-540',
      { retryingHashes: 1, retryingPositions: 2 },
    ]);
    await client.nack('1@key-12');
    await client.ack('1@key-12');
    expect(client.take()).toBe('1@key-12* 2@key-540*');
  });
});

describe('K-31: the keySharedMaxRetryingPositions limit on entries with an ordered nack', () => {
  it('once reached, stops all deliveries except redeliveries of nacked messages, and further nacks are still accepted', async () => {
    const test = new TestBroker({ keySharedMaxRetryingPositions: 2 });
    const client = await test.connect('key-shared');
    await test.publish('1@A', '2@B', '3@C', '4@k1', '5@key1');
    await client.fail(['1@A', '2@B']);
    await test.publish('6@key2');
    await client.fail(['3@C'], ['4@k1', '5@key1']);
    expect([client.take(), test.stats().retryingPositions]).toEqual(['1@A 2@B 3@C 4@k1 5@key1', 3]);
    await client.nack('2@B', '1@A');
    expect(client.take()).toBe('1@A* 2@B*');
    await client.ack('1@A');
    expect([client.take(), test.stats().retryingPositions]).toEqual(['', 2]);
    await client.ack('2@B');
    expect([client.take(), test.stats().retryingPositions]).toEqual(['4@k1 5@key1 6@key2', 1]);
  });

  it("once reached, still lets the broker deliver entries that precede a key's earliest nacked entry", async () => {
    const test = new TestBroker({ keySharedMaxRetryingPositions: 1 });
    const c1 = await test.connect('key-shared', 'c1');
    const c2 = await test.connect('key-shared', 'c2');
    await test.publish('1@A', '2@A', '3@A', '4@B');
    await c2.fail(['2@A']);
    await c2.close();
    expect(c1.take()).toBe('1@A 2@A');
    await c1.ack('1@A', '2@A');
    expect(c1.take()).toBe('3@A 4@B');
  });

  it('is tracked in retryingHashes and retryingPositions, which start at zero and are summed over partitions', async () => {
    const test = new TestBroker();
    test.broker.createPartitionedTopic('t', 2);
    test.broker.createSubscription('t', 's');
    expect(test.stats()).toMatchObject({ retryingHashes: 0, retryingPositions: 0 });
    for (const partition of [0, 1]) {
      const topic = `persistent://public/default/t-partition-${partition}`;
      const client = await test.connect('key-shared', 'c', { topic });
      for (const text of ['1', '2']) {
        await test.broker.publish(topic, { payload: new TextEncoder().encode(text), properties: {}, key: 'A' });
      }
      await settlePromises();
      await client.fail(['1', '2']);
    }
    expect(test.stats()).toMatchObject({ retryingHashes: 2, retryingPositions: 4 });
  });

  it.each([{ keySharedMaxRetryingPositions: 0 }, { keySharedNegativeAckOrdering: 'no' as never }])(
    'is validated, as is keySharedNegativeAckOrdering: the broker rejects %j',
    (options) => {
      expect(() => new TestBroker(options)).toThrow(Object.keys(options)[0]);
    },
  );
});
