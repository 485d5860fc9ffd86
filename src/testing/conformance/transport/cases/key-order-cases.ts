// Key_Shared edge cases: slot collisions, queued messages and look-ahead limits.
import { withNewTopic, type TransportCase } from '../conformance-case.js';
import { expectEqual, expectTrue, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import { openKeySharedConsumer, publishPerKeyInRounds } from './key-shared-cases.js';

/** Exceeds the broker's look-ahead limit for two consumers, at 2,000 messages each. */
const COUNT_ABOVE_LOOK_AHEAD_LIMIT = 4_100;
/** The time that a broker gets to read a message that it has no consumer for. */
const BROKER_READ_MS = 300;
/** Keys that move to c2 when it joins c1. */
const KEYS_MOVED_TO_NEW_CONSUMER = ['A', 'B', 'k1', 'k2', 'key2', 'key01'];

export const keyOrderCases: readonly TransportCase[] = [
  {
    description: 'key-shared: a key waits while another key with the same hash is draining',
    releasedTitle: 'key-shared: two keys of one slot are one to the broker: while one drains, the other waits',
    rules: [
      'K-04: the keys key-107 and key-411 have the same slot',
      'K-10: the new consumer receives nothing for a draining hash',
    ],
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      await publishPerKeyInRounds(world, topic, ['key-107'], [0]);
      const held = await c1.expectTexts('key-107:0');
      // Once c2 joins, it owns the slot that both keys share, as well as `A`.
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      await publishPerKeyInRounds(world, topic, ['key-411', 'A'], [0]);
      await expectOnlyPayloads(c2, 'A:0');
      await c1.acknowledge(...held);
      await c2.expectTexts('key-411:0');
      await c1.expectQuiet();
    }),
  },
  {
    description: 'key-shared: a new message does not overtake messages of its key in the replay queue',
    releasedTitle: 'key-shared: what comes new does not pass what was put aside of its key',
    rules: ['K-11: new messages wait behind held-back messages with the same hash'],
    run: withNewTopic(async (world, topic) => {
      const full = await world.subscribe(topic, { type: 'key-shared', consumerName: 'c1', prefetch: 1 });
      const free = await openKeySharedConsumer(world, topic, 'c2');
      // `C` belongs to c1, `A` to c2.
      await publishPerKeyInRounds(world, topic, ['C', 'A'], [0, 1, 2, 3]);
      await free.expectTexts('A:0', 'A:1', 'A:2', 'A:3');
      await full.expectTexts('C:0', 'C:1');
      await publishPerKeyInRounds(world, topic, ['C', 'A'], [4, 5]);
      // This shows that the broker has read the new messages of `C` while `C:3` was still waiting.
      await free.expectTexts('A:4', 'A:5');
      await expectOnlyPayloads(full, 'C:2', 'C:3', 'C:4', 'C:5');
    }),
  },
  {
    description: "key-shared: a closed consumer's messages reach the key's next owner before newer messages",
    releasedTitle:
      'key-shared: what a consumer that left had goes first to the next one of its keys, new messages after it',
    rules: ['K-11: the redeliveries of a closed consumer hold back new messages with the same hash'],
    run: withNewTopic(async (world, topic) => {
      const leaving = await openKeySharedConsumer(world, topic, 'c1');
      const staying = await world.subscribe(topic, {
        type: 'key-shared',
        consumerName: 'c2',
        prefetch: 1,
        transport: await world.newTransport(),
      });
      // `A:0` uses the only permit of c2, so the broker replays nothing until the new messages are stored and read.
      // Pulsar 4.0.7 can repeat a message or stall if a replay overlaps the read of a new message.
      await publishPerKeyInRounds(world, topic, ['A'], [0]);
      await publishPerKeyInRounds(world, topic, ['C'], [0, 1, 2]);
      await leaving.expectTexts('C:0', 'C:1', 'C:2');
      await leaving.close();
      await publishPerKeyInRounds(world, topic, ['C'], [3, 4]);
      await world.elapse(BROKER_READ_MS);
      await expectOnlyPayloads(staying, 'A:0', 'C:0', 'C:1', 'C:2', 'C:3', 'C:4');
    }),
  },
  {
    description: 'key-shared: the broker reads ahead at most 2,000 blocked messages per consumer',
    releasedTitle:
      'key-shared: it reads ahead of what it put aside up to 2,000 messages for each consumer, and no further',
    rules: ['K-14: the broker reads past at most 2,000 held-back entries per consumer'],
    realTime: { only: 'campaign', reason: 'publishes 4,100 messages one by one' },
    run: withNewTopic(async (world, topic) => {
      const full = await world.subscribe(topic, { type: 'key-shared', consumerName: 'c1', prefetch: 1 });
      const free = await openKeySharedConsumer(world, topic, 'c2');
      // `C` belongs to c1, `A` to c2.
      const early = { key: 'A' };
      const late = { key: 'A', properties: { late: 'yes' } };
      const aside = { key: 'C' };
      await world.publish(topic, ...new Array<typeof aside>(1_000).fill(aside), early);
      await free.takeOne();
      await world.publish(topic, ...new Array<typeof aside>(COUNT_ABOVE_LOOK_AHEAD_LIMIT - 1_000).fill(aside), late);
      await free.expectQuiet(1_000);
      expectEqual(payloadTexts(await full.take(1_000)).length, 1_000, 'messages for the consumer that had no permits');
      const passed = await free.takeOne();
      expectTrue(
        passed.properties['late'] === 'yes',
        'the remaining messages must arrive once the consumer has permits',
      );
    }),
  },
  {
    description:
      'key-shared: draining keys wait for their old consumer, and block all other keys at the look-ahead limit',
    releasedTitle:
      'key-shared: keys that moved wait while their old consumer holds them, and beyond the look-ahead all others too',
    rules: [
      'K-10: the new consumer receives nothing for a draining hash',
      'K-14: entries of a draining hash count towards the limit of 2,000 held-back entries per consumer',
    ],
    realTime: { only: 'campaign', reason: 'publishes 4,100 messages, six at a time' },
    run: withNewTopic(async (world, topic) => {
      const c1 = await openKeySharedConsumer(world, topic, 'c1');
      await publishPerKeyInRounds(world, topic, KEYS_MOVED_TO_NEW_CONSUMER, [0]);
      const held = await c1.take(KEYS_MOVED_TO_NEW_CONSUMER.length);
      const c2 = await openKeySharedConsumer(world, topic, 'c2');
      const early = range(1, 150);
      const late = range(151, Math.ceil(COUNT_ABOVE_LOOK_AHEAD_LIMIT / KEYS_MOVED_TO_NEW_CONSUMER.length));

      await publishPerKeyInRounds(world, topic, KEYS_MOVED_TO_NEW_CONSUMER, early);
      await publishPerKeyInRounds(world, topic, ['C'], [0]);
      await c1.expectTexts('C:0');
      await publishPerKeyInRounds(world, topic, KEYS_MOVED_TO_NEW_CONSUMER, late);
      await publishPerKeyInRounds(world, topic, ['C'], [1]);
      await c1.expectQuiet(1_000);
      await c2.expectQuiet();

      await c1.acknowledge(...held);
      const moved = payloadTexts(await c2.take(KEYS_MOVED_TO_NEW_CONSUMER.length * (early.length + late.length)));
      for (const key of KEYS_MOVED_TO_NEW_CONSUMER) {
        const own = moved.filter((text) => text.startsWith(`${key}:`));
        expectEqual(
          own,
          [...early, ...late].map((round) => `${key}:${round}`),
          `the messages received for ${key}`,
        );
      }
      await c1.expectTexts('C:1');
    }),
  },
];

/** Returns the integers from `from` to `to`, inclusive. */
function range(from: number, to: number): readonly number[] {
  return Array.from({ length: to - from + 1 }, (_, i) => from + i);
}
