// The parts of a conformance harness that act directly on an embedded broker.
import { TransportError } from 'pulsework';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import type { ConformanceHarness } from 'pulsework/testing';

export function brokerControls(
  broker: EmbeddedBroker,
): Omit<ConformanceHarness, 'clock' | 'newTransport' | 'elapse' | 'readDeadLetters'> {
  const { deduplication } = broker.options;
  let topics = 0;
  return {
    newTopic: async (partitions) => {
      topics += 1;
      const topic = broker.fullName(`topic-${topics}`);
      if (partitions > 0) broker.createPartitionedTopic(topic, partitions);
      return topic;
    },
    publishBatch: (topic, messages) => broker.publishBatch(topic, messages),
    publishChunked: async (topic, message, maxChunkBytes) => {
      const publisher = await embedded({ broker }).publisher(topic, { chunking: true, maxChunkBytes });
      const id = await publisher.publish(message, publisher.nextSequenceId());
      await publisher.close();
      return id;
    },
    statistics: async (topic, subscription) => {
      const stats = broker.stats(topic).subscriptions.get(subscription);
      return {
        backlog: stats?.backlog ?? 0,
        unacknowledged: stats?.unacked ?? 0,
        permits: Object.fromEntries(stats?.consumers.map(({ name, permits }) => [name, permits]) ?? []),
      };
    },
    unload: async (topic) => broker.unload(topic),
    terminate: async (topic) => {
      const last = broker.terminate(topic).get(topic);
      if (last === undefined) throw new Error(`${topic} holds no message`);
      return last;
    },
    grow: async (topic, partitions) => broker.growPartitions(topic, partitions),
    // An option of the broker, for all of its topics.
    deduplicate: deduplication ? async () => undefined : undefined,
    expire: async (topic, subscription, olderThanMs) => broker.expireMessages(topic, subscription, olderThanMs),
    deleteSubscription: async (topic, subscription) => {
      try {
        broker.deleteSubscription(topic, subscription);
        return true;
      } catch (error) {
        if (error instanceof TransportError && error.code === 'NOT_ALLOWED') return false;
        throw error;
      }
    },
    deleteTopic: async (topic) => broker.deleteTopic(topic, { force: true }),
    restart: async () => broker.restart(),
  };
}
