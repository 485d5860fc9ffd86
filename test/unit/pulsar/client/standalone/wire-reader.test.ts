// A reader against a scripted server: its start position on each connection, and the removal of duplicates.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { MessageId } from '../../../../../src/core/message/message-id.js';
import { BatchAcks } from '../../../../../src/pulsar/client/consumer/acks/batch-acks.js';
import { batchSection, never, section, startClient, textOf } from '../../../../support/fakes/scripted-consumer.js';
import { messageFrame, type Peer, type Script, type WireServer } from '../../../../support/fakes/wire-server.js';
import type { WireReaderOptions } from '../../../../../src/wire.js';

const TOPIC = 'persistent://public/default/t';
const PLACE: MessageId = { ledgerId: 1, entryId: 3, partition: -1, batchIndex: -1, batchSize: 0, topic: TOPIC };

/** A topic whose entries 1:0 to 1:`last` are single messages; it sends from where it is asked to, that entry included. */
function topicWith(last: number, more: Script = {}): Script {
  const starts = new Map<number, number>();
  return {
    SUBSCRIBE: ({ requestId, consumerId, startMessageId }, peer) => {
      const { ledgerId, entryId } = startMessageId ?? { ledgerId: -1, entryId: -1 };
      starts.set(consumerId, ledgerId === -1 ? 0 : ledgerId === 1 ? entryId : last + 1);
      peer.send('SUCCESS', { requestId });
    },
    FLOW: ({ consumerId }, peer) => {
      for (let entryId = starts.get(consumerId) ?? 0; entryId <= last; entryId++) deliver(peer, consumerId, entryId);
      starts.set(consumerId, last + 1);
    },
    GET_LAST_MESSAGE_ID: ({ requestId }, peer) => {
      const lastMessageId = last < 0 ? { ledgerId: -1, entryId: -1 } : { ledgerId: 1, entryId: last };
      peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId });
    },
    ...more,
  };
}

function deliver(peer: Peer | undefined, consumerId: number, entryId: number): void {
  const text = section(`${entryId}`, { publishTime: 1_000 + entryId });
  peer?.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId } }, text));
}

async function open(script: Script, options: Partial<WireReaderOptions> = {}) {
  const started = await startClient(script);
  const reader = await started.client.reader({ topic: TOPIC, start: 'earliest', ...options });
  return {
    ...started,
    reader,
    read: async (count: number): Promise<readonly string[]> => {
      const texts: string[] = [];
      while (texts.length < count) texts.push(textOf(await reader.read(never)));
      return texts;
    },
  };
}

const starts = (server: WireServer) =>
  server.received.flatMap(({ name, body }) => (name === 'SUBSCRIBE' ? [body.startMessageId] : []));

describe('a reader', () => {
  it('uses its own non-durable subscription', async () => {
    const { server } = await open(topicWith(0));

    await expect(server.command('SUBSCRIBE')).resolves.toMatchObject({
      durable: false,
      subType: 0,
      subscription: expect.stringMatching(/^pulsework-reader-/) as string,
      startMessageId: { ledgerId: -1, entryId: -1 },
    });
  });

  it('skips the start message by default', async () => {
    const { read } = await open(topicWith(5), { start: PLACE });
    expect(await read(2)).toEqual(['4', '5']);
  });

  it('includes the start message with startInclusive', async () => {
    const { read } = await open(topicWith(5), { start: PLACE, startInclusive: true });
    expect(await read(3)).toEqual(['3', '4', '5']);
  });

  it('skips the messages up to its start index within a batch', async () => {
    const batch: Script = {
      FLOW: ({ consumerId }, peer) => {
        const messageId = { ledgerId: 1, entryId: 3 };
        peer.raw(messageFrame({ consumerId, messageId }, batchSection(['a', 'b', 'c', 'd'])));
      },
    };
    const { read } = await open(topicWith(3, batch), { start: { ...PLACE, batchIndex: 1, batchSize: 4 } });

    expect(await read(2)).toEqual(['c', 'd']);
  });

  it('keeps no acknowledgement state for the batches that it has read', async () => {
    const record = vi.spyOn(BatchAcks.prototype, 'recordReceivedBatch');
    onTestFinished(() => record.mockRestore());
    const batch: Script = {
      FLOW: ({ consumerId }, peer) =>
        peer.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId: 0 } }, batchSection(['a', 'b']))),
    };
    const { read } = await open(topicWith(0, batch));

    expect(await read(2)).toEqual(['a', 'b']);
    expect(record).not.toHaveBeenCalled();
  });

  it('resumes after the last message that it returned, not the last one prefetched', async () => {
    const { read, server } = await open(topicWith(5));
    expect(await read(2)).toEqual(['0', '1']);

    server.peers.at(-1)?.cut();
    await server.command('SUBSCRIBE', 2);

    expect(await read(4)).toEqual(['2', '3', '4', '5']);
    expect(starts(server)).toMatchObject([{ entryId: -1 }, { ledgerId: 1, entryId: 1 }]);
  });

  it('repeats no message if the broker resumes before its position', async () => {
    const script = topicWith(2);
    const { read, server } = await open(script);
    expect(await read(3)).toEqual(['0', '1', '2']);
    Object.assign(script, topicWith(3, { SUBSCRIBE: ({ requestId }, peer) => peer.send('SUCCESS', { requestId }) }));

    server.peers.at(-1)?.cut();

    expect(await read(1)).toEqual(['3']);
  });

  it('returns the messages of a topic that ends before its position after a reconnect', async () => {
    const script = topicWith(5);
    const { read, server } = await open(script, { start: 'latest' });
    Object.assign(script, topicWith(1, { SUBSCRIBE: ({ requestId }, peer) => peer.send('SUCCESS', { requestId }) }));

    server.peers.at(-1)?.cut();

    expect(await read(2)).toEqual(['0', '1']);
  });

  describe('that is sent far more than its prefetch', () => {
    const ALL = Array.from({ length: 20 }, (_, entryId) => `${entryId}`);

    /** The response about the last message follows all 20 entries. */
    async function openFlooded() {
      const opened = await open(topicWith(19), { prefetch: 2 });
      await opened.server.command('FLOW');
      await opened.reader.noteEnd();
      return opened;
    }

    it('decodes the surplus only once its queue is empty', async () => {
      const { reader, read } = await openFlooded();

      const taken = Array.from({ length: 4 }, () => textOf(reader.takePrefetched()));

      expect(taken).toEqual(['0', '1', '2', '']);
      expect(await reader.hasMessageAvailable()).toBe(true);
      expect(await read(17)).toEqual(ALL.slice(3));
      expect(await reader.hasMessageAvailable()).toBe(false);
    });

    it('returns each message once after a disconnect', async () => {
      const { read, server } = await openFlooded();
      const before = await read(5);

      server.peers.at(-1)?.cut();
      await server.command('SUBSCRIBE', 2);

      expect([...before, ...(await read(15))]).toEqual(ALL);
    });
  });

  it('that starts at latest misses nothing published while it is disconnected', async () => {
    const script = topicWith(5);
    const { read, server } = await open(script, { start: 'latest' });
    Object.assign(script, topicWith(7));

    server.peers.at(-1)?.cut();

    expect(await read(2)).toEqual(['6', '7']);
    expect(starts(server).at(-1)).toMatchObject({ ledgerId: 1, entryId: 5 });
  });

  it.each([
    ['incomplete', 2],
    ['prefetched', 3],
  ])('reads a chunked message that began before its position and was %s at a disconnect', async (_, storedAtFirst) => {
    const chunked = { uuid: 'u', numChunksFromMsg: 2, totalChunkMsgSize: 2, uncompressedSize: 2 };
    const chunk = (chunkId: number): Buffer => section(`${chunkId}`, { ...chunked, chunkId });
    const entries = [chunk(0), section('between'), chunk(1), section('after')];
    let stored = storedAtFirst;
    let from = 0;
    const { read, server } = await open({
      SUBSCRIBE: ({ requestId, startMessageId }, peer) => {
        from = Math.max(0, startMessageId?.entryId ?? 0);
        peer.send('SUCCESS', { requestId });
      },
      FLOW: ({ consumerId }, peer) => {
        const frames = entries.map((entry, entryId) =>
          messageFrame({ consumerId, messageId: { ledgerId: 1, entryId } }, entry),
        );
        peer.raw(Buffer.concat(frames.slice(from, stored)));
      },
    });
    expect(await read(1)).toEqual(['between']);

    stored = entries.length;
    server.peers.at(-1)?.cut();
    await server.command('SUBSCRIBE', 2);
    expect(await read(1)).toEqual(['01']);
    expect(await read(1)).toEqual(['after']);

    server.peers.at(-1)?.cut();
    expect(await server.command('SUBSCRIBE', 3)).toMatchObject({ startMessageId: { entryId: 3 } });
  });

  it('that starts at a time seeks to it and skips earlier messages', async () => {
    const { read, server } = await open(topicWith(5), { start: new Date(1_003) });

    await expect(server.command('SEEK')).resolves.toMatchObject({ messagePublishTime: 1_003 });
    expect(await read(3)).toEqual(['3', '4', '5']);
  });

  it('returns no prefetched messages after a forward seek', async () => {
    const { reader, read } = await open(topicWith(5));
    expect(await read(1)).toEqual(['0']);

    await reader.seek({ ...PLACE, entryId: 4 });

    expect(await read(2)).toEqual(['4', '5']);
  });

  it('returns no prefetched messages while a backward seek is in progress', async () => {
    let move = (): void => undefined;
    const hold: Script = { SEEK: ({ requestId }, peer) => (move = () => peer.send('SUCCESS', { requestId })) };
    const { reader, read, server } = await open(topicWith(5, hold));
    expect(await read(3)).toEqual(['0', '1', '2']);

    const moved = reader.seek({ ...PLACE, entryId: 1 });
    await server.command('SEEK');
    const next = reader.read(never);
    move();

    await moved;
    expect(textOf(await next)).toBe('1');
  });

  it('returns no prefetched message to a read that starts just after a seek', async () => {
    const { reader, read, server } = await open(topicWith(5));
    expect(await read(1)).toEqual(['0']);
    server.peers[0]?.send('PING', {});
    await server.command('PONG');

    const [, texts] = await Promise.all([reader.seek({ ...PLACE, entryId: 4 }), read(1)]);

    expect(texts).toEqual(['4']);
  });

  it('keeps its position if the broker rejects a seek', async () => {
    const refuse: Script = {
      SEEK: ({ requestId }, peer) => peer.send('ERROR', { requestId, error: 22, message: 'no' }),
    };
    const { reader, read } = await open(topicWith(5, refuse));
    expect(await read(1)).toEqual(['0']);

    await expect(reader.seek('latest')).rejects.toMatchObject({ code: 'NOT_ALLOWED' });

    expect(await read(2)).toEqual(['1', '2']);
  });

  it('skips no messages if it is read during a seek that the broker then rejects', async () => {
    let reject = (): void => undefined;
    const hold: Script = {
      SEEK: ({ requestId }, peer) => (reject = () => peer.send('ERROR', { requestId, error: 22, message: 'no' })),
    };
    const { reader, read, server } = await open(topicWith(2, hold));
    expect(await read(1)).toEqual(['0']);

    const moved = reader.seek('earliest');
    await server.command('SEEK');
    const next = read(1);
    reject();
    await expect(moved).rejects.toMatchObject({ code: 'NOT_ALLOWED' });
    deliver(server.peers[0], (await server.command('SUBSCRIBE')).consumerId, 3);

    expect(await next).toEqual(['1']);
  });

  it('ends at the target of the second of two overlapping seeks if the broker rejects the first', async () => {
    let seekCount = 0;
    const rejectFirst: Script = {
      SEEK: ({ requestId }, peer) =>
        ++seekCount === 1
          ? peer.send('ERROR', { requestId, error: 22, message: 'no' })
          : peer.send('SUCCESS', { requestId }),
    };
    const { reader, read } = await open(topicWith(5, rejectFirst));
    expect(await read(1)).toEqual(['0']);

    const seeks = await Promise.allSettled([4, 2].map((entryId) => reader.seek({ ...PLACE, entryId })));

    expect(seeks.map(({ status }) => status)).toEqual(['rejected', 'fulfilled']);
    expect(await read(2)).toEqual(['2', '3']);
  });

  it('reports whether a message is available', async () => {
    const { reader, read } = await open(topicWith(1));
    expect(await reader.hasMessageAvailable()).toBe(true);
    await read(2);
    expect(await reader.hasMessageAvailable()).toBe(false);

    const empty = await open(topicWith(-1));
    expect(await empty.reader.hasMessageAvailable()).toBe(false);
    const last = await open(topicWith(1), { start: 'latest', startInclusive: true });
    expect(await last.reader.hasMessageAvailable()).toBe(true);
  });

  it.each([
    [5, false],
    [4, true],
  ])('whose start time follows entry %i of 5 reports a message available: %s', async (behind, isAvailable) => {
    const { reader, server } = await open(
      topicWith(5, {
        GET_LAST_MESSAGE_ID: ({ requestId }, peer) => {
          const lastMessageId = { ledgerId: 1, entryId: 5 };
          const consumerMarkDeletePosition = { ledgerId: 1, entryId: behind };
          peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId, consumerMarkDeletePosition });
        },
      }),
      { start: new Date(1_006) },
    );

    expect(await reader.hasMessageAvailable()).toBe(isAvailable);
    server.peers.at(-1)?.cut();
    expect(await server.command('SUBSCRIBE', 3)).toMatchObject({
      startMessageId: { ledgerId: 1, entryId: behind + 1 },
    });
  });

  it('does not ask the broker whether a message is available while one is prefetched', async () => {
    const { reader, read, server } = await open(topicWith(5));
    await read(1);
    server.peers[0]?.send('PING', {});
    await server.command('PONG');

    expect(await reader.hasMessageAvailable()).toBe(true);
    expect(server.received.map(({ name }) => name)).not.toContain('GET_LAST_MESSAGE_ID');
  });

  it('reports no message available after a read has skipped all messages as older than the start time', async () => {
    const { reader } = await open(topicWith(5), { start: new Date(1_006) });
    // A broker that does not say where it begins.
    expect(await reader.hasMessageAvailable()).toBe(true);

    await expect(reader.read(AbortSignal.timeout(50))).resolves.toBeUndefined();

    expect(await reader.hasMessageAvailable()).toBe(false);
  });

  it('resolves a pending read() with undefined when close() is called', async () => {
    const { reader, server } = await open(topicWith(-1));
    const waiting = reader.read(never);

    await reader.close();

    await expect(waiting).resolves.toBeUndefined();
    expect(server.received.at(-1)?.name).toBe('CLOSE_CONSUMER');
  });
});

describe('opening a reader fails', () => {
  it('with all invalid options reported together', async () => {
    const { client } = await startClient();

    await expect(
      client.reader({ topic: '', start: 'middle' as never, prefetch: 0, startInclusive: 1 as never }),
    ).rejects.toMatchObject({ problems: { length: 4 } });
  });

  it('if the start id belongs to another topic or partition', async () => {
    const { client } = await startClient();

    await expect(client.reader({ topic: 'other', start: PLACE })).rejects.toThrow('is a message id from persistent://');
    const start = { ...PLACE, topic: '', partition: 2 };
    await expect(client.reader({ topic: TOPIC, start })).rejects.toThrow('partition 2');
  });

  it('if it starts at a message id on a partitioned topic', async () => {
    const { client, server } = await startClient({
      PARTITIONED_METADATA: ({ requestId }, peer) =>
        peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: 2, response: 0 }),
    });

    await expect(client.reader({ topic: TOPIC, start: PLACE })).rejects.toThrow('is partitioned; set "topic"');
    await vi.waitFor(
      () => expect(server.received.filter(({ name }) => name === 'CLOSE_CONSUMER')).toHaveLength(2),
      60_000,
    );
  });
});
