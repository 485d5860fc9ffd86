// Finds out whether a producer would be rejected because its topic does not exist, without creating the topic.
import { TransportError } from '../../../core/base/errors.js';
import { partitionName } from '../../../core/message/topic-name.js';
import type { Connection } from '../network/connection.js';
import type { WireContext } from './wire-context.js';

/** @throws TransportError if the broker cannot be asked. */
export async function isMissingAndNotAutoCreated({ pool }: Pick<WireContext, 'pool'>, topic: string): Promise<boolean> {
  const connection = await pool.toService();
  // For the name of a partition, the broker applies its auto-creation policy to the answer but creates nothing.
  return (
    (await brokerReportsTopicNotFound(connection, topic)) &&
    brokerReportsTopicNotFound(connection, partitionName(topic, 0), true)
  );
}

/** True only if the broker confirms that the topic does not exist. Never rejects. */
export async function brokerReportsTopicNotFound(
  connection: Connection,
  topic: string,
  metadataAutoCreationEnabled = false,
): Promise<boolean> {
  // An older broker may create the topic when it is asked about it.
  if (connection.features.supportsGetPartitionedMetadataWithoutAutoCreation !== true) return false;
  return connection.request('PARTITIONED_METADATA', { topic, metadataAutoCreationEnabled }, topic).then(
    () => false,
    (error: unknown) => error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND',
  );
}

/** True only if the broker confirms that the topic exists. Creates nothing. @throws TransportError, such as NOT_ALLOWED. */
export async function topicExists({ pool }: Pick<WireContext, 'pool'>, topic: string): Promise<boolean> {
  const connection = await pool.toService();
  if (connection.features.supportsGetPartitionedMetadataWithoutAutoCreation !== true) return false;
  const request = connection.request('PARTITIONED_METADATA', { topic, metadataAutoCreationEnabled: false }, topic);
  return request.then(
    () => true,
    (error: unknown) => {
      if (error instanceof TransportError && error.code === 'NOT_ALLOWED') throw error;
      return false;
    },
  );
}
