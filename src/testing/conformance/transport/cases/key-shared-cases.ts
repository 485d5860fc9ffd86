// Key_Shared: one consumer per key at a time, in order, also while consumers come and go.
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { withNewTopic, type TransportCase } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { redeliveryCounts, expectEqual, expectTrue, payloadText, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import { receiveFromSubscriptions, type TestSubscription } from '../test-subscription.js';

const numberedKeys = (count: number): string[] => Array.from({ length: count }, (_, i) => `key-${i}`);

export async function openKeySharedConsumer(
  world: ConformanceWorld,
  topic: string,
  consumerName: string,
): Promise<TestSubscription> {
  return world.subscribe(topic, { type: 'key-shared', consumerName, transport: await world.newTransport() });
}

/** Publishes `key:round` for each key, one round at a time, so that messages with the same key never share an entry. */
export async function publishPerKeyInRounds(
  world: ConformanceWorld,
  topic: string,
  allKeys: readonly string[],
  rounds: readonly number[],
): Promise<void> {
  const publisher = await world.publisher(topic);
  for (const round of rounds) {
    const publishing = allKeys.map((key) => {
      const message = { payload: new TextEncoder().encode(`${key}:${round}`), key, properties: {} };
      return publisher.publish(message, publisher.nextSequenceId());
    });
    await world.until(Promise.all(publishing), 'the receipts');
  }
}

function keysOf(messages: readonly ReceivedMessage[]): string[] {
  return [...new Set(messages.map(({ key }) => String(key)))].sort();
}

/** Checks that no key is in both lists. */
function expectDisjointKeys(one: readonly ReceivedMessage[], two: readonly ReceivedMessage[], when: string): void {
  const shared = keysOf(one).filter((key) => keysOf(two).includes(key));
  expectEqual(shared, [], `keys that two consumers got ${when}`);
}

/** Asserts that the rounds of each key are in ascending order. */
function expectInOrder(messages: readonly ReceivedMessage[]): void {
  const last = new Map<string, number>();
  for (const message of messages) {
    const [key = '', round = ''] = payloadText(message).split(':');
    const before = last.get(key) ?? -1;
    expectTrue(Number(round) > before, `${key}: message ${round} came after message ${before}`);
    last.set(key, Number(round));
  }
}

const fixedConsumerSetCases: readonly TransportCase[] = [
  {
    description: 'key-shared: each key goes to one consumer, in order, and every message arrives',
    rules: ['K-08: only one consumer at a time has unacknowledged messages for a key'],
    run: withNewTopic(async (world, topic) => {
      const all = [
        await openKeySharedConsumer(world, topic, 'c1'),
        await openKeySharedConsumer(world, topic, 'c2'),
        await openKeySharedConsumer(world, topic, 'c3'),
      ];
      await publishPerKeyInRounds(world, topic, numberedKeys(20), [0, 1, 2, 3, 4]);
      const taken = await receiveFromSubscriptions(world, all, 100);
      taken.forEach(expectInOrder);
      const [one = [], two = [], three = []] = taken;
      expectDisjointKeys(one, two, 'with a stable set of consumers');
      expectDisjointKeys(two, three, 'with a stable set of consumers');
      expectDisjointKeys(one, three, 'with a stable set of consumers');
    }),
  },
  {
    description: 'key-shared: known keys go to the consumer that the consistent hash ring selects',
    releasedTitle: 'key-shared: known keys go to the consumer that the ring of hashes names',
    rules: [
      'K-05: each consumer has 100 points on the ring, placed by its name; a slot belongs to the next point at or above it',
      'K-02: keys are hashed by Murmur3',
      'K-03: the consistent ring has the slots 1 to 65,535',
      'K-04: known keys hash to the same slots as in Pulsar',
    ],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      const known = ['A', 'C', 'key1', 'key02', 'B', 'k1', 'k2', 'key2', 'key01'];
      await publishPerKeyInRounds(world, topic, known, [0]);
      const [ofC1 = [], ofC2 = []] = await receiveFromSubscriptions(world, [c1, c2], known.length);
      expectEqual(keysOf(ofC1), ['C', 'key02', 'key1'], 'keys of c1');
      expectEqual(keysOf(ofC2), ['A', 'B', 'k1', 'k2', 'key01', 'key2'], 'keys of c2');
    }),
  },
  {
    description: 'key-shared: the ordering key takes precedence over the key',
    releasedTitle: 'key-shared: the ordering key decides before the key',
    rules: ['K-01: the broker routes by the ordering key, or else by the key'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      // `C` belongs to c1, `A` to c2.
      const orderingKey = new TextEncoder().encode('C');
      await world.publish(topic, ...numberedKeys(20).map((key) => ({ key, orderingKey })));
      expectEqual((await c1.take(20)).length, 20, 'messages of the owner of the ordering key');
      await c2.expectQuiet();
    }),
  },
  {
    description: 'key-shared: a binary key goes to the same consumer as the equal string key',
    releasedTitle: 'key-shared: a key in bytes belongs to the same consumer as the text of these bytes',
    rules: ['K-01: the broker routes by the ordering key, or else by the key'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      const bytes = (key: string): Uint8Array => new TextEncoder().encode(key);
      await world.publish(topic, { key: bytes('A') }, { key: 'A' }, { key: bytes('C') }, { key: 'C' });
      const [ofC1 = [], ofC2 = []] = await receiveFromSubscriptions(world, [c1, c2], 4);
      expectEqual([ofC1.length, ofC2.length], [2, 2], 'messages of c1, owner of C, and c2, owner of A');
    }),
  },
  {
    description: 'key-shared: messages without a key are spread over the consumers and none is lost',
    releasedTitle: 'key-shared: messages without a key are spread and none is lost',
    rules: ['K-01: a message without a key is routed by its producer and sequence id'],
    run: withNewTopic(async (world, topic) => {
      const all = [await openKeySharedConsumer(world, topic, 'c1'), await openKeySharedConsumer(world, topic, 'c2')];
      const texts = Array.from({ length: 60 }, (_, i) => String(i).padStart(2, '0'));
      await world.publish(topic, ...texts);
      const taken = await receiveFromSubscriptions(world, all, 60);
      expectEqual(payloadTexts(taken.flat()).sort(), texts, 'the messages received by both consumers');
      expectTrue(
        taken.every((messages) => messages.length > 0),
        'each consumer must receive some of 60 messages without a key',
      );
    }),
  },
  {
    description: 'key-shared: a nacked message is redelivered to the consumer that owns its key',
    releasedTitle: 'key-shared: what was asked back returns to the consumer of its key',
    rules: ['K-08: only one consumer at a time has unacknowledged messages for a key'],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, numberedKeys(20), [0]);
      const [one = [], two = []] = await receiveFromSubscriptions(world, [c1, c2], 20);
      await c1.redeliver(...one);
      await c2.redeliver(...two);
      const [oneAgain = [], twoAgain = []] = await receiveFromSubscriptions(world, [c1, c2], 20);
      expectEqual([keysOf(oneAgain), keysOf(twoAgain)], [keysOf(one), keysOf(two)], 'keys of c1 and c2');
      expectTrue(
        [...oneAgain, ...twoAgain].every(({ redeliveryCount }) => redeliveryCount === 1),
        `counts must be 1, got ${redeliveryCounts([...oneAgain, ...twoAgain]).join(', ')}`,
      );
    }),
  },
  {
    description: 'key-shared: a consumer without permits blocks only its own keys',
    releasedTitle: 'key-shared: a consumer without room holds up its own keys only',
    rules: ['K-12: once an entry is held back, later ones of its hash are held back too'],
    run: withNewTopic(async (world, topic) => {
      const blocked = await world.subscribe(topic, { type: 'key-shared', consumerName: 'c1', prefetch: 0 });
      const free = await openKeySharedConsumer(world, topic, 'c2');
      // `C` belongs to c1, `A` to c2.
      await publishPerKeyInRounds(world, topic, ['C', 'A'], [0, 1, 2]);
      await expectOnlyPayloads(free, 'A:0', 'A:1', 'A:2');
      await blocked.expectTexts('C:0', 'C:1', 'C:2');
    }),
  },
  {
    description: 'key-shared: acknowledging in any order keeps the order of each key',
    rules: ['K-12: held-back entries are dispatched in topic order'],
    run: withNewTopic(async (world, topic) => {
      const all = [await openKeySharedConsumer(world, topic, 'c1'), await openKeySharedConsumer(world, topic, 'c2')];
      for (let block = 0; block < 3; block++) {
        await publishPerKeyInRounds(world, topic, numberedKeys(10), [0, 1, 2, 3]);
        const taken = await receiveFromSubscriptions(world, all, 40);
        for (const [i, messages] of taken.entries()) {
          expectInOrder(messages);
          await all[i]?.acknowledge(...messages.toReversed());
        }
      }
    }),
  },
];

const consumerJoinLeaveCases: readonly TransportCase[] = [
  {
    description: 'key-shared: a key that moves waits until its old consumer has acknowledged its messages',
    releasedTitle: 'key-shared: a key that moves waits until its old consumer holds none of it',
    rules: [
      'K-09: a reassigned hash is draining while its previous consumer has unacknowledged entries for it',
      'K-10: the new consumer receives nothing for a draining hash',
    ],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      await publishPerKeyInRounds(world, topic, numberedKeys(20), [0]);
      const held = await c1.take(20);
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, numberedKeys(20), [1]);
      await c2.expectQuiet();
      const stayed = [await c1.takeOne(), ...(await c1.takeUntilQuiet())];
      expectTrue(
        stayed.length > 0 && stayed.length < 20,
        `expected some of 20 keys to move to the new consumer, but ${stayed.length} stayed`,
      );
      await c1.acknowledge(...held);
      const [late = [], moved = []] = await receiveFromSubscriptions(world, [c1, c2], 20 - stayed.length);
      stayed.push(...late);
      expectTrue(moved.length > 0, 'no key moved to the new consumer');
      expectDisjointKeys(stayed, moved, 'in the second round');
      expectEqual(keysOf([...stayed, ...moved]), numberedKeys(20).sort(), 'keys of the second round');
    }),
  },
  {
    description: 'key-shared: a key with no unacknowledged messages moves immediately',
    releasedTitle: 'key-shared: a key that nobody holds moves at once',
    rules: ['K-09: a reassigned hash is draining only if its previous consumer has unacknowledged entries for it'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      await publishPerKeyInRounds(world, topic, numberedKeys(20), [0]);
      await c1.acknowledge(...(await c1.take(20)));
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, numberedKeys(20), [1]);
      const [one = [], two = []] = await receiveFromSubscriptions(world, [c1, c2], 20);
      expectDisjointKeys(one, two, 'after the second consumer joined');
      expectTrue(
        one.length > 0 && two.length > 0,
        `both consumers must receive some of 20 keys, got ${one.length} and ${two.length}`,
      );
    }),
  },
  {
    description: 'key-shared: each draining key is released as soon as its own messages are acknowledged',
    releasedTitle: 'key-shared: each acknowledged key is free by itself',
    rules: ['K-10: a hash stops draining once its previous consumer has no unacknowledged entries for it'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      // When c2 joins, A and k1 move to it and C stays with c1.
      await publishPerKeyInRounds(world, topic, ['A', 'k1', 'C'], [0]);
      const [a, k1] = await c1.take(3);
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, ['A', 'k1', 'C'], [1]);
      await c1.expectTexts('C:1');
      await c1.acknowledge(a);
      await expectOnlyPayloads(c2, 'A:1');
      await c1.acknowledge(k1);
      await c2.expectTexts('k1:1');
    }),
  },
  {
    description: "key-shared: a nacked message of a draining key goes to the key's new consumer",
    releasedTitle: 'key-shared: what is asked back of a moving key goes to its new consumer',
    rules: [
      'K-10: a hash stops draining once its previous consumer has no unacknowledged entries for it',
      'K-13: an ordinary nack does not hold back later messages with the same key',
    ],
    needs: ['redelivery-count'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      await publishPerKeyInRounds(world, topic, ['A'], [0]);
      const [a] = await c1.take(1);
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, ['A'], [1]);
      await c1.redeliver(a);
      // A redelivery request does not preserve key order (K-13), so either message may arrive first.
      const moved = (await c2.take(2)).map((message) => `${payloadText(message)} count ${message.redeliveryCount}`);
      expectEqual(moved.sort(), ['A:0 count 1', 'A:1 count 0'], 'the messages received by the new consumer');
      await c1.expectQuiet();
    }),
  },
  {
    description: 'key-shared: when a consumer leaves, its keys go to the others in order',
    rules: ['S-24: the unacknowledged entries of a closed consumer go to the remaining consumers'],
    run: withNewTopic(async (world, topic) => {
      const leaving = await openKeySharedConsumer(world, topic, 'c1');
      const staying = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, numberedKeys(12), [0, 1]);
      const [ofLeaving = [], ofStaying = []] = await receiveFromSubscriptions(world, [leaving, staying], 24);
      await publishPerKeyInRounds(world, topic, numberedKeys(12), [2]);
      await leaving.close();
      const rest = await staying.take(ofLeaving.length + 12);
      expectInOrder([...ofStaying, ...rest]);
      await staying.expectQuiet();
    }),
  },
  {
    description: 'key-shared: a draining key that returns to its old consumer continues immediately',
    releasedTitle: 'key-shared: a key that comes back to its consumer before it was drained goes on there',
    rules: ['K-10: a hash stops draining as soon as it is assigned back to its previous consumer'],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      await publishPerKeyInRounds(world, topic, ['A'], [0]);
      await c1.expectTexts('A:0');
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, ['A'], [1]);
      await c2.expectQuiet();
      await c2.close();
      await c1.expectTexts('A:1');
    }),
  },
];

export const keySharedCases: readonly TransportCase[] = [...fixedConsumerSetCases, ...consumerJoinLeaveCases];
