// One client acknowledges part of a batch, and another client takes over. The second client receives the rest of the
// batch if the broker has batch index acknowledgement, and the whole batch otherwise.
import { expect } from 'vitest';
import type { Subscription } from '../../src/ports/transport.js';
import { WireClient, type WireSubscribeOptions } from '../../src/wire.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { brokerBehaviour } from '../support/servers/real-pulsar/broker-behaviour.js';
import type { PulsarPeer } from '../support/servers/real-pulsar/pulsar-peer.js';
import type { SharedPulsar } from '../support/servers/real-pulsar/shared-pulsar.js';
import { numbered, receive, textOf } from '../support/received.js';

interface PartialBatchCase {
  readonly title: (client: string) => string;
  readonly run: (pulsar: SharedPulsar, peer: PulsarPeer) => Promise<void>;
}

const shared = { subscription: 's', type: 'shared' } as const;
const exclusive = { subscription: 's', type: 'exclusive' } as const;

function clientOf({ serviceUrl }: SharedPulsar): WireClient {
  return closedAfterTest(new WireClient({ serviceUrl }));
}

function subscribe(
  pulsar: SharedPulsar,
  topic: string,
  options: Partial<WireSubscribeOptions> = {},
): Promise<Subscription> {
  return clientOf(pulsar).subscribe({ topics: [topic], subscription: 's', ...options });
}

const even = <T>(list: readonly T[]): readonly T[] => list.filter((_, index) => index % 2 === 0);

async function afterEven({ admin }: SharedPulsar): Promise<readonly number[]> {
  return (await brokerBehaviour(admin)).batchIndexAck ? [1, 3, 5, 7, 9] : [0, 1, 2, 3, 4];
}

async function afterSeventh({ admin }: SharedPulsar): Promise<readonly string[]> {
  return ((await brokerBehaviour(admin)).batchIndexAck ? [7, 8, 9] : [5, 6, 7]).map((n) => `message ${n}`);
}

export const partialBatchCases: readonly PartialBatchCase[] = [
  {
    title: (client) => `${client} resumes a batch that the wire client acknowledged in part`,
    run: async (pulsar, peer) => {
      const topic = pulsar.newTopic();
      await peer.produce(pulsar.serviceUrl, topic, numbered(10), { batching: 'on' });
      const subscription = await subscribe(pulsar, topic);
      const messages = await receive(subscription, 10);
      await subscription.acknowledge(even(messages).map(({ id }) => id));
      await subscription.close();

      const rest = await (await peer.subscribe(pulsar.serviceUrl, topic, shared)).receive(5);

      expect(rest.map(({ batchIndex }) => batchIndex)).toEqual(await afterEven(pulsar));
    },
  },
  {
    title: (client) => `the wire client resumes a batch that ${client} acknowledged in part`,
    run: async (pulsar, peer) => {
      const topic = pulsar.newTopic();
      const publisher = await clientOf(pulsar).publisher(topic);
      const bodies = numbered(10).map(({ value }) => ({ payload: Buffer.from(value), properties: {} }));
      await Promise.all(bodies.map((body) => publisher.publish(body, publisher.nextSequenceId())));
      const consumer = await peer.subscribe(pulsar.serviceUrl, topic, shared);
      await consumer.acknowledge(even(await consumer.receive(10)));
      await consumer.close();

      const rest = await receive(await subscribe(pulsar, topic), 5);

      expect(rest.map(({ id }) => id.batchIndex)).toEqual(await afterEven(pulsar));
    },
  },
  {
    title: (client) => `${client} resumes after a cumulative acknowledgement inside a batch`,
    run: async (pulsar, peer) => {
      const topic = pulsar.newTopic();
      await peer.produce(pulsar.serviceUrl, topic, numbered(10), { batching: 'on', batchSize: 5 });
      const subscription = await subscribe(pulsar, topic, { type: 'exclusive' });
      await subscription.acknowledgeCumulative((await receive(subscription, 10))[6]!.id);
      await subscription.close();

      const rest = await (await peer.subscribe(pulsar.serviceUrl, topic, exclusive)).receive(3);

      expect(rest.map(({ value }) => String(value))).toEqual(await afterSeventh(pulsar));
    },
  },
  {
    title: (client) => `the wire client resumes after a cumulative acknowledgement by ${client} inside a batch`,
    run: async (pulsar, peer) => {
      const topic = pulsar.newTopic();
      await peer.produce(pulsar.serviceUrl, topic, numbered(10), { batching: 'on', batchSize: 5 });
      const consumer = await peer.subscribe(pulsar.serviceUrl, topic, exclusive);
      await consumer.acknowledgeCumulative((await consumer.receive(10))[6]!);
      await consumer.close();

      const rest = await receive(await subscribe(pulsar, topic, { type: 'exclusive' }), 3);

      expect(rest.map(textOf)).toEqual(await afterSeventh(pulsar));
    },
  },
];
