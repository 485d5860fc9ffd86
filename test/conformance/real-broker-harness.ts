// The conformance harness for any client on the shared real broker, in real time. The Java client publishes the
// batches.
import { setTimeout as sleep } from 'node:timers/promises';
import {
  deadLetterTopicName,
  parseMessageId,
  systemClock,
  type EncodedMessage,
  type MessageId,
  type ReceivedMessage,
  type Transport,
} from '../../src/index.js';
import { runConformanceCase, type ConformanceCase, type ConformanceHarness } from '../../src/testing.js';
import { missingFor } from '../../src/testing/conformance/transport/conformance-case.js';
import { WireClient, wire, type WireOptions, type WireTransport } from '../../src/wire.js';
import { brokerBehaviour } from '../support/servers/real-pulsar/broker-behaviour.js';
import type { SharedPulsar } from '../support/servers/real-pulsar/integration-test.js';
import { AdminCallError } from '../support/servers/real-pulsar/pulsar-admin.js';
import type { PeerMessage, PulsarPeer } from '../support/servers/real-pulsar/pulsar-peer.js';

const READ_LIMIT_MS = 60_000;
/** How long a policy of a topic may take to act, and how often it is looked whether it does. */
const POLICY_LIMIT_MS = 60_000;
const PROBE_EVERY_MS = 50;
/** What the broker answers instead of deleting. */
const CONSUMERS_CONNECTED = 412;

export function realBrokerHarness(
  pulsar: SharedPulsar,
  newTransport: () => Promise<Transport>,
  java?: PulsarPeer,
): ConformanceHarness {
  return {
    clock: systemClock,
    timeoutMs: 50_000,
    newTransport,
    brokerBehaviour: () => brokerBehaviour(pulsar.admin),
    newTopic: async (partitions) => {
      const topic = pulsar.newTopic('conformance');
      if (partitions > 0) await pulsar.admin.createPartitionedTopic(topic, partitions);
      return topic;
    },
    elapse: (ms) => sleep(ms),
    publishBatch: java && ((topic, messages) => publishBatch(pulsar, java, topic, messages)),
    publishChunked: (topic, message, maxChunkBytes) => publishChunked(pulsar, topic, message, maxChunkBytes),
    statistics: async (topic, subscription) => {
      const stats = (await pulsar.admin.stats(topic)).subscriptions[subscription];
      return {
        backlog: stats?.msgBacklog ?? 0,
        unacknowledged: stats?.unackedMessages ?? 0,
        permits: Object.fromEntries(stats?.consumers.map((c) => [c.consumerName, c.availablePermits]) ?? []),
      };
    },
    unload: async (topic) => {
      await pulsar.admin.unload(topic);
    },
    terminate: async (topic) => {
      const { ledgerId, entryId } = await pulsar.admin.terminate(topic);
      return { ledgerId, entryId, partition: -1, batchIndex: -1, batchSize: 0, topic };
    },
    grow: async (topic, partitions) => {
      await pulsar.admin.growPartitionedTopic(topic, partitions);
    },
    deduplicate: (topic) => deduplicate(pulsar, topic),
    expire: async (topic, subscription, olderThanMs) => {
      await pulsar.admin.expireMessages(topic, subscription, olderThanMs / 1_000);
    },
    deleteSubscription: async (topic, subscription) => {
      try {
        await pulsar.admin.deleteSubscription(topic, subscription);
        return true;
      } catch (error) {
        if (error instanceof AdminCallError && error.status === CONSUMERS_CONNECTED) return false;
        throw error;
      }
    },
    deleteTopic: async (topic) => {
      await pulsar.admin.deleteTopic(topic);
    },
    readDeadLetters: (topic, subscription) => readToEnd(pulsar, deadLetterTopicName(topic, subscription)),
  };
}

/** The same over the wire, which can do what the port `Transport` has no word for. */
export function wireHarness(
  pulsar: SharedPulsar,
  java?: PulsarPeer,
  connection: WireOptions = { serviceUrl: pulsar.serviceUrl },
): ConformanceHarness {
  return {
    ...realBrokerHarness(pulsar, async () => wire(connection), java),
    publisherAs: (transport, topic, accessMode) =>
      (transport as WireTransport).client.publisher(topic, { batching: { maxDelayMs: 0 }, accessMode }),
  };
}

/** Runs a case, or skips it where the transport or the harness lacks what it needs. */
export async function runOnRealBroker(
  conformanceCase: ConformanceCase,
  harness: ConformanceHarness,
  skip: (condition: boolean, reason?: string) => void,
): Promise<void> {
  const { capabilities } = await harness.newTransport();
  const missing = missingFor(conformanceCase, capabilities, harness);
  skip(missing !== undefined, missing);
  await runConformanceCase(conformanceCase, harness);
}

/** Reads up to the last message id that the broker reports. */
export async function readToEnd(
  { serviceUrl }: Pick<SharedPulsar, 'serviceUrl'>,
  topic: string,
): Promise<readonly ReceivedMessage[]> {
  const client = new WireClient({ serviceUrl });
  try {
    const reader = await client.reader({ topic, start: 'earliest' });
    const messages: ReceivedMessage[] = [];
    while (await reader.hasMessageAvailable()) {
      const message = await reader.read(AbortSignal.timeout(READ_LIMIT_MS));
      if (message === undefined) {
        throw new Error(`${topic} did not deliver its next message within ${READ_LIMIT_MS} ms`);
      }
      messages.push(message);
    }
    return messages;
  } finally {
    await client.close();
  }
}

/** The policy acts some time after it was set: until a repetition is dropped. */
async function deduplicate(pulsar: SharedPulsar, topic: string): Promise<void> {
  await pulsar.admin.createTopic(topic);
  await pulsar.admin.topicPolicy(topic, 'deduplicationEnabled', true);
  const client = new WireClient({ serviceUrl: pulsar.serviceUrl });
  try {
    const probe = await client.publisher(topic, { producerName: 'probe' });
    const repeated = { payload: new Uint8Array(), properties: {} };
    const giveUpAt = Date.now() + POLICY_LIMIT_MS;
    while ((await probe.publish(repeated, 0)).ledgerId >= 0) {
      if (Date.now() > giveUpAt) throw new Error(`${topic} does not deduplicate within ${POLICY_LIMIT_MS} ms`);
      await sleep(PROBE_EVERY_MS);
    }
  } finally {
    await client.close();
  }
}

async function publishChunked(
  { serviceUrl }: SharedPulsar,
  topic: string,
  message: EncodedMessage,
  maxChunkBytes: number,
): Promise<MessageId> {
  const client = new WireClient({ serviceUrl });
  try {
    const publisher = await client.publisher(topic, { batching: false, chunking: true, maxChunkBytes });
    return await publisher.publish(message, publisher.nextSequenceId());
  } finally {
    await client.close();
  }
}

/** All messages of one call are one entry. */
async function publishBatch(
  pulsar: SharedPulsar,
  java: PulsarPeer,
  topic: string,
  messages: readonly EncodedMessage[],
): ReturnType<NonNullable<ConformanceHarness['publishBatch']>> {
  const sent = await java.produce(pulsar.serviceUrl, topic, messages.map(peerMessage), { batching: 'on' });
  return sent.map(({ id }) => ({ ...parseMessageId(id, topic), batchSize: messages.length }));
}

function peerMessage({ payload, key, orderingKey, properties, eventTimeMs }: EncodedMessage): PeerMessage {
  if (key instanceof Uint8Array) throw new Error('the Java peer publishes keys in text only');
  return { value: payload, key, orderingKey, properties, eventTimeMs };
}
