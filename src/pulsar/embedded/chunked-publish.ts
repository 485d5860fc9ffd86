// Publishes an oversized message as one entry per chunk, each with the same metadata.
import { MAX_CHUNKS_PER_MESSAGE, chunkUuid, chunkedMessagePosition } from '../shared/chunks/chunk.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { ProducerHandle } from '../broker/clients/producer-handle.js';

export interface ChunkSettings {
  /** The broker's entry size limit, covering payload, properties and keys. */
  readonly maxEntryBytes: number;
  /** Payload bytes per chunk, or `Infinity` for as many as fit. */
  readonly maxChunkBytes: number;
  /** See `chunkUuid`. */
  readonly uuidSuffix: string | undefined;
}

/** Resolves with the last chunk's id once all chunks are stored. A message that fits in one entry is not split. */
export async function publishInChunks(
  producer: ProducerHandle,
  message: EncodedMessage,
  sequenceId: number,
  settings: ChunkSettings,
  transaction?: string,
): Promise<MessageId> {
  const copy = producer.copyOf(message, sequenceId);
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = copy;
  const room =
    payload === null ? Infinity : payloadBytesPerEntry(payload.length, copy.bytes - payload.length, settings);
  if (payload === null || payload.length <= room) return producer.publish(copy, sequenceId, undefined, transaction);
  const { length: totalBytes } = payload;
  const count = Math.ceil(totalBytes / room);
  const uuid = chunkUuid(producer.producerName, sequenceId, settings.uuidSuffix);
  // Publish all chunks synchronously, so that this producer's other messages cannot interleave.
  const publishing = Array.from({ length: count }, (_, index) => {
    const piece = payload.subarray(index * room, (index + 1) * room);
    const part = { payload: piece, schema: copy.schema, key, orderingKey, properties, eventTimeMs, deliverAtMs };
    return producer.publish(part, sequenceId, { uuid, index, count, totalBytes }, transaction);
  });
  const ids = await Promise.all(publishing);
  return chunkedMessagePosition(ids[count - 1] as MessageId, ids[0] as MessageId);
}

/** Returns the payload bytes per entry, or the full size if not splitting. Every chunk repeats the properties. */
function payloadBytesPerEntry(
  bytes: number,
  headBytes: number,
  { maxEntryBytes, maxChunkBytes }: ChunkSettings,
): number {
  const room = Math.min(maxChunkBytes, maxEntryBytes - headBytes);
  return room < Math.min(headBytes, maxChunkBytes) || bytes / room > MAX_CHUNKS_PER_MESSAGE ? Infinity : room;
}
