// A reader that starts at the end of a topic: where it begins, and what it reports after a reconnect.
import { describe, expect, it } from 'vitest';
import type { MessageIdData } from '../../../../../../src/pulsar/client/protocol/message-metadata.js';
import { TOPIC, never, section, startClient } from '../../../../../support/fakes/scripted-consumer.js';
import { messageFrame, type Script } from '../../../../../support/fakes/wire-server.js';

const EMPTY = { ledgerId: 1, entryId: -1 };

function endingAt(lastMessageId: MessageIdData): Script {
  return {
    GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
      peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId, consumerMarkDeletePosition: EMPTY }),
  };
}

describe('a reader that reconnects before its first message', () => {
  it.each([
    ['reports no gap if the message is in the ledger of its start', TOPIC, 1, [false]],
    ['reports a possible gap if the message is in a later ledger', TOPIC, 2, [true]],
    ['reports nothing on a non-persistent topic', `non-${TOPIC}`, 2, []],
  ])('%s', async (_, topic, ledgerId, expected) => {
    const { client, server } = await startClient(endingAt(EMPTY));
    const reader = await client.reader({ topic, start: 'latest' });
    const gaps: boolean[] = [];
    reader.onResumed((__, mayHaveGap) => gaps.push(mayHaveGap));
    await server.command('FLOW');

    server.peers[0]!.cut();
    const { consumerId } = await server.command('FLOW', 2);
    server.peers.at(-1)!.raw(messageFrame({ consumerId, messageId: { ledgerId, entryId: 0 } }, section('first')));
    await reader.read(never);

    expect(gaps).toEqual(expected);
  });
});

it('a reader reports no reconnect for the first message of a partition that was added later', async () => {
  let partitions = 1;
  const { client, server } = await startClient({
    ...endingAt(EMPTY),
    PARTITIONED_METADATA: ({ requestId }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions, response: 0 }),
  });
  const reader = await client.reader({ topic: TOPIC, start: 'latest', partitionsUpdateMs: 100 });
  const resumed: string[] = [];
  reader.onResumed((topic) => resumed.push(topic));
  partitions = 2;
  const { consumerId } = await server.command('SUBSCRIBE', 2);
  await expect
    .poll(() => server.received.some(({ name, body }) => name === 'FLOW' && body.consumerId === consumerId))
    .toBe(true);

  server.peers[0]!.raw(messageFrame({ consumerId, messageId: { ledgerId: 2, entryId: 0 } }, section('first')));

  expect([(await reader.read(never))?.id.partition, resumed]).toEqual([1, []]);
});

describe('a reader that includes the last message', () => {
  /** Entries 3 to 5 are the chunks of one message. */
  async function open(last: MessageIdData, readCompacted: boolean) {
    const looks = new Map<number, number>();
    const { client, server } = await startClient({
      ...endingAt(last),
      SUBSCRIBE: ({ requestId, consumerId, subscription, startMessageId }, peer) => {
        if (/-reader-.*-reader-/.test(subscription)) looks.set(consumerId, startMessageId!.entryId);
        peer.send('SUCCESS', { requestId });
      },
      FLOW: ({ consumerId }, peer) => {
        const entryId = looks.get(consumerId);
        if (entryId === undefined) return;
        const metadata = entryId < 3 ? {} : { uuid: 'u', chunkId: entryId - 3, numChunksFromMsg: 3 };
        peer.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId } }, section('x', metadata)));
      },
    });
    await client.reader({ topic: TOPIC, start: 'latest', startInclusive: true, readCompacted });
    const seeks = server.received.flatMap(({ name, body }) => (name === 'SEEK' ? [body.messageId?.entryId] : []));
    return { looks: [...looks.values()], seeks };
  }

  it.each([
    ['starts at the first chunk of a chunked message', { entryId: 5 }, false, { looks: [5, 3], seeks: [3] }],
    ['starts at a whole message', { entryId: 2 }, false, { looks: [2], seeks: [2] }],
    ['looks for no chunks in a batch', { entryId: 2, batchIndex: 0 }, false, { looks: [], seeks: [2] }],
    ['looks for no chunks in a compacted view', { entryId: 2 }, true, { looks: [], seeks: [2] }],
    ['stays where it is on an empty topic', EMPTY, false, { looks: [], seeks: [] }],
  ])('%s', async (_, last, readCompacted, expected) => {
    expect(await open({ ledgerId: 1, ...last }, readCompacted)).toEqual(expected);
  });
});
