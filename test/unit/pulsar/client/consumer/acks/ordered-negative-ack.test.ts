// Ordered nacks (PIP-493) against a scripted broker: the commands, their timing, and the fallback without broker
// support.
import { describe, expect, it } from 'vitest';
import type { OrderedNegativeAckMode, SubscriptionSpec } from '../../../../../../src/core/message/subscription-spec.js';
import { encodeCommand } from '../../../../../../src/pulsar/client/protocol/frames.js';
import { wire, type WireOptions } from '../../../../../../src/wire.js';
import {
  ScriptedTopic,
  TOPIC,
  batchSection,
  never,
  receiveMany,
  section,
  startClient,
  textOf,
} from '../../../../../support/fakes/scripted-consumer.js';
import { connectedWith, type Script } from '../../../../../support/fakes/wire-server.js';

type Wanted = Partial<Omit<SubscriptionSpec, 'pattern'>>;

const keepsOrder = connectedWith({ supportsKeyOrderedNegativeAck: true });
const SPEC: Omit<SubscriptionSpec, 'pattern'> = {
  topics: [TOPIC],
  subscription: 's',
  type: 'key-shared',
  initialPosition: 'earliest',
  prefetch: 10,
  consumerName: 'c',
  orderedNegativeAck: 'best-effort',
};

async function start(spec: Wanted = {}, script: Script = { CONNECT: keepsOrder }, options: Partial<WireOptions> = {}) {
  const started = await startClient(script, { experimentalOrderedNegativeAck: true, ...options });
  const subscription = await started.client.openSubscription({ ...SPEC, ...spec });
  const { consumerId } = await started.server.command('SUBSCRIBE');
  return { ...started, ...new ScriptedTopic(started.server, consumerId).controls(), subscription, script };
}

const idOf = (entryId: number) => ({ ledgerId: 1, entryId });

describe('the protocol extension for nacks that keep key order', () => {
  it('encodes NEGATIVE_ACK as command 82 with the consumer id and the nacked and returned ids (K-21)', () => {
    const frame = encodeCommand('NEGATIVE_ACK', {
      consumerId: 7,
      negativeAcked: [{ ledgerId: 3, entryId: 4, batchIndex: 2, ackSet: [0b101n] }],
      returned: [{ ledgerId: 3, entryId: 5 }],
    });

    const bytes = [
      '0000001b00000017',
      '0852',
      '920512',
      '0807',
      '1208' + '0803' + '1004' + '2002' + '2805',
      '1a04' + '0803' + '1005',
    ];
    expect(frame.toString('hex')).toBe(bytes.join(''));
  });

  it('uses feature flag 493 in CONNECT and CONNECTED (K-21)', () => {
    const featureFlags = { supportsKeyOrderedNegativeAck: true };

    expect(encodeCommand('CONNECTED', { serverVersion: 'x', featureFlags }).toString('hex')).toMatch(/2203e81e01$/);
    expect(encodeCommand('CONNECT', { clientVersion: 'x', featureFlags }).toString('hex')).toMatch(/5203e81e01$/);
  });

  it('is announced to brokers only with experimentalOrderedNegativeAck', async () => {
    const flags = async (options: Partial<WireOptions>) => (await start({}, {}, options)).server.command('CONNECT');

    expect((await flags({})).featureFlags?.supportsKeyOrderedNegativeAck).toBe(true);
    expect((await flags({ experimentalOrderedNegativeAck: false })).featureFlags).toEqual({
      ...{ supportsAuthRefresh: true, supportsBrokerEntryMetadata: true, supportsTopicWatchers: true },
    });
  });
});

describe('the client option experimentalOrderedNegativeAck', () => {
  const serviceUrl = 'pulsar://localhost:1';

  it('adds ordered-negative-ack to the capabilities that the transport reports', () => {
    expect(wire({ serviceUrl, experimentalOrderedNegativeAck: true }).capabilities).toContain('ordered-negative-ack');
    expect(wire({ serviceUrl }).capabilities).not.toContain('ordered-negative-ack');
  });

  it('must be a boolean', () => {
    const experimentalOrderedNegativeAck = 'yes' as never;
    expect(() => wire({ serviceUrl, experimentalOrderedNegativeAck })).toThrow(
      /"experimentalOrderedNegativeAck" must be/,
    );
  });

  it('is named in the error when a subscription requires ordered nacks without it', async () => {
    const { client } = await startClient({ CONNECT: keepsOrder });

    await expect(client.openSubscription({ ...SPEC, orderedNegativeAck: 'required' })).rejects.toMatchObject({
      ...{ code: 'NOT_SUPPORTED', retriable: false },
      message: expect.stringContaining('option "experimentalOrderedNegativeAck" is not set') as unknown,
    });
  });
});

describe('the orderedNegativeAck option (nacks that keep key order)', () => {
  it('can be set to "required" only on Key_Shared', async () => {
    const { client } = await startClient();

    await expect(client.openSubscription({ ...SPEC, type: 'shared', orderedNegativeAck: 'required' })).rejects.toThrow(
      /"orderedNegativeAck" can only be "required" with the type "key-shared"/,
    );
  });
});

describe('negativeAcknowledgeOrdered(), the nack that keeps key order,', () => {
  it('sends one NEGATIVE_ACK with the nacked ids and the ids handed back unprocessed, after any pending ACK (K-42)', async () => {
    const { deliver, subscription, server, consumerId } = await start();
    for (const entryId of [0, 1, 2]) deliver(entryId, section('x'));
    const [first, second, third] = (await receiveMany(subscription, 3)).map(({ id }) => id);

    const acknowledged = subscription.acknowledge([first!]);
    subscription.negativeAcknowledgeOrdered([second!], [third!]);
    await acknowledged;

    const command = await server.command('NEGATIVE_ACK');
    expect(command).toEqual({ consumerId, negativeAcked: [idOf(1)], returned: [idOf(2)] });
    expect(server.received.map(({ name }) => name).filter((name) => name.includes('ACK'))).toEqual([
      'ACK',
      'NEGATIVE_ACK',
    ]);
  });

  it('sends a batch message with its batch index and ack set (K-21)', async () => {
    const { deliver, subscription, server } = await start();
    deliver(0, batchSection(['a', 'b', 'c']));
    const [a, b] = (await receiveMany(subscription, 3)).map(({ id }) => id);

    await subscription.acknowledge([a!]);
    subscription.negativeAcknowledgeOrdered([b!], []);

    const { negativeAcked } = await server.command('NEGATIVE_ACK');
    expect(negativeAcked).toEqual([{ ...idOf(0), batchIndex: 1, ackSet: [0b110n] }]);
  });

  it('does not make a redelivered batch repeat messages that were already acknowledged (K-47)', async () => {
    const { deliver, subscription } = await start();
    deliver(0, batchSection(['a', 'b', 'c']));
    const [a, b] = (await receiveMany(subscription, 3)).map(({ id }) => id);
    await subscription.acknowledge([a!]);
    subscription.negativeAcknowledgeOrdered([b!], []);

    await subscription.redeliver([b!]);
    deliver(0, batchSection(['a', 'b', 'c']), { redeliveryCount: 1 });

    expect((await receiveMany(subscription, 2)).map(textOf)).toEqual(['b', 'c']);
  });

  it("removes an entry that it hands back to the broker from the receiver queue, and returns the entry's permits once (K-45)", async () => {
    const { deliver, subscription, granted, settled, all } = await start({ prefetch: 4 });
    deliver(0, batchSection(['a', 'b', 'c', 'd']));
    const message = await subscription.receive(never);
    await settled();
    const grantedBefore = granted();

    subscription.negativeAcknowledgeOrdered([], [message!.id]);
    deliver(1, section('next'));

    expect(textOf(await subscription.receive(never))).toBe('next');
    await settled();
    expect([grantedBefore, granted()]).toEqual([4, 8]);
    expect(all('REDELIVER_UNACKNOWLEDGED_MESSAGES')).toEqual([]);
  });

  it('sends at most 1,000 ids per command, nacked ids first', async () => {
    const { subscription, all, server } = await start();
    const ids = (from: number, to: number) =>
      Array.from({ length: to - from }, (_, at) => ({
        ...{ ...idOf(from + at), partition: -1, batchIndex: -1, batchSize: 0, topic: TOPIC },
      }));

    subscription.negativeAcknowledgeOrdered(ids(0, 1_500), ids(1_500, 2_100));
    await server.command('NEGATIVE_ACK', 3);

    const entries = (list: readonly { readonly entryId: number }[] = []) => list.map(({ entryId }) => entryId);
    const commands = all('NEGATIVE_ACK').map((body) => [entries(body.negativeAcked), entries(body.returned)]);
    const range = (from: number, to: number) => entries(ids(from, to));
    expect(commands).toEqual([
      [range(0, 1_000), []],
      [range(1_000, 1_500), range(1_500, 2_000)],
      [[], range(2_000, 2_100)],
    ]);
  });

  it("sends each id through its own topic's consumer", async () => {
    const other = `${TOPIC}-2`;
    const { subscription, server, all } = await start({ topics: [TOPIC, other] });
    const rest = { partition: -1, batchIndex: -1, batchSize: 0 };

    subscription.negativeAcknowledgeOrdered(
      [{ ...idOf(1), ...rest, topic: TOPIC }],
      [
        { ...idOf(2), ...rest, topic: other },
        { ...idOf(3), ...rest, topic: TOPIC },
      ],
    );
    await server.command('NEGATIVE_ACK', 2);

    const consumerOf = new Map(all('SUBSCRIBE').map(({ topic, consumerId }) => [topic, consumerId]));
    expect(all('NEGATIVE_ACK')).toEqual([
      { consumerId: consumerOf.get(TOPIC), negativeAcked: [idOf(1)], returned: [idOf(3)] },
      { consumerId: consumerOf.get(other), returned: [idOf(2)] },
    ]);
  });

  it('sends nothing if called while disconnected, not even after the reconnect', async () => {
    const { deliver, subscription, server, all, settled } = await start();
    deliver(0, section('x'));
    const message = await subscription.receive(never);
    const lost = new Promise<void>((resolve) => subscription.onState(({ state }) => state === 'lost' && resolve()));
    server.peers.at(-1)?.cut();
    await lost;

    subscription.negativeAcknowledgeOrdered([message!.id], [message!.id]);
    await server.command('SUBSCRIBE', 2);
    await settled();

    expect([all('NEGATIVE_ACK'), all('REDELIVER_UNACKNOWLEDGED_MESSAGES')]).toEqual([[], []]);
  });

  it('sends nothing during a seek', async () => {
    const { deliver, subscription, all, settled, server, script, say } = await start();
    deliver(0, section('x'));
    const message = await subscription.receive(never);
    script.SEEK = () => undefined;
    const seek = subscription.seek('earliest');
    const { requestId } = await server.command('SEEK');

    subscription.negativeAcknowledgeOrdered([message!.id], []);
    say('SUCCESS', { requestId });
    await seek;
    await settled();

    expect(all('NEGATIVE_ACK')).toEqual([]);
  });

  it('throws once the subscription is closed', async () => {
    const { subscription } = await start();
    await subscription.close();

    expect(() => subscription.negativeAcknowledgeOrdered([], [])).toThrow(
      expect.objectContaining({ code: 'ALREADY_CLOSED' }),
    );
  });
});

describe('K-40: negotiating broker support for nacks that keep key order', () => {
  const withoutFeature = connectedWith({ supportsTopicWatchers: true });
  const withFlag10: NonNullable<Script['CONNECT']> = (_, peer) => {
    const featureFlags = { supportsScalableTopics: true };
    const frame = encodeCommand('CONNECTED', { serverVersion: 'scripted', protocolVersion: 19, featureFlags });
    // The frame ends with the tag and the value of its only flag.
    frame[frame.length - 2] = 10 << 3;
    peer.raw(frame);
  };
  it.each<[string, Wanted, Partial<WireOptions>, NonNullable<Script['CONNECT']>]>([
    ['a broker without the feature', {}, {}, withoutFeature],
    [
      'a broker whose scalable topics use the same command number',
      {},
      {},
      connectedWith({ supportsKeyOrderedNegativeAck: true, supportsScalableTopics: true }),
    ],
    ['a broker that sets flag 10 for another feature, as Pulsar 5.0.2 does', {}, {}, withFlag10],
    ['a client without the option', {}, { experimentalOrderedNegativeAck: false }, keepsOrder],
    ['the mode disabled', { orderedNegativeAck: 'disabled' }, {}, keepsOrder],
    ['no mode', { orderedNegativeAck: undefined }, {}, keepsOrder],
    ['Shared', { type: 'shared' }, {}, keepsOrder],
  ])(
    'with %s, unprocessed messages are handed back with a plain redelivery request and no NEGATIVE_ACK is sent',
    async (_, spec, options, CONNECT) => {
      const { deliver, subscription, all, settled, server } = await start(spec, { CONNECT }, options);
      for (const entryId of [0, 1]) deliver(entryId, section('x'));
      const [failed, returned] = (await receiveMany(subscription, 2)).map(({ id }) => id);

      subscription.negativeAcknowledgeOrdered([failed!], [returned!]);
      subscription.negativeAcknowledgeOrdered([failed!], []);
      await settled();

      const { messageIds } = await server.command('REDELIVER_UNACKNOWLEDGED_MESSAGES');
      expect(messageIds).toEqual([idOf(1)]);
      expect(all('REDELIVER_UNACKNOWLEDGED_MESSAGES')).toHaveLength(1);
      expect(all('NEGATIVE_ACK')).toEqual([]);
      expect(subscription.states()).toMatchObject([{ state: 'connected', orderedNegativeAck: false }]);
    },
  );

  it.each<OrderedNegativeAckMode>(['best-effort', 'required'])(
    'in mode %s, subscription.states() shows that the broker supports ordered nacks',
    async (mode) => {
      const { subscription } = await start({ orderedNegativeAck: mode });

      expect(subscription.states()).toMatchObject([{ state: 'connected', orderedNegativeAck: true }]);
    },
  );
});
