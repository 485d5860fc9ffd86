// The receipts of messages that share an entry, and the memory of its frame, which is used again once it has its receipt.
import { beforeEach, describe, expect, it } from 'vitest';
import { TransportError } from '../../../../../src/core/base/errors.js';
import { PendingReceipts } from '../../../../../src/pulsar/client/producer/pending-receipts.js';
import { allocateFrame, freeFrameMemory } from '../../../../../src/pulsar/client/protocol/frame-memory.js';
import { SERVER_ERROR_NUMBERS } from '../../../../../src/pulsar/client/network/server-errors.js';
import { WireClient, type WirePublisherOptions } from '../../../../../src/wire.js';
import { WireServer, type Script } from '../../../../support/fakes/wire-server.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';

const place = { ledgerId: 7, entryId: 3, partition: 2, topic: 't' };
const LARGE = 100_000;
/** More than are ever kept. */
const MANY = 100;
async function publisherOf(script: Script, options: WirePublisherOptions = {}) {
  const connected: Script = {
    CONNECT: (_, peer) =>
      peer.send('CONNECTED', { serverVersion: 'scripted', protocolVersion: 19, maxMessageSize: LARGE + 1_000 }),
  };
  const server = closedAfterTest(await WireServer.start({ ...connected, ...script }));
  const client = closedAfterTest(new WireClient({ serviceUrl: server.url, random: () => 0.5, reconnectMinMs: 1 }));
  return client.publisher('persistent://public/default/t', options);
}

describe('the publish results of the messages in one entry', () => {
  it('give each message its batch index in publish order', async () => {
    const receipts = new PendingReceipts(0);
    const promises = [0, 1, 2].map(() => receipts.add(10, undefined));

    receipts.resolveAll(place);

    const ids = await Promise.all(promises);
    expect(ids).toEqual([0, 1, 2].map((batchIndex) => ({ ...place, batchIndex, batchSize: 3 })));
    expect(receipts).toMatchObject({ count: 3, bytes: 30 });
  });

  it('have no batch index for a single message', async () => {
    const receipts = new PendingReceipts(0);
    const promise = receipts.add(10, undefined);

    receipts.resolveAll(place);

    await expect(promise).resolves.toEqual({ ...place, batchIndex: -1, batchSize: 0 });
  });

  it('are all rejected with the same error when the entry fails', async () => {
    const receipts = new PendingReceipts(0);
    const promises = [0, 1].map(() => receipts.add(10, undefined));
    const error = new TransportError('CALL_TIMED_OUT', 'too late', { retriable: true });

    receipts.rejectAll(error);

    const settled = await Promise.allSettled(promises);
    expect(settled).toEqual([0, 1].map(() => ({ status: 'rejected', reason: error })));
  });

  it('are independent once an oversized batch is split: one half can fail while the other succeeds', async () => {
    const publisher = await publisherOf(
      {
        SEND: ({ producerId, sequenceId }, peer) => {
          const error = { error: SERVER_ERROR_NUMBERS.notAllowed, message: 'not this one' };
          if (sequenceId === 0) peer.send('SEND_ERROR', { producerId, sequenceId, ...error });
          else peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 7, entryId: 1 } });
        },
      },
      { batching: { maxBytes: 1_000_000 } },
    );
    const message = { payload: Buffer.alloc(LARGE / 3), properties: {} };

    const settled = await Promise.allSettled([0, 1, 2, 3].map((id) => publisher.publish(message, id)));

    expect(settled).toMatchObject([
      { status: 'rejected', reason: { code: 'NOT_ALLOWED' } },
      { status: 'rejected', reason: { code: 'NOT_ALLOWED' } },
      { status: 'fulfilled', value: { entryId: 1, batchIndex: 0, batchSize: 2 } },
      { status: 'fulfilled', value: { entryId: 1, batchIndex: 1, batchSize: 2 } },
    ]);
  });
});

describe('a pooled buffer for outgoing frames', () => {
  beforeEach(() => {
    for (let i = 0; i < MANY; i++) allocateFrame(LARGE);
  });

  it('is reused only after it is freed', () => {
    const first = allocateFrame(LARGE);
    const second = allocateFrame(LARGE);
    expect(second.buffer).not.toBe(first.buffer);

    freeFrameMemory(first);

    expect(allocateFrame(LARGE + 1).buffer).toBe(first.buffer);
    expect(allocateFrame(LARGE).buffer).not.toBe(first.buffer);
  });

  it('has the requested length, even outside the pooled sizes', () => {
    for (const bytes of [10, LARGE, 10 * LARGE]) {
      const memory = allocateFrame(bytes);
      freeFrameMemory(memory);
      expect(memory).toHaveLength(bytes);
    }
    expect(allocateFrame(10 * LARGE)).toHaveLength(10 * LARGE);
  });

  it('is not reused if the pool of freed buffers is already full', () => {
    const frames = Array.from({ length: MANY }, () => allocateFrame(LARGE));
    for (const frame of frames) freeFrameMemory(frame);
    const buffers = new Set(frames.map(({ buffer }) => buffer));

    const again = Array.from({ length: MANY }, () => allocateFrame(LARGE)).filter(({ buffer }) => buffers.has(buffer));

    expect(again.length).toBeGreaterThan(0);
    expect(again.length).toBeLessThan(MANY);
  });

  /** Memory that was never used here may hold what another test left in it: each message has a mark of its own. */
  let marks = 0;
  function marked() {
    const mark = Buffer.from(`the payload of frame ${++marks}, which was sent`);
    const payload = Buffer.alloc(LARGE);
    mark.copy(payload, LARGE / 2);
    return { mark, message: { payload, properties: {} } };
  }

  it("is freed when its entry's receipt arrives", async () => {
    const publisher = await publisherOf({}, { batching: false });
    const { mark, message } = marked();

    await publisher.publish(message, 0);

    expect(allocateFrame(LARGE).includes(mark)).toBe(true);
  });

  it('is not freed after a resend, because the old socket may still read it', async () => {
    let sends = 0;
    const publisher = await publisherOf(
      {
        SEND: ({ producerId, sequenceId }, peer) => {
          sends += 1;
          if (sends === 1) peer.cut();
          else peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: 1 } });
        },
      },
      { batching: false },
    );
    const { mark, message } = marked();

    await publisher.publish(message, 0);

    expect(sends).toBe(2);
    expect(allocateFrame(LARGE).includes(mark)).toBe(false);
  });

  it('is not returned to the pool if its message reuses the sequence id of a failed publish', async () => {
    let sends = 0;
    const publisher = await publisherOf(
      {
        SEND: ({ producerId, sequenceId }, peer) => {
          sends += 1;
          if (sends === 1) {
            peer.send('SEND_ERROR', { producerId, sequenceId, error: SERVER_ERROR_NUMBERS.notAllowed, message: '' });
          } else peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: sequenceId } });
        },
      },
      { batching: false },
    );
    await publisher.publish(marked().message, 0).catch(() => undefined);

    const again = marked();
    await publisher.publish(again.message, 0);
    expect(allocateFrame(LARGE).includes(again.mark)).toBe(false);

    const next = marked();
    await publisher.publish(next.message, 1);
    expect(allocateFrame(LARGE).includes(next.mark)).toBe(true);
  });
});
