// Key order on the standalone wire consumer (PIP-493): the commands that it sends, and the messages that it delivers or
// returns.
import { describe, expect, it } from 'vitest';
import { exponentialBackoff, type WireConsumerOptions, type WireOptions } from '../../../../../src/wire.js';
import { TOPIC, section, startClient, textOf } from '../../../../support/fakes/scripted-consumer.js';
import type { Script } from '../../../../support/fakes/wire-server.js';
import { cannotKeepOrder, keepsOrder, keyedBatch, start, take, takeAll } from './wire-consumer-order-kit.js';

describe("a consumer's nack that keeps key order", () => {
  it("lets other keys continue, keeps its key in order, and raises only the nacked message's redelivery count (K-55)", async () => {
    const { arrived, subscription, told, received, after, askedBack, deliverNamed } = await start();
    await arrived(['a1', 'b2', 'a3', 'b4', 'a5', 'b6']);
    subscription.negativeAcknowledge(await take(subscription));
    const toldAtOnce = await told();
    const meanwhile = await received();
    await after(5_000);
    deliverNamed('a1', { redeliveryCount: 1 });
    const retry = await take(subscription);
    await subscription.acknowledge([retry.id]);
    for (const name of ['a3', 'a5', 'a7']) deliverNamed(name);

    expect(toldAtOnce).toEqual([[[1], [3, 5]]]);
    expect(meanwhile).toEqual(['b2', 'b4', 'b6']);
    expect(await askedBack()).toEqual([[1]]);
    expect([textOf(retry), retry.redeliveryCount]).toEqual(['a1', 1]);
    const rest = [await take(subscription), await take(subscription), await take(subscription)];
    expect(rest.map((one) => [textOf(one), one.redeliveryCount])).toEqual([
      ['a3', 0],
      ['a5', 0],
      ['a7', 0],
    ]);
    expect(await told()).toHaveLength(1);
  });

  it('is sent immediately, and a redelivery request follows after the backoff (K-41)', async () => {
    const { arrived, subscription, told, askedBack, after } = await start({ negativeAckBackoff: exponentialBackoff() });
    await arrived(['a1'], { redeliveryCount: 2 });
    subscription.negativeAcknowledge(await take(subscription));

    expect(await told()).toEqual([[[1], []]]);
    await after(3_999);
    expect(await askedBack()).toEqual([]);
    await after(1);
    expect(await askedBack()).toEqual([[1]]);
  });

  it('is sent before the redelivery request when the delay is 0 (K-41)', async () => {
    const { arrived, subscription, after, server } = await start({ negativeAckRedeliveryDelayMs: 0 });
    await arrived(['a1']);
    subscription.negativeAcknowledge(await take(subscription));
    await after(0);

    const names = server.received.map(({ name }) => name);
    expect(names.filter((name) => name === 'NEGATIVE_ACK' || name.startsWith('REDELIVER'))).toEqual([
      'NEGATIVE_ACK',
      'REDELIVER_UNACKNOWLEDGED_MESSAGES',
    ]);
  });

  it('is sent after earlier acknowledgements (K-42)', async () => {
    const { arrived, subscription, told, server } = await start();
    await arrived(['b1', 'a2']);
    const [first, second] = await takeAll(subscription);
    const acknowledged = subscription.acknowledge([first!.id]);
    subscription.negativeAcknowledge(second!);
    await acknowledged;

    expect(await told()).toEqual([[[2], []]]);
    const names = server.received.map(({ name }) => name).filter((name) => name.endsWith('ACK'));
    expect(names).toEqual(['ACK', 'NEGATIVE_ACK']);
  });

  it('is sent only once and logs no error if the broker ignores it (K-49)', async () => {
    const { arrived, subscription, told, askedBack, after, lines } = await start();
    await arrived(['a1']);
    subscription.negativeAcknowledge(await take(subscription));
    await after(5_000);

    expect(await told()).toEqual([[[1], []]]);
    expect(await askedBack()).toEqual([[1]]);
    expect(lines.filter(({ level }) => level !== 'debug' && level !== 'info')).toEqual([]);
  });
});

describe('K-40: a nack is unordered and does not block its key', () => {
  it.each<[string, Partial<WireConsumerOptions>, Script, Partial<WireOptions>]>([
    ['when orderedNegativeAck is disabled', { orderedNegativeAck: 'disabled' }, {}, {}],
    ['on Shared', { type: 'shared' }, {}, {}],
    ['on a broker without support', {}, { CONNECT: cannotKeepOrder }, {}],
    ['on a client without the option', {}, { CONNECT: keepsOrder }, { experimentalOrderedNegativeAck: false }],
  ])('%s', async (_, options, script, client) => {
    const { arrived, subscription, told, received, askedBack, after } = await start(options, script, client);
    await arrived(['a1', 'a2']);
    subscription.negativeAcknowledge(await take(subscription));

    expect(await received()).toEqual(['a2']);
    await after(5_000);
    expect(await told()).toEqual([]);
    expect(await askedBack()).toEqual([[1]]);
  });

  it('when only an id is nacked (K-48)', async () => {
    const { arrived, subscription, told, received, askedBack, after } = await start();
    await arrived(['a1', 'a2']);
    subscription.negativeAcknowledgeId((await take(subscription)).id);

    expect(await received()).toEqual(['a2']);
    await after(5_000);
    expect(await told()).toEqual([]);
    expect(await askedBack()).toEqual([[1]]);
  });

  it('for a message without a key or a chunked message (K-43)', async () => {
    const { deliver, subscription, told, settled, received } = await start();
    const chunk = { uuid: 'u', numChunksFromMsg: 2, totalChunkMsgSize: 2, partitionKey: 'a' };
    deliver(1, section('x'));
    deliver(2, section('y', { ...chunk, chunkId: 0 }));
    deliver(3, section('z', { ...chunk, chunkId: 1 }));
    deliver(4, section('later', { partitionKey: 'a' }));
    await settled();
    subscription.negativeAcknowledge(await take(subscription));
    subscription.negativeAcknowledge(await take(subscription));

    expect(await received()).toEqual(['later']);
    expect(await told()).toEqual([]);
  });
});

describe('K-43: the message key that an ordered nack blocks', () => {
  it('is the ordering key when there is one', async () => {
    const { deliver, subscription, told, received, settled } = await start();
    const keyed = (orderingKey: string, partitionKey: string) => ({
      orderingKey: Buffer.from(orderingKey),
      partitionKey,
    });
    deliver(1, section('first', keyed('x', 'same')));
    deliver(2, section('other', keyed('y', 'same')));
    deliver(3, section('behind', keyed('x', 'different')));
    await settled();
    subscription.negativeAcknowledge(await take(subscription));

    expect(await received()).toEqual(['other']);
    expect(await told()).toEqual([[[1], [3]]]);
  });

  it('may be the empty string, and a base64-encoded key counts as the same key as its decoded text', async () => {
    const { deliver, subscription, told, received, settled } = await start();
    deliver(1, section('empty', { partitionKey: '' }));
    deliver(2, section('bytes', { partitionKey: Buffer.from('k').toString('base64'), partitionKeyB64Encoded: true }));
    deliver(3, section('empty too', { partitionKey: '' }));
    deliver(4, section('text', { partitionKey: 'k' }));
    await settled();
    subscription.negativeAcknowledge(await take(subscription));
    subscription.negativeAcknowledge(await take(subscription));

    expect(await received()).toEqual([]);
    expect(await told()).toEqual([
      [[1], [3]],
      [[2], [4]],
    ]);
  });
});

describe('K-44: the receiver queue after an ordered nack', () => {
  it('returns later messages of the key to the broker, even while a receive is pending', async () => {
    const { arrived, subscription, told, deliverNamed } = await start();
    await arrived(['a1']);
    subscription.negativeAcknowledge(await take(subscription));
    const next = take(subscription);
    for (const name of ['a2', 'a3', 'b4']) deliverNamed(name);

    expect(textOf(await next)).toBe('b4');
    expect(await told()).toEqual([
      [[1], []],
      [[], [2]],
      [[], [3]],
    ]);
  });

  it("still delivers the key's earlier messages and the redelivered nacked message, but not later ones", async () => {
    const { arrived, subscription, received } = await start();
    await arrived(['a5']);
    subscription.negativeAcknowledge(await take(subscription));
    await arrived(['a4', 'a5', 'a6']);

    expect(await received()).toEqual(['a4', 'a5']);
  });

  it('delivers the rest of the nacked batch, and returns a later batch of the key to the broker', async () => {
    const { deliver, subscription, told, received, settled } = await start();
    deliver(1, keyedBatch('a', ['x', 'y']));
    deliver(2, keyedBatch('a', ['u', 'v']));
    await settled();
    subscription.negativeAcknowledge(await take(subscription));

    expect(await received()).toEqual(['y']);
    expect(await told()).toEqual([[[1], [2]]]);
  });

  it("withholds the later of a key's two nacked entries until the earlier entry is acknowledged (K-22)", async () => {
    const { deliver, arrived, subscription, told, received, settled, all } = await start();
    await arrived(['a1']);
    deliver(2, keyedBatch('a', ['x', 'y']));
    await settled();
    const first = await take(subscription);
    const second = await take(subscription);
    subscription.negativeAcknowledge(second);
    subscription.negativeAcknowledge(first);
    const toldFirst = await told();
    const meanwhile = await received();
    await subscription.acknowledge([first.id]);
    deliver(2, keyedBatch('a', ['x', 'y']));

    expect(toldFirst).toEqual([
      [[2], []],
      [[1], [2]],
    ]);
    expect(all('NEGATIVE_ACK')[0]?.negativeAcked).toMatchObject([{ batchIndex: 0, ackSet: [0b11n] }]);
    expect(meanwhile).toEqual([]);
    expect(await received()).toEqual(['x', 'y']);
  });

  it('lists a second nacked entry of the key only as nacked in NEGATIVE_ACK, not also as returned to the broker (K-22)', async () => {
    const { deliver, arrived, subscription, told, settled } = await start();
    await arrived(['a1']);
    deliver(2, keyedBatch('a', ['x', 'y']));
    await settled();
    const [first, x] = await takeAll(subscription);
    subscription.negativeAcknowledge(first!);
    await subscription.redeliver([x!.id]);
    deliver(2, keyedBatch('a', ['x', 'y']), { redeliveryCount: 1 });
    await settled();
    subscription.negativeAcknowledge(x!);

    expect(await told()).toEqual([
      [[1], []],
      [[2], []],
    ]);
  });

  it('blocks a key only on the topic or partition of the nacked message', async () => {
    const topics = [TOPIC, `${TOPIC}2`];
    const script: Script = {
      PARTITIONED_METADATA: ({ requestId, topic }, peer) =>
        peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: topic === TOPIC ? 2 : 0, response: 0 }),
    };
    const { all, deliverNamed, subscription, told, received, settled } = await start({ topics }, script);
    const [one = 0, two = 0, three = 0] = all('SUBSCRIBE').map(({ consumerId }) => consumerId);
    deliverNamed('a1', { consumerId: one });
    deliverNamed('a2', { consumerId: two });
    deliverNamed('a3', { consumerId: three });
    deliverNamed('a4', { consumerId: one });
    await settled();
    subscription.negativeAcknowledge(await take(subscription));

    expect(await received()).toEqual(['a2', 'a3']);
    expect(await told()).toEqual([[[1], [4]]]);
    expect(all('NEGATIVE_ACK')[0]?.consumerId).toBe(one);
  });
});

describe('K-45: a prefetched message handed back to the broker after a nack of its key', () => {
  it('frees its flow permit exactly once', async () => {
    const { arrived, subscription, granted, received, settled } = await start({ prefetch: 4 });
    await arrived(['a1', 'a2', 'a3', 'b4']);
    subscription.negativeAcknowledge(await take(subscription));
    await arrived(['a5']);
    await received();
    await settled();

    // Five came, and four more may: a grant for each that is not in the client any more.
    expect(granted()).toBe(4 + 5);
  });

  it('is not requested again by the ack timeout, even if part of its batch was already received', async () => {
    const { deliver, arrived, subscription, askedBack, after, settled } = await start({
      ackTimeoutMs: 1_000,
      negativeAckRedeliveryDelayMs: 60_000,
    });
    await arrived(['a1']);
    deliver(2, keyedBatch('a', ['x', 'y']));
    await settled();
    const first = await take(subscription);
    await take(subscription);
    subscription.negativeAcknowledge(first);
    await arrived(['a3']);
    await takeAll(subscription);
    await after(10_000);

    expect(await askedBack()).toEqual([]);
  });
});

describe('the orderedNegativeAck option (nacks that keep key order)', () => {
  it('set to "required" fails on a broker without support with an error that names the topic, and rejects invalid modes (K-50)', async () => {
    const { client } = await startClient({ CONNECT: cannotKeepOrder }, { experimentalOrderedNegativeAck: true });
    const asked = { topics: [TOPIC], subscription: 's', type: 'key-shared', orderedNegativeAck: 'required' } as const;

    await expect(client.subscribe(asked)).rejects.toMatchObject({
      ...{ code: 'NOT_SUPPORTED', message: expect.stringContaining(TOPIC) as unknown },
    });
    await expect(client.subscribe({ ...asked, type: 'shared' })).rejects.toThrow(
      /only be "required" with the type "key-shared"/,
    );
    await expect(client.subscribe({ ...asked, orderedNegativeAck: 'never' as never })).rejects.toThrow(
      /"orderedNegativeAck" must be one of/,
    );
  });

  it('defaults to best-effort when the client has experimentalOrderedNegativeAck set', async () => {
    const { client, subscription } = await start();
    const states: unknown[] = [];
    subscription.onState(({ orderedNegativeAck }) => states.push(orderedNegativeAck));
    expect(client.speaksOrderedNegativeAck).toBe(true);
    expect(states).toEqual([true]);
  });
});
