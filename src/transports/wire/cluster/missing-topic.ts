// Finds out whether a producer would be rejected because its topic does not exist, without creating the topic.
import { TransportError } from '../../../core/base/errors.js';
import { partitionName, partitionOf, withoutPartition } from '../../../core/message/topic-name.js';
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

/**
 * Call before registering again. A broker would create the bare partition of a deleted topic, which other clients do not use.
 * @throws TransportError TOPIC_NOT_FOUND if `topic` is a partition that its topic no longer has.
 */
export async function checkPartitionExists({ lookup }: Pick<WireContext, 'lookup'>, topic: string): Promise<void> {
  const partition = partitionOf(topic);
  if (partition < 0) return;
  const parent = withoutPartition(topic);
  const count = await lookup.partitionsNow(parent).catch((error: unknown) => {
    if (error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND') return 0;
    throw error;
  });
  if (partition < count) return;
  const text = `${parent} was deleted or no longer has partition ${partition}; create it with its former partitions, or restart the worker`;
  throw new TransportError('TOPIC_NOT_FOUND', text, { retriable: true });
}

/** True only if the broker confirms that the topic exists. Creates nothing. @throws TransportError */
export async function topicExists({ pool }: Pick<WireContext, 'pool'>, topic: string): Promise<boolean> {
  const connection = await pool.toService();
  if (connection.features.supportsGetPartitionedMetadataWithoutAutoCreation !== true) return false;
  const request = connection.request('PARTITIONED_METADATA', { topic, metadataAutoCreationEnabled: false }, topic);
  return request.then(
    () => true,
    () => false,
  );
}
