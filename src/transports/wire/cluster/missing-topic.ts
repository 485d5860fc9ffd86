// Finds out whether a producer would be rejected because its topic does not exist, without creating the topic.
import { TransportError } from '../../../core/base/errors.js';
import { partitionName } from '../../../core/message/topic-name.js';
import type { WireContext } from './wire-context.js';

/** @throws TransportError if the broker cannot be asked. */
export async function isTopicMissing({ pool }: Pick<WireContext, 'pool'>, topic: string): Promise<boolean> {
  const connection = await pool.toService();
  const isNotFound = (name: string, metadataAutoCreationEnabled: boolean): Promise<boolean> =>
    connection.request('PARTITIONED_METADATA', { topic: name, metadataAutoCreationEnabled }, name).then(
      () => false,
      (error: unknown) => error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND',
    );
  // An older broker may create the topic when it is asked about it.
  if (connection.features.supportsGetPartitionedMetadataWithoutAutoCreation !== true) return false;
  // For the name of a partition, the broker applies its auto-creation policy to the answer but creates nothing.
  return (await isNotFound(topic, false)) && isNotFound(partitionName(topic, 0), true);
}
