// Whether a received message may be handled now (K-51, K-52): `acquireForOrderedProcessing` of the wire client's consumers.
import { describe, expect, it } from 'vitest';
import type { WireConsumerOptions, WireOptions } from '../../../../../../src/wire.js';
import { TOPIC, section, startClient, textOf } from '../../../../../support/fakes/scripted-consumer.js';
import type { Script } from '../../../../../support/fakes/wire-server.js';
import { reconnected } from '../../wire-consumer-kit.js';
import { cannotKeepOrder, keepsOrder, keyedBatch, start, take, takeAll } from '../wire-consumer-order-kit.js';

const startAdmitting = (options: Partial<WireConsumerOptions> = {}, script: Script = {}) =>
  start({ orderedProcessingAdmission: true, ...options }, script);

const admitted = { outcome: 'admitted' };
const returned = (reason: string) => ({ outcome: 'returned', reason });

describe('the key order check before processing (acquireForOrderedProcessing, K-51)', () => {
  it('admits the earliest unacknowledged message of each key', async () => {
    const { arrived, subscription, told } = await startAdmitting();
    await arrived(['a1', 'b2', 'a3']);
    const [a1, b2, a3] = await takeAll(subscription);

    expect(subscription.acquireForOrderedProcessing(a1!)).toEqual(admitted);
    expect(subscription.acquireForOrderedProcessing(b2!)).toEqual(admitted);
    await subscription.acknowledge([a1!.id]);
    expect(subscription.acquireForOrderedProcessing(a3!)).toEqual(admitted);
    expect(subscription.acquireForOrderedProcessing(a3!)).toEqual(admitted);
    expect(await told()).toEqual([]);
  });

  it("hands a nacked key's later messages back to the broker once, and allows processing them after the retry is acknowledged", async () => {
    const { arrived, subscription, told, askedBack, after, granted } = await startAdmitting();
    await arrived(['a1', 'a2', 'a3']);
    const [a1, a2, a3] = await takeAll(subscription);
    subscription.acquireForOrderedProcessing(a1!);
    subscription.negativeAcknowledge(a1!);
    expect(subscription.acquireForOrderedProcessing(a2!)).toEqual(returned('key-awaiting-retry'));
    expect(subscription.acquireForOrderedProcessing(a2!)).toEqual(returned('key-awaiting-retry'));
    expect(subscription.acquireForOrderedProcessing(a3!)).toEqual(returned('key-awaiting-retry'));
    await after(5_000);
    await arrived(['a1'], { redeliveryCount: 1 });
    const retry = await take(subscription);
    expect(subscription.acquireForOrderedProcessing(retry)).toEqual(admitted);
    await subscription.acknowledge([retry.id]);
    await arrived(['a2']);

    expect(subscription.acquireForOrderedProcessing(await take(subscription))).toEqual(admitted);
    expect(await told()).toEqual([
      [[1], []],
      [[], [2]],
      [[], [3]],
    ]);
    expect(await askedBack()).toEqual([[1]]);
    // One for each of the five that were received, and none again for those that went back.
    expect(granted()).toBe(10 + 5);
  });

  it('still returns a message to the broker 10 minutes after an earlier message of its key was nacked', async () => {
    const { arrived, subscription, after } = await startAdmitting();
    await arrived(['a1', 'a2']);
    const [a1, a2] = await takeAll(subscription);
    subscription.negativeAcknowledge(a1!);
    await after(600_000);

    expect(subscription.acquireForOrderedProcessing(a2!)).toEqual(returned('key-awaiting-retry'));
  });

  it('returns a message to the broker if an earlier one of its key is unacknowledged, even without a nack', async () => {
    const { arrived, subscription, told } = await startAdmitting();
    await arrived(['a1', 'a2']);
    const [, a2] = await takeAll(subscription);

    expect(subscription.acquireForOrderedProcessing(a2!)).toEqual(returned('earlier-message-unresolved'));
    expect(await told()).toEqual([[[], [2]]]);
  });

  it("admits a batch's messages in index order, and returns a blocked batch to the broker only once", async () => {
    const { deliver, settled, arrived, subscription, told } = await startAdmitting();
    await arrived(['a1']);
    deliver(2, keyedBatch('a', ['x', 'y']));
    await settled();
    const [a1, x, y] = await takeAll(subscription);
    subscription.acquireForOrderedProcessing(a1!);
    const before = [x!, y!, x!].map((one) => subscription.acquireForOrderedProcessing(one).outcome);
    await subscription.acknowledge([a1!.id]);
    deliver(2, keyedBatch('a', ['x', 'y']));
    await settled();
    const [again, last] = await takeAll(subscription);

    expect(before).toEqual(['returned', 'returned', 'returned']);
    expect(await told()).toEqual([[[], [2]]]);
    expect(subscription.acquireForOrderedProcessing(again!)).toEqual(admitted);
    await subscription.acknowledge([again!.id]);
    expect(subscription.acquireForOrderedProcessing(last!)).toEqual(admitted);
  });

  it('does not hand an entry back to the broker again if a nack of an earlier message with the same key already did', async () => {
    const { deliver, settled, arrived, subscription, told } = await startAdmitting();
    await arrived(['a1']);
    deliver(2, keyedBatch('a', ['x', 'y']));
    await settled();
    const a1 = await take(subscription);
    const x = await take(subscription);
    subscription.negativeAcknowledge(a1);

    expect(subscription.acquireForOrderedProcessing(x)).toEqual(returned('key-awaiting-retry'));
    expect(await told()).toEqual([[[1], [2]]]);
  });

  it('cancels the ack timeout of an entry that it returns to the broker', async () => {
    const { deliver, settled, arrived, subscription, askedBack, after } = await startAdmitting({ ackTimeoutMs: 5_000 });
    await arrived(['a1']);
    deliver(2, keyedBatch('a', ['x', 'never asked about']));
    await settled();
    const [a1, x] = await takeAll(subscription);
    subscription.acquireForOrderedProcessing(x!);
    await subscription.acknowledge([a1!.id]);
    await after(60_000);

    expect(await askedBack()).toEqual([]);
  });

  it.each<[string, (world: Awaited<ReturnType<typeof startAdmitting>>) => Promise<unknown>]>([
    ['after its ack timeout', ({ after }) => after(2_000)],
    ['after a redelivery request', async ({ subscription }) => subscription.redeliver([{ ...ID, batchIndex: -1 }])],
    ['after a nack by id', async ({ subscription }) => subscription.negativeAcknowledgeId(ID)],
  ])("returns a key's later messages to the broker while an earlier one awaits a retry %s", async (_, leave) => {
    const world = await startAdmitting({ ackTimeoutMs: 2_000 });
    const { arrived, subscription } = world;
    await arrived(['a1', 'a2']);
    const a1 = await take(subscription);
    subscription.acquireForOrderedProcessing(a1);
    await leave(world);
    const [a2] = await takeAll(subscription);

    expect(subscription.acquireForOrderedProcessing(a2!)).toEqual(returned('key-awaiting-retry'));
    await arrived(['a1'], { redeliveryCount: 1 });
    expect(subscription.acquireForOrderedProcessing(await take(subscription))).toEqual(admitted);
  });

  it("allows processing a key's next message when the broker redelivers it after the key's nacked message was acknowledged", async () => {
    const { arrived, subscription } = await startAdmitting();
    await arrived(['a1', 'a2', 'a3']);
    const a1 = await take(subscription);
    subscription.acquireForOrderedProcessing(a1);
    subscription.negativeAcknowledge(a1);
    await subscription.acknowledge([a1.id]);
    await arrived(['a2']);
    const a2 = await take(subscription);

    expect([textOf(a2), subscription.acquireForOrderedProcessing(a2)]).toEqual(['a2', admitted]);
  });
});

const ID = { ledgerId: 1, entryId: 1, partition: -1, batchIndex: -1, batchSize: 0, topic: TOPIC };

describe('K-52: the key order check before processing (orderedProcessingAdmission)', () => {
  const withOption: Partial<WireOptions> = { experimentalOrderedNegativeAck: true };
  it.each<[string, Partial<WireConsumerOptions>, Partial<WireOptions>, RegExp]>([
    [
      'with ordered nacks disabled',
      { orderedNegativeAck: 'disabled' },
      withOption,
      /"orderedNegativeAck" that is not "disabled"$/,
    ],
    ['without the client option', {}, {}, /not "disabled"; set "experimentalOrderedNegativeAck" on the client$/],
    ['on Shared', { type: 'shared' }, withOption, /"orderedProcessingAdmission" needs the type "key-shared"/],
    [
      'with a non-boolean value',
      { orderedProcessingAdmission: 1 as never },
      withOption,
      /must be true or false|boolean/,
    ],
  ])('is rejected when subscribing %s', async (_, options, client, rule) => {
    const started = await startClient({ CONNECT: keepsOrder }, client);
    const asked = { topics: [TOPIC], subscription: 's', type: 'key-shared', orderedProcessingAdmission: true } as const;

    const opening = started.client.subscribe({ ...asked, ...options });
    await expect(opening).rejects.toMatchObject({ code: 'CONFIGURATION_INVALID' });
    await expect(opening).rejects.toThrow(rule);
    expect(started.server.received).toEqual([]);
  });

  it.each(['best-effort', 'required', 'disabled'] as const)(
    'must be enabled, or acquireForOrderedProcessing() throws ILLEGAL_STATE (orderedNegativeAck: %s)',
    async (mode) => {
      const { arrived, subscription } = await start({ orderedNegativeAck: mode });
      await arrived(['a1']);
      const message = await take(subscription);

      expect(() => subscription.acquireForOrderedProcessing(message)).toThrow(
        expect.objectContaining({
          code: 'ILLEGAL_STATE',
          message: expect.stringContaining('"orderedProcessingAdmission"') as unknown,
        }),
      );
    },
  );

  it('makes subscribe() fail with NOT_SUPPORTED if ordered nacks are required and the broker lacks them', async () => {
    const opening = startAdmitting({ orderedNegativeAck: 'required' }, { CONNECT: cannotKeepOrder });
    await expect(opening).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
  });

  it('with best-effort gives "admitted-without-guarantee" on a broker without ordered nacks', async () => {
    const { arrived, subscription, told } = await startAdmitting({}, { CONNECT: cannotKeepOrder });
    await arrived(['a1', 'a2']);
    const answers = (await takeAll(subscription)).map((one) => subscription.acquireForOrderedProcessing(one));

    expect(answers).toEqual(Array(2).fill({ outcome: 'admitted-without-guarantee' }));
    expect(await told()).toEqual([]);
  });

  it('gives "admitted-without-guarantee" for a message without a key', async () => {
    const { deliver, settled, subscription } = await startAdmitting();
    deliver(1, section('x'));
    await settled();
    const message = await take(subscription);
    expect(subscription.acquireForOrderedProcessing(message)).toEqual({ outcome: 'admitted-without-guarantee' });
  });

  it('gives "superseded-connection" for messages received before a reconnect, even if they were admitted', async () => {
    const { arrived, subscription, server, clock, told } = await startAdmitting();
    await arrived(['a1', 'a2']);
    const [a1, a2] = await takeAll(subscription);
    const before = subscription.acquireForOrderedProcessing(a1!);
    server.peers.at(-1)?.cut();
    await reconnected(server, clock);
    await arrived(['a1']);
    const again = await take(subscription);

    expect(before).toEqual(admitted);
    for (const old of [a1!, a2!]) {
      expect(subscription.acquireForOrderedProcessing(old)).toEqual(returned('superseded-connection'));
    }
    expect(subscription.acquireForOrderedProcessing(again)).toEqual(admitted);
    expect(await told()).toEqual([]);
  });

  it('gives "superseded-connection" after close, and throws for a message from another topic', async () => {
    const { arrived, subscription } = await startAdmitting();
    await arrived(['a1']);
    const message = await take(subscription);
    const foreign = { ...message, id: { ...message.id, topic: 'persistent://public/default/other' } };
    const refused = expect.objectContaining({ code: 'MESSAGE_ID_INVALID' }) as Error;

    expect(() => subscription.acquireForOrderedProcessing(foreign)).toThrow(refused);
    expect(() => subscription.acquireForOrderedProcessing(undefined as never)).toThrow(refused);
    await subscription.close();
    expect(subscription.acquireForOrderedProcessing(message)).toEqual(returned('superseded-connection'));
  });
});
