// Opens a reader for a single question about a topic, and closes it afterwards.
import type { Connection, ConsumerListener } from '../network/connection.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import type { ClusterRequestContext } from './scalable-brokers.js';

const SUBSCRIPTION_TYPE_EXCLUSIVE = 0;

const IGNORES_EVENTS: ConsumerListener = {
  activeChanged: () => undefined,
  endReached: () => undefined,
  detached: () => undefined,
  migrated: () => undefined,
  message: () => undefined,
};

export interface TemporaryReaderSpec {
  /** The name in commands. */
  readonly topic: string;
  /** The prefix of the reader's name, because a broker can require names that start with the role. */
  readonly subscription: string;
  readonly start: MessageIdData;
  readonly listener?: Partial<ConsumerListener> | undefined;
}

/** The reader has no permits until `use` sends some. @throws TransportError */
export async function withTemporaryReader<T>(
  { lookup, options, nextId }: ClusterRequestContext,
  { topic, subscription, start, listener }: TemporaryReaderSpec,
  use: (connection: Connection, consumerId: number) => Promise<T>,
): Promise<T> {
  const connection = await lookup.connectionFor(topic);
  const consumerId = nextId();
  connection.consumers.set(consumerId, { ...IGNORES_EVENTS, ...listener });
  try {
    const name = `${subscription}-reader-${options.random().toString(36).slice(2)}`;
    const reader = { subType: SUBSCRIPTION_TYPE_EXCLUSIVE, durable: false, forceTopicCreation: false };
    await connection.request(
      'SUBSCRIBE',
      { topic, subscription: name, consumerId, startMessageId: start, ...reader },
      topic,
    );
    return await use(connection, consumerId);
  } finally {
    connection.consumers.delete(consumerId);
    connection.request('CLOSE_CONSUMER', { consumerId }, topic).catch(() => undefined);
  }
}
