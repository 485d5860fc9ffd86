// A consumer reassembles chunks from a scripted server, settles them together, and abandons incomplete messages at its
// limits.
import { deflateSync } from 'node:zlib';
import { describe, expect, it, vi } from 'vitest';
import type { ReceivedMessage } from '../../../../../../src/core/message/message.js';
import { formatMessageId, sameMessageId } from '../../../../../../src/core/message/message-id.js';
import { encodeSend } from '../../../../../../src/pulsar/client/protocol/frames.js';
import type { MessageMetadata } from '../../../../../../src/pulsar/client/protocol/message-metadata.js';
import {
  TOPIC,
  never,
  receiveTexts,
  section,
  startSubscription,
  textOf,
} from '../../../../../support/fakes/scripted-consumer.js';
import { sectionOf, type WireServer } from '../../../../../support/fakes/wire-server.js';
import { reconnected, start } from '../../wire-consumer-kit.js';

/** Chunk `chunkId` of `pieces`, the message called `uuid`. */
function chunk(
  uuid: string,
  pieces: readonly (string | Buffer)[],
  chunkId: number,
  more: Partial<MessageMetadata> = {},
) {
  const bytes = pieces.map((piece) => Buffer.from(piece));
  const totalChunkMsgSize = bytes.reduce((sum, { length }) => sum + length, 0);
  const whole = { producerName: 'p', sequenceId: 0, publishTime: 1, uuid, numChunksFromMsg: pieces.length };
  const metadata = { ...whole, totalChunkMsgSize, chunkId, ...more };
  return sectionOf(encodeSend({ producerId: 1, sequenceId: 0 }, metadata, bytes[chunkId] ?? Buffer.alloc(0)));
}

const ABC = ['aa', 'bbb', 'c'] as const;
const abc = (index: number, more?: Partial<MessageMetadata>, uuid = 'u'): Buffer => chunk(uuid, ABC, index, more);
const entries = (ids: readonly { readonly entryId: number }[] | undefined) => ids?.map(({ entryId }) => entryId);

/** Later commands may arrive in the same packet, so the request is not always the last command. */
async function commandBeforeRedelivery(server: WireServer) {
  const request = await server.command('REDELIVER_UNACKNOWLEDGED_MESSAGES');
  return server.received[server.received.findIndex(({ body }) => body === request) - 1];
}

describe('a chunked message', () => {
  it('gets a permit for each chunk and a spare one before it is requested again on Shared', async () => {
    const { deliver, subscription, server } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));

    await subscription.redeliver([(await subscription.receive(never))!.id]);

    expect(await commandBeforeRedelivery(server)).toMatchObject({ name: 'FLOW', body: { messagePermits: 4 } });
  });

  it('does not make later redeliveries of small messages get permits', async () => {
    const { deliver, next, subscription, settled, granted } = await start({ type: 'shared', prefetch: 100 });
    const permitsForRedelivery = async (entryId: number) => {
      const { id } = await next(entryId);
      await settled();
      const before = granted();
      await subscription.redeliver([id]);
      await settled();
      return granted() - before;
    };

    expect(await permitsForRedelivery(0)).toBe(0);
    [0, 1, 2].forEach((index) => deliver(1 + index, abc(index)));
    await subscription.receive(never);
    expect(await permitsForRedelivery(4)).toBe(0);
  });

  it.each([120, 1])('does not lift the prefetch limit for small messages, redelivered %i at a time', async (count) => {
    const { deliver, next, subscription, settled, granted } = await start({ type: 'shared', prefetch: 10 });
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    await subscription.receive(never);
    const ids = [];
    for (let entryId = 3; entryId < 123; entryId++) ids.push((await next(entryId)).id);

    while (ids.length > 0) await subscription.redeliver(ids.splice(0, count));
    await settled();

    // The prefetch, less three used permits, which are too few for a top-up.
    expect(granted() - 123).toBe(10 - 3);
  });

  it('leaves one spare permit at the broker if it is retried forever', async () => {
    const { deliver, subscription, settled, granted } = await start({ type: 'shared', prefetch: 100 });
    const retries = 110;
    for (let redeliveryCount = 0; redeliveryCount < retries; redeliveryCount++) {
      [0, 1, 2].forEach((index) => deliver(index, abc(index), { redeliveryCount }));
      await subscription.redeliver([(await subscription.receive(never))!.id]);
    }
    await settled();

    // The prefetch, the chunks of the last request and the spare permit.
    expect(granted() - 3 * retries).toBe(100 + 3 + 1);
  });

  it('gets a spare permit although the permits of an earlier redelivery are unused', async () => {
    const { deliver, subscription, settled, granted } = await start({ type: 'shared', prefetch: 1 });
    const ids = [];
    for (const n of [0, 1, 2]) {
      [0, 1, 2].forEach((index) => deliver(3 * n + index, abc(index, {}, `u${n}`)));
      if (n < 2) ids.push((await subscription.receive(never))!.id);
    }
    await settled();
    const before = granted();

    for (const id of ids) await subscription.redeliver([id]);
    await settled();

    expect(granted() - before).toBe(2 * (3 + 1));
  });

  it('is delivered when complete, with its first and last chunk ids', async () => {
    const { deliver, subscription } = await startSubscription();
    const more = { partitionKey: 'k', properties: [{ key: 'a', value: 'b' }], eventTime: 5 };
    [0, 1, 2].forEach((index) => deliver(index, abc(index, more)));
    deliver(3, section('next'));

    const message = await subscription.receive(never);

    expect(message).toMatchObject({ payload: Buffer.from('aabbbc'), key: 'k', properties: { a: 'b' }, eventTimeMs: 5 });
    expect(message?.id).toMatchObject({ ledgerId: 1, entryId: 2, firstChunk: { ledgerId: 1, entryId: 0 } });
    expect(formatMessageId(message!.id)).toBe('1:2:-1');
    expect(textOf(await subscription.receive(never))).toBe('next');
  });

  it('is reassembled when other messages and chunks are interleaved', async () => {
    const { deliver, subscription } = await startSubscription();
    deliver(0, abc(0));
    deliver(1, chunk('other', ['x', 'y'], 0));
    deliver(2, section('single'));
    deliver(3, abc(1));
    deliver(4, chunk('other', ['x', 'y'], 1));
    deliver(5, chunk('u', ['1', '2'], 0, { producerName: 'another' }));
    deliver(6, abc(2));
    deliver(7, chunk('u', ['1', '2'], 1, { producerName: 'another' }));

    expect(await receiveTexts(subscription, 4)).toEqual(['single', 'xy', 'aabbbc', '12']);
  });

  it('is decompressed after reassembly', async () => {
    const { deliver, subscription } = await startSubscription();
    const text = 'compressed '.repeat(1_000);
    const bytes = deflateSync(text);
    const pieces = [bytes.subarray(0, 7), bytes.subarray(7)];
    const more = { compression: 2, uncompressedSize: text.length };
    deliver(0, chunk('z', pieces, 0, more));
    deliver(1, chunk('z', pieces, 1, more));
    deliver(2, section('next'));

    expect(await receiveTexts(subscription, 2)).toEqual([text, 'next']);
  });

  it('returns the permits of all but its last chunk immediately', async () => {
    const { deliver, granted, settled } = await startSubscription({ prefetch: 1 });
    await settled();
    expect(granted()).toBe(1);
    deliver(0, abc(0));
    deliver(1, abc(1));
    deliver(2, abc(2));
    await settled();

    expect(granted()).toBe(3);
  });

  it('has all its chunks acknowledged in one command', async () => {
    const { deliver, subscription, all } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));

    await subscription.acknowledge([(await subscription.receive(never))!.id]);

    expect(all('ACK').map(({ messageId }) => entries(messageId))).toEqual([[0, 1, 2]]);
  });

  it('has all its chunks acknowledged even if the id lacks firstChunk', async () => {
    const { deliver, subscription, all } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    const { firstChunk, ...id } = (await subscription.receive(never))!.id;

    await subscription.acknowledge([id]);

    expect(firstChunk).toEqual({ ledgerId: 1, entryId: 0, partition: -1 });
    expect(all('ACK').map(({ messageId }) => entries(messageId))).toEqual([[0, 1, 2]]);
  });

  it('is nacked with the ids of all its chunks, and comes back with a redelivery count of 1', async () => {
    const { deliver, subscription, server, all } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    await subscription.redeliver([(await subscription.receive(never))!.id]);
    const asked = await server.command('REDELIVER_UNACKNOWLEDGED_MESSAGES');
    [0, 1, 2].forEach((index) => deliver(index, abc(index), { redeliveryCount: 1 }));

    const again = (await subscription.receive(never))!;
    await subscription.acknowledge([again.id]);

    expect(entries(asked.messageIds)).toEqual([0, 1, 2]);
    expect(again).toMatchObject({ payload: Buffer.from('aabbbc'), redeliveryCount: 1 });
    expect(entries(all('ACK')[0]?.messageId)).toEqual([0, 1, 2]);
  });

  it('makes a seek to its id go to its first chunk', async () => {
    const { deliver, subscription, server } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    const { id } = (await subscription.receive(never))!;

    await subscription.seek(id);

    expect((await server.command('SEEK')).messageId).toEqual({ ledgerId: 1, entryId: 0 });
  });

  it('has all its chunks acknowledged again after an ack is lost with the connection', async () => {
    const script = { ACK: () => undefined };
    const { deliver, subscription, server, all, clock, consumerId } = await start({}, script);
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    const { id } = (await subscription.receive(never))!;
    const lost = expect(subscription.acknowledge([id])).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
    await server.command('ACK');
    server.peers[0]?.cut();
    await lost;
    await reconnected(server, clock);
    await server.command('FLOW', 2);
    const again = subscription.acknowledge([id]);
    await server.command('ACK', 2);
    server.peers[0]?.send('ACK_RESPONSE', { consumerId, requestId: all('ACK')[1]?.requestId ?? -1 });
    await again;

    expect(all('ACK').map(({ messageId }) => entries(messageId))).toEqual([
      [0, 1, 2],
      [0, 1, 2],
    ]);
  });

  it('is not reassembled from chunks of different connections', async () => {
    const { deliver, subscription, server, clock } = await start();
    deliver(0, abc(0));
    deliver(1, abc(1));
    await vi.waitFor(() => expect(server.received.some(({ name }) => name === 'FLOW')).toBe(true), 60_000);
    server.peers[0]?.cut();
    await reconnected(server, clock);
    await server.command('FLOW', 2);
    deliver(0, chunk('u', ['AA', 'BBB', 'C'], 0));
    deliver(1, chunk('u', ['AA', 'BBB', 'C'], 1));
    deliver(2, chunk('u', ['AA', 'BBB', 'C'], 2));

    expect(textOf(await subscription.receive(never))).toBe('AABBBC');
  });

  it('with a null value stays null', async () => {
    const { deliver, subscription } = await startSubscription();
    deliver(0, chunk('n', ['', ''], 0, { nullValue: true }));
    deliver(1, chunk('n', ['', ''], 1, { nullValue: true }));

    expect((await subscription.receive(never))?.payload).toBeNull();
  });
});

describe('duplicate chunks', () => {
  it('duplicates that arrive before the last chunk are acknowledged together with the reassembled message', async () => {
    const { deliver, subscription, all } = await startSubscription();
    deliver(0, abc(0));
    deliver(1, abc(1));
    deliver(2, abc(1));
    deliver(3, abc(2));

    const message = (await subscription.receive(never))!;
    await subscription.acknowledge([message.id]);

    expect(textOf(message)).toBe('aabbbc');
    expect(entries(all('ACK')[0]?.messageId)).toEqual([0, 1, 2, 3]);
  });

  it('that restart at chunk 0 replace the earlier chunks, which are acknowledged with the message', async () => {
    const { deliver, subscription, all } = await startSubscription();
    deliver(0, chunk('u', ['11', '222', '3'], 0));
    deliver(1, chunk('u', ['11', '222', '3'], 1));
    [0, 1, 2].forEach((index) => deliver(2 + index, abc(index)));

    const message = (await subscription.receive(never))!;
    await subscription.acknowledge([message.id]);

    expect(textOf(message)).toBe('aabbbc');
    expect(message.id).toMatchObject({ entryId: 4, firstChunk: { entryId: 2 } });
    expect(entries(all('ACK')[0]?.messageId)).toEqual([0, 1, 2, 3, 4]);
  });

  it('duplicates that arrive after reassembly are acknowledged with their message, or immediately if that message is already acknowledged', async () => {
    const { deliver, subscription, all, server } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    const { id } = (await subscription.receive(never))!;
    deliver(3, abc(2));
    deliver(4, section('next'));
    await subscription.receive(never);
    await subscription.acknowledge([id]);
    deliver(5, abc(1));
    await server.command('ACK', 2);

    expect(all('ACK').map(({ messageId }) => entries(messageId))).toEqual([[0, 1, 2, 3], [5]]);
  });

  it('still form the message when they arrive out of order', async () => {
    const { deliver, subscription } = await startSubscription();
    deliver(2, abc(2));
    deliver(0, abc(0));
    deliver(1, abc(1));

    const message = (await subscription.receive(never))!;

    expect(textOf(message)).toBe('aabbbc');
    expect(message.id).toMatchObject({ entryId: 2, firstChunk: { entryId: 0 } });
  });
});

describe('chunked messages with the same producer name and uuid', () => {
  const other = (index: number, publishTime = 2): Buffer => chunk('u', ['AA', 'BBB', 'C'], index, { publishTime });

  it.each([
    ['the redelivered one ends first', [3, 0, 1, 2, 4, 5], ['aabbbc', 'AABBBC']],
    ['the redelivered one ends last', [3, 0, 1, 4, 5, 2], ['AABBBC', 'aabbbc']],
    ['the new one interrupts the redelivered one', [0, 1, 3, 4, 5, 2], ['AABBBC', 'aabbbc']],
  ])('are delivered and acknowledged separately if %s', async (_, arrivals, texts) => {
    const { deliver, subscription, all } = await startSubscription();
    for (const entry of arrivals) deliver(entry, entry < 3 ? abc(entry) : other(entry - 3));

    const messages = [await subscription.receive(never), await subscription.receive(never)];
    await subscription.acknowledge([messages[texts.indexOf('AABBBC')]!.id]);

    expect(messages.map(textOf)).toEqual(texts);
    expect(entries(all('ACK')[0]?.messageId)).toEqual([3, 4, 5]);
  });

  it('settle an unfinished attempt with the attempt that is stored directly behind it', async () => {
    const { deliver, subscription, all } = await startSubscription();
    [abc(0), abc(1), other(0), other(1), other(2)].forEach((bytes, entry) => deliver(entry, bytes));

    const message = (await subscription.receive(never))!;
    await subscription.acknowledge([message.id]);

    expect(textOf(message)).toBe('AABBBC');
    expect(entries(all('ACK')[0]?.messageId)).toEqual([0, 1, 2, 3, 4]);
  });

  it('are told apart by position if each chunk has its own publish time', async () => {
    const { deliver, subscription } = await startSubscription();
    const stored = (entry: number): Buffer =>
      entry < 3 ? abc(entry, { publishTime: entry }) : other(entry - 3, entry);
    for (const entry of [3, 0, 4, 1, 5, 2]) deliver(10 * entry, stored(entry));

    expect(await receiveTexts(subscription, 2)).toEqual(['AABBBC', 'aabbbc']);
  });
});

describe('a chunked message that was complete before', () => {
  it.each([
    ['after a rewind, with one publish time', false, [1, 1, 1], [0, 1, 2]],
    ['after a rewind, with a publish time per chunk', false, [1, 2, 3], [0, 1, 2]],
    ['after a rewind, with its first chunk last', false, [1, 1, 1], [1, 2, 0]],
    ['after a cursor reset, with a publish time per chunk', true, [1, 2, 3], [0, 1, 2]],
  ])('is delivered again %s', async (_, isAcknowledged, times, arrivals) => {
    const { deliver, subscription } = await startSubscription();
    const send = (index: number): void => deliver(index, abc(index, { publishTime: times[index]! }));
    [0, 1, 2].forEach(send);
    const { id } = (await subscription.receive(never))!;
    if (isAcknowledged) await subscription.acknowledge([id]);

    arrivals.forEach(send);
    deliver(3, section('next'));

    expect(textOf(await subscription.receive(never))).toBe('aabbbc');
  });

  it('makes a Shared consumer subscribe again if the broker withholds the end of its redelivery', async () => {
    const { deliver, settled, clock, subscription, all } = await start({ type: 'shared' });
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    await subscription.receive(never);
    deliver(0, abc(0), { redeliveryCount: 1 });
    await settled();

    await clock.advanceBy(5_000);
    await settled();

    expect(all('CLOSE_CONSUMER')).toHaveLength(1);
  });
});

describe('on Shared, a consumer subscribes again', () => {
  it.each([
    ['a redelivered message lacks its end', [0, 1], 1],
    ['a message lacks a chunk in the middle', [0, 2], 0],
  ])('within 5 s if %s, and then delivers it', async (_, indexes, redeliveryCount) => {
    const { deliver, settled, clock, server, subscription, lines } = await start({ type: 'shared' });
    for (const index of indexes) deliver(index, abc(index), { redeliveryCount });
    await settled();

    await clock.advanceBy(5_000);
    await reconnected(server, clock);
    await settled();
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));

    expect(textOf(await subscription.receive(never))).toBe('aabbbc');
    // The broker may route the whole message to the closed consumer.
    const beforeClose = server.received[server.received.findIndex(({ name }) => name === 'CLOSE_CONSUMER') - 1];
    expect(beforeClose).toMatchObject({ name: 'FLOW', body: { messagePermits: 10_000 } });
    expect(lines[0]).toMatchObject({
      level: 'warn',
      text: expect.stringMatching(/2 of 3 chunks arrived; subscribing/),
    });
  });

  it.each([
    ['closed', 'u', 2],
    ['closed', 'another', 2],
    ['new', 'u', 1],
  ])('for a redelivery only if the message went to the closed consumer (%s, %s)', async (receiver, uuid, closes) => {
    const { deliver, settled, clock, server, subscription, all, consumerIds } = await start({ type: 'shared' });
    deliver(0, abc(0), { redeliveryCount: 1 });
    await settled();
    await clock.advanceBy(5_000);
    await reconnected(server, clock);
    await settled();
    const consumerId = consumerIds()[receiver === 'closed' ? 0 : 1]!;
    [0, 1, 2].forEach((index) => deliver(index, abc(index, {}, uuid), { consumerId }));

    await subscription.redeliver([(await subscription.receive(never))!.id]);
    await settled();

    expect(all('CLOSE_CONSUMER')).toHaveLength(closes);
  });

  it('once before it delivers an unfinished message as unreadable', async () => {
    const { deliver, settled, clock, server, subscription, all } = await start({
      type: 'shared',
      deliverUnreadable: true,
    });
    deliver(0, abc(0));
    await settled();
    await clock.advanceBy(14_999);
    await settled();
    expect(all('CLOSE_CONSUMER')).toEqual([]);

    await clock.advanceBy(1);
    await reconnected(server, clock);
    await settled();
    deliver(0, abc(0));
    await settled();
    await clock.advanceBy(300_000);

    expect((await subscription.receive(never))?.unreadable).toMatch(/1 of 3 chunks arrived/);
    expect(all('CLOSE_CONSUMER')).toHaveLength(1);
  });
});

describe('an incomplete chunked message', () => {
  const options = { maxIncompleteChunkedMessages: 2, expireIncompleteChunksMs: 1_000 };

  it('is evicted with an error log and stays unacknowledged when the limit on incomplete messages is exceeded', async () => {
    const { deliver, settled, all, lines } = await start(options);
    ['a', 'b', 'c'].forEach((uuid, entry) => deliver(entry, abc(0, {}, uuid)));
    await settled();

    expect(all('ACK')).toEqual([]);
    const reason = /entry 1:0 of .* stays unacknowledged .* 1 of 3 chunks arrived, and more than 2 messages/;
    expect(lines).toMatchObject([{ level: 'error', text: expect.stringMatching(reason) }]);
  });

  it('that was evicted is requested again when its last chunk arrives, and is delivered with a redelivery count of 0', async () => {
    const { deliver, subscription, server } = await start(options);
    ['a', 'b', 'c'].forEach((uuid, entry) => deliver(entry, abc(0, {}, uuid)));
    deliver(3, abc(1, {}, 'a'));
    deliver(4, abc(2, {}, 'a'));
    const asked = await server.command('REDELIVER_UNACKNOWLEDGED_MESSAGES');
    deliver(0, abc(0, {}, 'a'), { redeliveryCount: 1 });
    deliver(3, abc(1, {}, 'a'), { redeliveryCount: 1 });
    deliver(4, abc(2, {}, 'a'), { redeliveryCount: 1 });

    expect(entries(asked.messageIds)).toEqual([0, 3, 4]);
    expect(await subscription.receive(never)).toMatchObject({ payload: Buffer.from('aabbbc'), redeliveryCount: 0 });
  });

  it('expires exactly when no chunk has arrived for expireIncompleteChunksMs', async () => {
    const { deliver, settled, clock, lines, all } = await start(options);
    deliver(0, abc(0));
    await settled();
    await clock.advanceBy(999);
    deliver(1, abc(1));
    await settled();
    await clock.advanceBy(999);
    await settled();
    expect(lines).toEqual([]);
    await clock.advanceBy(1);

    expect(lines).toMatchObject([
      { text: expect.stringMatching(/2 of 3 chunks arrived, and no more followed within 1000 ms/) },
    ]);
    expect(all('ACK')).toEqual([]);
  });

  it('does not expire while the subscription is paused', async () => {
    const { deliver, settled, clock, lines, subscription } = await start({ ...options, prefetch: 2 });
    await settled();
    subscription.pause();
    deliver(0, abc(0));
    deliver(1, section('x'));
    await settled();
    // The server speaks once a second. Otherwise the client reports a stall if virtual time outruns the socket.
    for (let second = 0; second < 10; second++) {
      await clock.advanceBy(1_000);
      await settled();
    }
    expect(lines).toEqual([]);
    subscription.resume();
    await settled();
    deliver(2, abc(1));
    deliver(3, abc(2));

    expect(await receiveTexts(subscription, 2)).toEqual(['x', 'aabbbc']);
  });

  it('is acknowledged on expiry if it duplicates an acknowledged message', async () => {
    const { deliver, subscription, server, clock, settled, lines, all } = await start(options);
    [0, 1, 2].forEach((index) => deliver(index, abc(index)));
    await subscription.acknowledge([(await subscription.receive(never))!.id]);
    deliver(3, abc(0));
    deliver(4, abc(1));
    await settled();
    await clock.advanceBy(1_000);
    await server.command('ACK', 2);

    expect(entries(all('ACK')[1]?.messageId)).toEqual([3, 4]);
    expect(lines).toEqual([]);
  });

  it('has its expiry timer cancelled on close', async () => {
    const { deliver, settled, clock, subscription } = await start(options);
    deliver(0, abc(0));
    await settled();
    expect(clock.pendingTimers).toContain(1_000);
    await subscription.close();

    expect(clock.pendingTimers).not.toContain(1_000);
  });
});

describe('invalid chunks', () => {
  it.each([
    [
      'of a message above the size limit',
      { totalChunkMsgSize: 2 ** 31 - 1 },
      /2147483647 bytes, but "maxChunkedMessageBytes" is/,
    ],
    [
      'that decompress above the size limit',
      { compression: 2, uncompressedSize: 2 ** 32 - 1 },
      /4294967295 bytes, but "maxChunked/,
    ],
    ['with a negative total size', { totalChunkMsgSize: -5 }, /has 2 bytes, more than the declared total of -5/],
    [
      'larger than their declared total size',
      { totalChunkMsgSize: 1 },
      /has 2 bytes, more than the declared total of 1/,
    ],
    ['with too high a chunk count', { numChunksFromMsg: 2 ** 31 - 1 }, /in 2147483647 chunks; .* at most 10000/],
    ['with an index out of range', { chunkId: 3 }, /chunk 3 of a message in 3 chunks; the zero-based index/],
    ['with a negative index', { chunkId: -1 }, /chunk -1 of a message in 3 chunks; the zero-based index/],
    ['without a uuid', { uuid: '' }, /that has no uuid/],
  ])('%s are logged, stay unacknowledged and return their permit', async (_, more, reason) => {
    const { deliver, subscription, granted, lines, all, settled } = await startSubscription({ prefetch: 1 });
    deliver(0, abc(0, more));
    deliver(1, section('next'));

    expect(textOf(await subscription.receive(never))).toBe('next');
    await settled();
    expect(lines).toMatchObject([{ level: 'error', text: expect.stringMatching(reason) }]);
    expect(all('ACK')).toEqual([]);
    expect(granted()).toBe(3);
  });

  it.each([
    ['more', ['aa', 'bbb', 'cccc'], /more than the 6 bytes/],
    ['less', ['aa', 'bbb', ''], /less than the 6 bytes/],
  ])('that add up to %s than their declared size are not reassembled', async (_, pieces, reason) => {
    const { deliver, subscription, lines } = await startSubscription();
    [0, 1, 2].forEach((index) => deliver(index, chunk('u', pieces, index, { totalChunkMsgSize: 6 })));
    deliver(3, section('next'));

    expect(textOf(await subscription.receive(never))).toBe('next');
    expect(lines).toMatchObject([{ level: 'error', text: expect.stringMatching(reason) }]);
  });

  it('whose chunk count differs from earlier chunks with the same uuid are reassembled as a new message', async () => {
    const { deliver, subscription } = await startSubscription();
    deliver(0, abc(0));
    deliver(1, chunk('u', ['x', 'y'], 0));
    deliver(2, chunk('u', ['x', 'y'], 1));

    expect(textOf(await subscription.receive(never))).toBe('xy');
  });
});

it('a message id with an invalid firstChunk is rejected', async () => {
  const { subscription } = await startSubscription();
  const id = { ledgerId: 1, entryId: 2, partition: -1, batchIndex: -1, batchSize: 0, topic: TOPIC };
  const firstChunk = { ledgerId: 2 ** 60, entryId: 0, partition: -1 };

  await expect(subscription.acknowledge([{ ...id, firstChunk }])).rejects.toMatchObject({ code: 'MESSAGE_ID_INVALID' });
});

describe('chunk options of a consumer', () => {
  it('that are invalid are all reported in one error', async () => {
    const started = startSubscription({
      maxIncompleteChunkedMessages: 0,
      expireIncompleteChunksMs: 0,
      maxChunkedMessageBytes: 1.5,
    });

    await expect(started).rejects.toThrow(
      /"maxIncompleteChunkedMessages" must.*"expireIncompleteChunksMs" must.*"maxChunkedMessageBytes" must/s,
    );
  });
});

it('ids with and without firstChunk identify the same message', () => {
  const id = { ledgerId: 1, entryId: 2, partition: -1, batchIndex: -1, batchSize: 0, topic: 't' };
  const chunked: ReceivedMessage['id'] = { ...id, firstChunk: { ledgerId: 1, entryId: 0, partition: -1 } };

  expect(sameMessageId(id, chunked)).toBe(true);
});

it('the redelivery of a chunked message gets a permit for each chunk, even if those exceed the prefetch', async () => {
  const { deliver, subscription, server } = await start({ type: 'shared', prefetch: 1 });
  const pieces = Array.from({ length: 150 }, () => 'x');
  pieces.forEach((_, index) => deliver(index, chunk('u', pieces, index)));

  await subscription.redeliver([(await subscription.receive(never))!.id]);

  expect(await commandBeforeRedelivery(server)).toMatchObject({ name: 'FLOW', body: { messagePermits: 151 } });
});
