// Cases for producer access modes: rejection, waiting and fencing.
import type { AccessMode } from '../../../../core/message/access-mode.js';
import type { Publisher } from '../../../../ports/transport.js';
import { withNewTopic, type TransportCase, type ConformanceRule } from '../conformance-case.js';
import type { ConformanceWorld } from '../conformance-world.js';
import { expectEqual, expectRejectedWithCode, expectTrue, payloadTexts } from '../expectations.js';

/** How long to wait to confirm that nothing happens. Brokers respond within a few milliseconds. */
const STILL_PENDING_CHECK_MS = 300;

const EXCLUSIVE_RULE: ConformanceRule = 'G-14: exclusive access is rejected while another producer is connected';
const WAIT_FOR_EXCLUSIVE_RULE: ConformanceRule =
  'G-14: a producer waits for exclusive access without a timeout, also across an unload';
const FENCING_RULE: ConformanceRule =
  'G-14: fencing permanently rejects the exclusive and waiting producers, and disconnects shared ones';

/** Opens a publisher on a separate client, to simulate another process. */
async function openPublisher(world: ConformanceWorld, topic: string, mode: AccessMode): Promise<Publisher> {
  return world.until(world.publisherAs(topic, mode), `opening a publisher with access mode ${mode}`);
}

function publish(publisher: Publisher, text: string): Promise<unknown> {
  const message = { payload: new TextEncoder().encode(text), properties: {} };
  return publisher.publish(message, publisher.nextSequenceId());
}

async function expectExclusiveRejected(world: ConformanceWorld, topic: string, what: string): Promise<void> {
  await expectRejectedWithCode(openPublisher(world, topic, 'exclusive'), 'PRODUCER_FENCED', what);
}

async function expectFenced(world: ConformanceWorld, publisher: Publisher, who: string): Promise<void> {
  await expectRejectedWithCode(
    world.until(publish(publisher, 'lost'), 'the publish to be rejected'),
    'PRODUCER_FENCED',
    who,
  );
}

/** Asserts that `opening` stays pending. */
async function expectOpenStillPending(
  world: ConformanceWorld,
  opening: Promise<Publisher>,
  who: string,
): Promise<void> {
  // The promise is awaited later, or never if the case fails first.
  opening.catch(() => undefined);
  expectTrue(!(await world.comes(opening, STILL_PENDING_CHECK_MS)), `${who} must wait for exclusive access`);
}

/** Like `expectOpenStillPending`, but first completes a later request, so that a slow broker has queued `opening` too. */
async function expectQueuedForExclusive(
  world: ConformanceWorld,
  topic: string,
  opening: Promise<Publisher>,
  who: string,
): Promise<void> {
  opening.catch(() => undefined);
  await expectExclusiveRejected(world, topic, 'opening a publisher while others wait for exclusive access');
  await expectOpenStillPending(world, opening, who);
}

async function expectStored(world: ConformanceWorld, topic: string, texts: readonly string[]): Promise<void> {
  const subscription = await world.subscribe(topic);
  expectEqual(payloadTexts(await subscription.take(texts.length)), texts, 'the stored messages');
  await subscription.expectQuiet();
}

const exclusiveCases: readonly TransportCase[] = [
  {
    description: 'an exclusive publisher is rejected until the shared publisher closes',
    releasedTitle:
      'a publisher that wants the topic for itself is refused beside a shared one, and has it once that has closed',
    rules: [EXCLUSIVE_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const shared = await openPublisher(world, topic, 'shared');
      await expectExclusiveRejected(world, topic, 'opening a publisher while a shared publisher is connected');
      await world.until(publish(shared, 'a'), 'the receipt of the existing publisher');
      await shared.close();
      const owner = await openPublisher(world, topic, 'exclusive');
      await world.until(publish(owner, 'b'), 'the receipt of the exclusive publisher');
      await expectExclusiveRejected(world, topic, 'opening a second exclusive publisher');
      await owner.close();
      await openPublisher(world, topic, 'exclusive');
      await expectStored(world, topic, ['a', 'b']);
    }),
  },
  {
    description: 'a shared publisher is rejected until the exclusive publisher closes',
    releasedTitle:
      'a shared publisher is not let in while another has the topic for itself, and is once that has closed',
    rules: [EXCLUSIVE_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const owner = await openPublisher(world, topic, 'exclusive');
      // A client may retry for a while before it reports the rejection.
      const early = world.publisherAs(topic, 'shared');
      early.catch(() => undefined);
      if (await world.comes(early, STILL_PENDING_CHECK_MS)) {
        await expectRejectedWithCode(
          early,
          'PRODUCER_BUSY',
          'using the topic while another publisher has exclusive access',
        );
      }
      await owner.close();
      await world.until(publish(await openPublisher(world, topic, 'shared'), 'a'), 'the receipt');
    }),
  },
  {
    description: 'an exclusive publisher gets all partitions of a topic or is rejected',
    releasedTitle: 'on a partitioned topic a publisher has all partitions for itself, or is refused',
    rules: [EXCLUSIVE_RULE],
    needs: ['access-modes'],
    async run(world) {
      const topic = await world.newTopic(3);
      const ofOne = await openPublisher(world, `${topic}-partition-1`, 'shared');
      await expectExclusiveRejected(world, topic, 'opening a publisher while one partition has a shared publisher');
      await ofOne.close();
      const owner = await openPublisher(world, topic, 'exclusive');
      for (const partition of [0, 1, 2]) {
        const other = openPublisher(world, `${topic}-partition-${partition}`, 'exclusive');
        await expectRejectedWithCode(other, 'PRODUCER_FENCED', `partition ${partition}`);
      }
      await world.until(publish(owner, 'a'), 'the receipt of the exclusive publisher');
    },
  },
];

const waitForExclusiveCases: readonly TransportCase[] = [
  {
    description: 'a wait-for-exclusive publisher opens immediately on an unused topic',
    releasedTitle: 'who waits for the topic where nobody is has it at once',
    rules: [WAIT_FOR_EXCLUSIVE_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const owner = await openPublisher(world, topic, 'wait-for-exclusive');
      await world.until(publish(owner, 'a'), 'the receipt');
      await expectExclusiveRejected(
        world,
        topic,
        'opening a publisher after a waiting publisher gained exclusive access',
      );
    }),
  },
  {
    description: 'waiting publishers get exclusive access in arrival order',
    releasedTitle: 'those who wait for the topic have it one after the other, who came first first',
    rules: [WAIT_FOR_EXCLUSIVE_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const shared = await openPublisher(world, topic, 'shared');
      const first = world.publisherAs(topic, 'wait-for-exclusive');
      await expectQueuedForExclusive(world, topic, first, 'the first publisher');
      const second = world.publisherAs(topic, 'wait-for-exclusive');
      await expectQueuedForExclusive(world, topic, second, 'the second publisher');
      await shared.close();
      const owner = await world.until(first, 'exclusive access for the first publisher');
      await world.until(publish(owner, 'a'), 'the receipt of the first publisher');
      await expectOpenStillPending(world, second, 'the second publisher, while the first is connected,');
      await owner.close();
      const next = await world.until(second, 'exclusive access for the second publisher');
      await world.until(publish(next, 'b'), 'the receipt of the second publisher');
      await expectStored(world, topic, ['a', 'b']);
    }),
  },
  {
    description: 'a waiting publisher that closes is skipped',
    releasedTitle: 'who left the line is passed over',
    rules: [WAIT_FOR_EXCLUSIVE_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const owner = await openPublisher(world, topic, 'exclusive');
      const transport = await world.newTransport();
      const leaving = world.publisherAs(topic, 'wait-for-exclusive', transport);
      await expectQueuedForExclusive(world, topic, leaving, 'the first publisher');
      const second = world.publisherAs(topic, 'wait-for-exclusive');
      await expectQueuedForExclusive(world, topic, second, 'the second publisher');
      await world.until(transport.close(), 'closing a transport with a waiting publisher');
      await expectRejectedWithCode(
        world.until(leaving, 'the end of the wait for exclusive access'),
        'ALREADY_CLOSED',
        'the publisher that was closed while waiting',
      );
      await owner.close();
      await world.until(
        publish(await world.until(second, 'exclusive access for the second publisher'), 'a'),
        'the receipt',
      );
    }),
  },
  {
    description: 'the exclusive publisher keeps the topic across an unload, and the waiting publisher keeps waiting',
    releasedTitle: 'over an unload the owner keeps the topic and who waits for it waits on',
    rules: [WAIT_FOR_EXCLUSIVE_RULE],
    needs: ['access-modes', 'unload'],
    realTime: {
      only: 'never',
      reason:
        'Pulsar 4.0.7 grants access to the first producer that reconnects, so a waiting producer can fence the owner',
    },
    run: withNewTopic(async (world, topic) => {
      const owner = await openPublisher(world, topic, 'exclusive');
      const waiting = world.publisherAs(topic, 'wait-for-exclusive');
      await expectQueuedForExclusive(world, topic, waiting, 'another');
      await world.unload(topic);
      await world.until(publish(owner, 'a'), 'the receipt after the unload');
      await expectOpenStillPending(world, waiting, 'another publisher, after the unload,');
      await owner.close();
      await world.until(
        publish(await world.until(waiting, 'exclusive access for the waiting publisher'), 'b'),
        'the receipt of the waiting publisher',
      );
      await expectStored(world, topic, ['a', 'b']);
    }),
  },
];

const fencingCases: readonly TransportCase[] = [
  {
    description: 'a fencing publisher permanently fences the exclusive publisher and those waiting',
    releasedTitle: 'fencing shuts out the owner and who waits in line, for good',
    rules: [FENCING_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const owner = await openPublisher(world, topic, 'exclusive');
      await world.until(publish(owner, 'a'), 'the receipt of the exclusive publisher');
      const waiting = world.publisherAs(topic, 'wait-for-exclusive');
      await expectQueuedForExclusive(world, topic, waiting, 'another');
      const newer = await openPublisher(world, topic, 'exclusive-with-fencing');
      await expectFenced(world, owner, 'the exclusive publisher');
      await expectRejectedWithCode(
        world.until(waiting, 'the end of the wait for exclusive access'),
        'PRODUCER_FENCED',
        'the waiting publisher',
      );
      await world.until(publish(newer, 'b'), 'the receipt of the newer publisher');
      await newer.close();
      await expectFenced(world, owner, 'the fenced publisher');
      await world.until(publish(await openPublisher(world, topic, 'shared'), 'c'), 'the receipt of another publisher');
      await expectStored(world, topic, ['a', 'b', 'c']);
    }),
  },
  {
    description: 'a fencing publisher fences an earlier fencing publisher',
    releasedTitle: 'a fencing publisher shuts out one that fenced before it',
    rules: [FENCING_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const first = await openPublisher(world, topic, 'exclusive-with-fencing');
      const second = await openPublisher(world, topic, 'exclusive-with-fencing');
      await expectFenced(world, first, 'the first publisher');
      await world.until(publish(second, 'a'), 'the receipt of the second publisher');
      await expectStored(world, topic, ['a']);
    }),
  },
  {
    description: 'a shared publisher disconnected by fencing stores nothing until the fencing publisher closes',
    releasedTitle: 'a shared publisher that fencing cut off stores nothing until the topic is free',
    rules: [FENCING_RULE],
    needs: ['access-modes'],
    run: withNewTopic(async (world, topic) => {
      const shared = await openPublisher(world, topic, 'shared');
      await world.until(publish(shared, 'a'), 'the receipt of the shared publisher');
      const owner = await openPublisher(world, topic, 'exclusive-with-fencing');
      // A client may retry for a while before it reports the rejection.
      const early = publish(shared, 'b');
      early.catch(() => undefined);
      const isAnswered = await world.comes(early, STILL_PENDING_CHECK_MS);
      if (isAnswered) {
        await expectRejectedWithCode(
          early,
          'PRODUCER_BUSY',
          'using the topic while another publisher has exclusive access',
        );
      }
      await world.until(publish(owner, 'c'), 'the receipt of the exclusive publisher');
      await owner.close();
      if (isAnswered) await world.until(publish(shared, 'b'), 'the receipt once the topic is free');
      else await world.until(early, 'the receipt once the topic is free');
      await expectStored(world, topic, ['a', 'c', 'b']);
    }),
  },
];

export const accessModeCases: readonly TransportCase[] = [...exclusiveCases, ...waitForExclusiveCases, ...fencingCases];
