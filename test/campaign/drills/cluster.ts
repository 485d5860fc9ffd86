// Reads the topics of a real cluster, without any part of a worker.
import { consoleLogger, type MessageId } from 'pulsework';
import { WireClient } from 'pulsework/wire';
import type { RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';

export interface Cluster {
  readonly name: string;
  readonly broker: RealPulsar;
}

export interface StoredMessage {
  readonly id: MessageId;
  readonly properties: Readonly<Record<string, string>>;
  readonly orderId: string;
}

const READ_LIMIT_MS = 60_000;

export function connectTo({ broker }: Cluster): WireClient {
  return new WireClient({ serviceUrl: broker.serviceUrl, logger: consoleLogger({ level: 'silent' }) });
}

/** Every message that a cluster has on a topic. */
export async function readTopic(cluster: Cluster, topic: string): Promise<StoredMessage[]> {
  const client = connectTo(cluster);
  try {
    const reader = await client.reader({ topic, start: 'earliest' });
    const messages: StoredMessage[] = [];
    while (await reader.hasMessageAvailable()) {
      const message = await reader.read(AbortSignal.timeout(READ_LIMIT_MS));
      if (message === undefined) throw new Error(`${topic} in ${cluster.name} did not deliver its last message`);
      const { orderId } = JSON.parse(Buffer.from(message.payload ?? []).toString()) as StoredMessage;
      messages.push({ id: message.id, properties: message.properties, orderId });
    }
    return messages;
  } finally {
    await client.close();
  }
}

export async function listTopics({ broker }: Cluster, namespace: string): Promise<string[]> {
  const topics = (await broker.admin.call('GET', `/persistent/${namespace}`)) as string[];
  return topics.filter((topic) => !topic.includes('/__'));
}
