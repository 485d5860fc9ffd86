// Cases for publishers: a publish that resolves is stored, once and in order.
import type { EncodedMessage } from '../../../../core/message/message.js';
import type { MessageId } from '../../../../core/message/message-id.js';
import type { Publisher, PublisherRequest, Transport } from '../../../../ports/transport.js';
import { withNewTopic, type TransportCase } from '../conformance-case.js';
import { toEncodedMessage, type ConformanceWorld } from '../conformance-world.js';
import { expectEqual, expectRejectedWithCode, payloadTexts } from '../expectations.js';
import { expectOnlyPayloads } from '../subscription-expectations.js';
import type { TestSubscription } from '../test-subscription.js';

const BATCHING: PublisherRequest = { batching: { maxDelayMs: 20 } };
/** `Publisher.publish` promises the order only for messages with the same key. */
const KEY = 'k';

async function openDeduplicated(
  world: ConformanceWorld,
  request: PublisherRequest,
): Promise<{ publisher: Publisher; subscription: TestSubscription }> {
  const topic = await world.newTopic();
  await world.deduplicate(topic);
  // The official client reconnects after some duplicate receipts, which would disturb a consumer on its connection.
  const transport = await world.newTransport();
  const subscription = await world.subscribe(topic, { type: 'exclusive', initialPosition: 'latest', transport });
  const client = await world.transport();
  const isSupported = client.unsupportedOptions?.(request).length === 0;
  const publisher = await world.until(client.publisher(topic, isSupported ? request : {}), 'a publisher');
  return { publisher, subscription };
}

function publishText(
  publisher: Publisher,
  text: string,
  more: Partial<EncodedMessage> = {},
  sequenceId: number = publisher.nextSequenceId(),
): Promise<MessageId> {
  return publisher.publish({ ...toEncodedMessage(text), key: KEY, ...more }, sequenceId);
}

const sequenceIdCases: readonly TransportCase[] = [
  {
    description: 'a delayed message does not overtake an open batch, which deduplication would then drop',
    rules: ['S-44: deduplication compares with the highest sequence id of its producer'],
    needs: ['deduplicate', 'delayed-delivery'],
    async run(world) {
      const { publisher, subscription } = await openDeduplicated(world, BATCHING);
      const texts = ['a', 'b', 'delayed', 'c'];
      const delay = { deliverAtMs: world.clock.now() + 1 };
      const receipts = texts.map((text) => publishText(publisher, text, text === 'delayed' ? delay : {}));
      await world.until(Promise.all(receipts), 'the receipts');
      await expectOnlyPayloads(subscription, ...texts);
    },
  },
  {
    description: 'with batching, deduplication drops a repeated message and none of its neighbours',
    rules: ['G-01: a reused sequence id is never batched with new messages'],
    needs: ['deduplicate'],
    async run(world) {
      const { publisher, subscription } = await openDeduplicated(world, BATCHING);
      const used = publisher.nextSequenceId();
      await world.until(publishText(publisher, 'a', {}, used), 'a receipt');
      const receipts = [
        publishText(publisher, 'b'),
        publishText(publisher, 'a', {}, used),
        publishText(publisher, 'c'),
      ];
      await world.until(Promise.all(receipts), 'the receipts');
      await expectOnlyPayloads(subscription, 'a', 'b', 'c');
    },
  },
  {
    description: 'the next sequence id is above one that the caller chose',
    rules: ['S-44: deduplication compares with the highest sequence id of its producer'],
    needs: ['deduplicate'],
    async run(world) {
      const { publisher, subscription } = await openDeduplicated(world, {});
      const chosen = publishText(publisher, 'chosen', {}, publisher.nextSequenceId() + 1_000);
      await world.until(Promise.all([chosen, publishText(publisher, 'next')]), 'the receipts');
      await expectOnlyPayloads(subscription, 'chosen', 'next');
    },
  },
];

const PENDING_TEXTS = Array.from({ length: 200 }, (_, index) => String(index));

/** Calls `close` while `PENDING_TEXTS` are being published. @returns how many of the publishes failed. */
async function closeWhilePublishing(
  world: ConformanceWorld,
  topic: string,
  close: (opened: { publisher: Publisher; transport: Transport }) => Promise<unknown>,
): Promise<number> {
  const transport = await world.newTransport();
  const publisher = await world.until(transport.publisher(topic), 'a publisher');
  const receipts = Promise.allSettled(PENDING_TEXTS.map((text) => publishText(publisher, text)));
  await world.until(close({ publisher, transport }), 'a close');
  return (await world.until(receipts, 'the receipts')).filter(({ status }) => status === 'rejected').length;
}

const closeCases: readonly TransportCase[] = (['publisher', 'transport'] as const).map((first) => ({
  description: `closing the transport while the ${first} is closing fails no further publishes`,
  rules: [],
  run: withNewTopic(async (world, topic) => {
    // The contract lets a close fail pending publishes.
    for (const closed of new Set([first, 'transport'] as const)) {
      if ((await closeWhilePublishing(world, await world.newTopic(), (opened) => opened[closed].close())) > 0) return;
    }
    const subscription = await world.subscribe(topic, { type: 'exclusive' });
    const failed = await closeWhilePublishing(world, topic, (opened) =>
      Promise.all([opened[first].close(), opened.transport.close()]),
    );
    expectEqual(failed, 0, 'the failed publishes');
    expectEqual(payloadTexts(await subscription.take(PENDING_TEXTS.length)), PENDING_TEXTS, 'the stored messages');
  }),
}));

const transactionCases: readonly TransportCase[] = [
  ...(['publisher', 'subscription'] as const).map((closed): TransportCase => ({
    description: `a commit aborts if a call in the transaction was rejected because its ${closed} is closed`,
    rules: [],
    needs: ['transactions'],
    run: withNewTopic(async (world, input) => {
      await world.publish(input, 'order');
      const output = await world.newTopic();
      const subscription = await world.subscribe(input);
      const outputs = await world.subscribe(output);
      const { id } = await subscription.takeOne();
      const publisher = await world.publisher(output);
      const transaction = await world.begin();
      await world.until({ publisher, subscription }[closed].close(), 'a close');
      const calls = Promise.allSettled([
        publisher.publish(toEncodedMessage('invoice'), publisher.nextSequenceId(), { transaction }),
        subscription.port.acknowledge([id], { transaction }),
      ]);
      await expectRejectedWithCode(world.commit(transaction), 'TRANSACTION_ABORTED', 'the commit');
      await calls;
      await subscription.close();
      await (await world.subscribe(input)).expectTexts('order');
      await outputs.expectQuiet();
    }),
  })),
  {
    description: 'plain and transactional publishes of one publisher are stored in call order',
    rules: [],
    needs: ['transactions'],
    run: withNewTopic(async (world, topic) => {
      const subscription = await world.subscribe(topic, { type: 'exclusive' });
      const publisher = await world.publisher(topic);
      const transaction = await world.begin();
      const texts = ['0', '1', '2', '3', '4', '5'];
      const receipts = texts.map((text, index) =>
        publisher.publish(
          { ...toEncodedMessage(text), key: KEY },
          publisher.nextSequenceId(),
          index % 2 === 0 ? { transaction } : {},
        ),
      );
      await world.until(Promise.all(receipts), 'the receipts');
      await world.commit(transaction);
      await expectOnlyPayloads(subscription, ...texts);
    }),
  },
];

export const publishCases: readonly TransportCase[] = [...sequenceIdCases, ...closeCases, ...transactionCases];
