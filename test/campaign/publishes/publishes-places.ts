// The deduplicating brokers that `publishes` runs against, each behind a faulty proxy.
import { randomUUID } from 'node:crypto';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { EmbeddedBroker, memoryMetadataStore } from '../../../src/embedded.js';
import { systemClock } from '../../../src/index.js';
import { WireServer } from '../../support/fakes/wire-server.js';
import { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';

export interface PublishesPlace {
  readonly proxy: FaultyProxy;
  /** Leads a client through the proxy. */
  readonly faultyUrl: string;
  readonly directUrl: string;
  newTopic(partitions: number): Promise<string>;
  close(): Promise<void>;
}

/** The broker must have transactions enabled. */
export async function realPlace(pulsar: SharedPulsar): Promise<PublishesPlace> {
  const prefix = await pulsar.admin.newTopicWithPolicy('deduplication', true);
  const proxy = await pulsar.proxy();
  return {
    ...{ proxy, faultyUrl: proxy.serviceUrl, directUrl: pulsar.serviceUrl },
    newTopic: async (partitions) => {
      const topic = `${prefix}-${randomUUID()}`;
      if (partitions > 0) await pulsar.admin.createPartitionedTopic(topic, partitions);
      return topic;
    },
    close: () => proxy.close(),
  };
}

/** The development broker. Its lookups name its own port, so a scripted server answers them with the proxy's. */
export async function developmentPlace(): Promise<PublishesPlace> {
  const transactions = { store: memoryMetadataStore() };
  const broker = new EmbeddedBroker({ clock: systemClock, deduplication: true, transactions });
  const server = await serveBroker(broker);
  const proxy = await FaultyProxy.start({ targetPort: Number(new URL(server.serviceUrl).port) });
  const partitionsByTopic = new Map([['persistent://pulsar/system/transaction_coordinator_assign', 1]]);
  const lookups = await WireServer.start({
    LOOKUP: ({ requestId }, peer) =>
      peer.send('LOOKUP_RESPONSE', { requestId, response: 1, brokerServiceUrl: proxy.serviceUrl }),
    PARTITIONED_METADATA: ({ requestId, topic }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', {
        requestId,
        partitions: partitionsByTopic.get(topic) ?? 0,
        response: 0,
      }),
  });
  return {
    ...{ proxy, faultyUrl: lookups.url, directUrl: server.serviceUrl },
    newTopic: async (partitions) => {
      const topic = `persistent://public/default/${randomUUID()}`;
      if (partitions > 0) broker.createPartitionedTopic(topic, partitions);
      partitionsByTopic.set(topic, partitions);
      return topic;
    },
    close: async () => {
      for (const part of [lookups, proxy, server, broker]) await part.close();
    },
  };
}
