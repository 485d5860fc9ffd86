// Which messages share an entry, in which order entries leave, and which partition they go to.
import { describe, expect, it } from 'vitest';
import * as fc from 'fast-check';
import type { EncodedMessage } from '../../../../../src/core/message/message.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';
import { Batcher } from '../../../../../src/pulsar/client/producer/batcher.js';
import {
  batchSequenceId,
  encodeBatch,
  encodeUnbatchedMessage,
} from '../../../../../src/pulsar/client/producer/entry-encoder.js';
import { OutgoingBatch } from '../../../../../src/pulsar/client/producer/outgoing-batch.js';
import { MessageRouting } from '../../../../../src/pulsar/client/producer/message-routing.js';
import { sizeOf, type PendingMessage } from '../../../../../src/pulsar/client/producer/pending-message.js';
import { decodeBatch } from '../../../../../src/pulsar/client/protocol/batch.js';
import { decompress, loadCodec } from '../../../../../src/pulsar/client/protocol/compression.js';
import { decodeEntry, decodeFrame, type Entry } from '../../../../../src/pulsar/client/protocol/frames.js';
import { COMPRESSION_NUMBERS } from '../../../../../src/pulsar/client/protocol/message-metadata.js';
import type { ResolvedBatching } from '../../../../../src/core/message/producer-options.js';

const plain: EncodedMessage = { payload: Buffer.from('hello'), properties: {} };

function pending(sequenceId: number, message: Partial<EncodedMessage> = {}): PendingMessage {
  const whole = { ...plain, ...message };
  return { message: whole, sequenceId, bytes: sizeOf(whole), publishedAtMs: 0 };
}

function batchOf(messages: readonly PendingMessage[]): OutgoingBatch {
  const batch = new OutgoingBatch(0);
  for (const message of messages) void batch.add(message);
  return batch;
}

/** The sequence ids of its messages, as they are written. */
function idsOf(batch: OutgoingBatch): number[] {
  if (batch.size === 1) return [batch.lowestSequenceId];
  return decodeBatch(batch.payload(), batch.size).map(({ metadata }) => metadata.sequenceId ?? -1);
}

/** A batcher, and the sequence ids of the entries that it sent. */
function batcher(options: Partial<ResolvedBatching> = {}) {
  const sent: number[][] = [];
  const all = { maxMessages: 1_000, maxBytes: 100_000, maxDelayMs: 0, byKey: false, ...options };
  const send = (batch: OutgoingBatch) => sent.push(idsOf(batch));
  const clock = new FakeClock();
  return { batches: new Batcher(all, clock, (flushed) => flushed.forEach(send)), sent, clock };
}

describe('a batch is sent', () => {
  it('at the end of the event loop turn when there is no delay', async () => {
    const { batches, sent, clock } = batcher();
    for (const id of [0, 1, 2]) void batches.add(pending(id));
    expect(sent).toEqual([]);

    await clock.advanceBy(0);

    expect(sent).toEqual([[0, 1, 2]]);
  });

  it('maxDelayMs after its own first message', async () => {
    const { batches, sent, clock } = batcher({ maxMessages: 2, maxDelayMs: 10 });
    void batches.add(pending(0));
    void batches.add(pending(1));
    await clock.advanceBy(6);
    void batches.add(pending(2));

    await clock.advanceBy(9);
    expect(sent).toEqual([[0, 1]]);
    await clock.advanceBy(1);

    expect(sent).toEqual([[0, 1], [2]]);
  });

  it('when it reaches maxMessages', () => {
    const { batches, sent } = batcher({ maxMessages: 2 });

    for (const id of [0, 1, 2, 3, 4]) void batches.add(pending(id));

    expect(sent).toEqual([
      [0, 1],
      [2, 3],
    ]);
  });

  it('before a message that would exceed maxBytes', () => {
    const payload = Buffer.alloc(400);
    const { batches, sent } = batcher({ maxBytes: 1_000 });

    for (const id of [0, 1, 2]) void batches.add(pending(id, { payload }));

    expect(sent).toEqual([[0, 1]]);
  });
});

describe('a message is sent unbatched, after the current batch,', () => {
  it('if it is delayed', () => {
    const { batches, sent } = batcher();
    void batches.add(pending(0));

    void batches.add(pending(1, { deliverAtMs: 1 }));

    expect(sent).toEqual([[0], [1]]);
  });

  it('if its sequence id is not higher than all earlier ones, so it may be a duplicate (G-01)', () => {
    const { batches, sent } = batcher();
    batches.setLastSequenceId(10);

    for (const id of [11, 12, 11, 10, 13]) void batches.add(pending(id));
    batches.flush();

    expect(sent).toEqual([[11, 12], [11], [10], [13]]);
  });

  it('if it exceeds the batch size limit', () => {
    const { batches, sent } = batcher({ maxBytes: 1_000 });

    void batches.add(pending(0, { payload: Buffer.alloc(1_001) }));

    expect(sent).toEqual([[0]]);
  });
});

describe('key-based batches', () => {
  it('are sent in order of their highest sequence ids, as deduplication requires (G-02)', () => {
    const { batches, sent } = batcher({ byKey: true });
    for (const [id, key] of ['A', 'B', 'B', 'A', 'C'].entries()) void batches.add(pending(id, { key }));

    batches.flush();

    expect(sent).toEqual([[1, 2], [0, 3], [4]]);
  });

  it('are separate for a string key, a binary key, an ordering key, an empty key and no key', () => {
    const { batches, sent } = batcher({ byKey: true });
    const k = Buffer.from('k');
    const keys: Partial<EncodedMessage>[] = [{ key: 'k' }, { key: k }, { orderingKey: k }, {}, { key: '' }];
    for (const [id, message] of keys.entries()) void batches.add(pending(id, message));

    batches.flush();

    expect(sent).toHaveLength(keys.length);
  });

  it('lose no messages on a deduplicating broker, for any keys', async () => {
    await fc.assert(
      fc.property(fc.array(fc.constantFrom('a', 'b', 'c', undefined), { maxLength: 40 }), fc.nat(12), (keys, max) => {
        let highest = -1;
        const stored: number[] = [];
        const send = (batch: OutgoingBatch): void => {
          const id = batchSequenceId(batch, true);
          if (id <= highest) return;
          highest = id;
          stored.push(...idsOf(batch));
        };
        const options = { maxMessages: max + 1, maxBytes: 100_000, maxDelayMs: 0, byKey: true };
        const batches = new Batcher(options, new FakeClock(), (flushed) => flushed.forEach(send));
        for (const [id, key] of keys.entries()) void batches.add(pending(id, { key }));
        batches.flush();

        expect(stored.sort((a, b) => a - b)).toEqual(keys.map((_, id) => id));
      }),
      { seed: 1 },
    );
  });
});

describe('an encoded entry', () => {
  const origin = { producerId: 1, producerName: 'p', publishTimeMs: 5 };
  const entryOf = (frame: Buffer) => {
    const { command, payload } = decodeFrame(frame.subarray(4));
    return { send: command?.body, ...(decodeEntry(payload) as Entry) };
  };

  it('of a batch has its lowest and highest sequence ids', () => {
    const { send, metadata } = entryOf(encodeBatch(batchOf([pending(3), pending(7)]), false, origin));

    expect(send).toMatchObject({ sequenceId: 3, highestSequenceId: 7, numMessages: 2 });
    expect(metadata).toMatchObject({ sequenceId: 3, highestSequenceId: 7, numMessagesInBatch: 2 });
  });

  it('a key-based batch carries its key, and its highest sequence id in the sequenceId field (G-02)', () => {
    const messages = [pending(3, { key: 'k' }), pending(7, { key: 'k' })];
    const { send, metadata } = entryOf(encodeBatch(batchOf(messages), true, origin));

    expect(send).toMatchObject({ sequenceId: 7, numMessages: 2 });
    expect(send).not.toHaveProperty('highestSequenceId');
    expect(metadata).toMatchObject({ sequenceId: 7, partitionKey: 'k' });
    expect(metadata).not.toHaveProperty('highestSequenceId');
  });

  it("of a batch keeps each message's metadata", () => {
    const messages = [
      pending(0, { payload: null, key: Buffer.from([1, 2]) }),
      pending(1, { orderingKey: Buffer.from('o'), eventTimeMs: 9, properties: { length: '1', a: 'ü' } }),
    ];
    const { payload } = entryOf(encodeBatch(batchOf(messages), false, origin));

    expect(decodeBatch(payload, 2)).toMatchObject([
      { metadata: { nullValue: true, partitionKey: 'AQI=', partitionKeyB64Encoded: true, sequenceId: 0 } },
      {
        metadata: {
          eventTime: 9,
          sequenceId: 1,
          properties: [
            { key: 'length', value: '1' },
            { key: 'a', value: 'ü' },
          ],
        },
      },
    ]);
  });

  it('of a batch is unaffected by later changes to the payload buffers', () => {
    const payload = Buffer.from('one');
    const batch = batchOf([pending(0, { payload }), pending(1, { payload })]);
    payload.write('two');

    const { payload: stored } = entryOf(encodeBatch(batch, false, origin));

    expect(batch.firstMessage.payload).toEqual(Buffer.from('one'));
    expect(
      decodeBatch(stored, 2).map(({ payloadStart, payloadEnd }) => stored.toString('utf8', payloadStart, payloadEnd)),
    ).toEqual(['one', 'one']);
  });

  it("of an oversized batch is split in two, keeping each message's fields", () => {
    const messages: Partial<EncodedMessage>[] = [
      { payload: Buffer.from('a'), key: 'k' },
      { payload: null, key: Buffer.from([1]) },
      { properties: { name: 'value' }, eventTimeMs: 7, orderingKey: Buffer.from('o') },
    ];
    const [one, other] = batchOf(messages.map((message, id) => pending(id + 5, message))).splitInHalf();

    expect([idsOf(one), idsOf(other)]).toEqual([[5], [6, 7]]);
    expect(one.firstMessage).toMatchObject({ payload: Buffer.from('a'), key: 'k' });
    expect(other.firstMessage).toMatchObject({ payload: null, key: Buffer.from([1]) });
    const [, last] = decodeBatch(other.payload(), 2);
    expect(last?.metadata).toMatchObject({ eventTime: 7, orderingKey: Buffer.from('o') });
    expect(last?.metadata.properties).toEqual([{ key: 'name', value: 'value' }]);
    expect(one.receipts.bytes + other.receipts.bytes).toBe(
      messages.reduce((sum, message, id) => sum + pending(id, message).bytes, 0),
    );
  });

  it('a batch omits a message that throws during encoding, and still contains the other messages', () => {
    const { batches, sent } = batcher();
    void batches.add(pending(0));

    expect(() => batches.add(pending(1, { key: { length: 1 } as unknown as string }))).toThrow(TypeError);
    void batches.add(pending(2));
    batches.flush();

    expect(sent).toEqual([[0, 2]]);
  });

  it('is compressed as a whole', async () => {
    const codec = await loadCodec(COMPRESSION_NUMBERS.lz4);
    const compression = { number: COMPRESSION_NUMBERS.lz4, codec };
    const payload = Buffer.alloc(1_000, 'x');
    const batch = batchOf([pending(0, { payload }), pending(1, { payload })]);
    const frame = encodeBatch(batch, false, { ...origin, compression });
    const { metadata, payload: stored } = entryOf(frame);

    const whole = decompress(codec, stored, metadata.uncompressedSize ?? 0);

    expect(metadata.compression).toBe(COMPRESSION_NUMBERS.lz4);
    expect(
      decodeBatch(whole, 2).map(({ payloadStart, payloadEnd }) => whole.subarray(payloadStart, payloadEnd)),
    ).toEqual([payload, payload]);
  });

  it('stays uncompressed if compression does not make it smaller', async () => {
    const compression = { number: COMPRESSION_NUMBERS.zlib, codec: await loadCodec(COMPRESSION_NUMBERS.zlib) };
    const { metadata, payload } = entryOf(encodeUnbatchedMessage(plain, 0, { ...origin, compression }));

    expect(metadata).not.toHaveProperty('compression');
    expect(payload.toString()).toBe('hello');
  });
});

describe('partition routing', () => {
  const partitions = [0, 1, 2, 3].map((index) => ({ index, batchesSent: 0 }));
  const routing = (options: Partial<ConstructorParameters<typeof MessageRouting>[1]> = {}, random = 0) =>
    new MessageRouting(partitions, { routing: 'round-robin', keyHash: 'java', ...options }, () => random);

  it.each([
    ['java', 'key-1', 101943363 % 4],
    ['java', 'abc', 96354 % 4],
    ['murmur3', 'key-1', 414258592 % 4],
    ['murmur3', '日本', 1155135810 % 4],
  ] as const)('with %s routes by the hash of the key %s', (keyHash, key, partition) => {
    expect(routing({ keyHash }).partitionFor({ ...plain, key }).index).toBe(partition);
  });

  it('rotates messages without a key per batch, not per message', () => {
    const own = routing();
    const went: number[] = [];
    for (let i = 0; i < 8; i++) {
      const partition = own.partitionFor(plain);
      went.push(partition.index);
      if (i % 2 === 1) partition.batchesSent += 1;
    }

    expect(went).toEqual([0, 0, 1, 1, 2, 2, 3, 3]);
  });

  it('in single mode sends messages without a key to one random partition', () => {
    const own = routing({ routing: 'single' }, 0.6);

    const went = [0, 1, 2].map(() => own.partitionFor(plain).index);

    expect(went).toEqual([2, 2, 2]);
  });

  it('uses a custom function, and rejects a partition out of range', () => {
    expect(routing({ routing: (_, count) => count - 1 }).partitionFor(plain).index).toBe(3);
    expect(() => routing({ routing: () => 4 }).partitionFor(plain)).toThrow(
      'routing must return a partition from 0 to 3, got 4',
    );
  });
});
