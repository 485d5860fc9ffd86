// Transport-independent chunk types and validation. Chunk metadata is untrusted producer input, so it is checked before
// anything is buffered.
import type { ChunkOrigin } from '../../../core/message/chunk-origin.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import { seconds } from '../../../core/base/options.js';

/** Limits on incomplete chunked messages, per topic or partition. */
export interface ChunkLimits {
  /** The maximum number of incomplete messages. */
  readonly maxIncomplete: number;
  /** How long a message waits for its next chunk. `Infinity` disables expiry. */
  readonly expireMs: number;
  /** The maximum size of one message, both before and after decompression. */
  readonly maxMessageBytes: number;
}

/** The first two match Java's maxPendingChunkedMessage and expireTimeOfIncompleteChunkedMessage. */
export const DEFAULT_CHUNK_LIMITS: ChunkLimits = {
  maxIncomplete: 10,
  expireMs: seconds(60),
  maxMessageBytes: 64 * 1024 * 1024,
};

/** Bounds the per-message entry list, which tiny chunks could otherwise inflate. */
export const MAX_CHUNKS_PER_MESSAGE = 10_000;
/** Numbers of chunks and bytes are signed 32 bits in the protocol. */
export const MAX_CHUNKED_MESSAGE_BYTES = 2 ** 31 - 1;

/** Other fields of the chunk's entry. */
export interface ChunkEntryMetadata {
  readonly producerName: string;
  readonly publishTimeMs: number;
  /** The payload size of this chunk. */
  readonly bytes: number;
  /** The whole message's size after decompression, or 0 if it is not compressed. */
  readonly uncompressedBytes: number;
}

/** A validated chunk. */
export interface Chunk extends Omit<ChunkOrigin, 'uuid'> {
  /** The producer name and uuid. A producer with a fixed name may use them again after it is reopened. */
  readonly name: string;
  /** Identifies the message by its name and publish time. */
  readonly key: string;
}

/** @returns the validated chunk, or the reason why it is invalid. */
export function validateChunk(of: ChunkOrigin, entry: ChunkEntryMetadata, maxMessageBytes: number): Chunk | string {
  const { uuid, index, count, totalBytes } = of;
  const { producerName, publishTimeMs, bytes, uncompressedBytes } = entry;
  const what = `it is chunk ${index} of a message in ${count} chunks`;
  if (uuid === '') return `${what} that has no uuid`;
  if (index < 0 || index >= count || count > MAX_CHUNKS_PER_MESSAGE) {
    return `${what}; the zero-based index must be below the count, and the count at most ${MAX_CHUNKS_PER_MESSAGE}`;
  }
  if (totalBytes < bytes) return `${what} and has ${bytes} bytes, more than the declared total of ${totalBytes}`;
  const largest = Math.max(totalBytes, uncompressedBytes);
  if (largest > maxMessageBytes) {
    return `${what} totalling ${largest} bytes, but "maxChunkedMessageBytes" is ${maxMessageBytes}`;
  }
  const name = JSON.stringify([producerName, uuid]);
  return { name, key: `${name}${publishTimeMs}`, index, count, totalBytes };
}

/**
 * Stays the same when a publisher repeats a sequence id, so that consumers recognize chunks of the earlier attempt.
 * @param suffix from `newChunkUuidSuffix`, if other publishers may have had this name and these sequence ids.
 */
export function chunkUuid(producerName: string, sequenceId: number, suffix: string = ''): string {
  return `${producerName}-${sequenceId}${suffix}`;
}

export function newChunkUuidSuffix(random: () => number): string {
  return `-${Math.floor(random() * Number.MAX_SAFE_INTEGER).toString(36)}`;
}

/** The position of a chunked message: its last chunk, plus a reference to the first. */
export function chunkedMessagePosition<Place extends EntryPosition>(
  last: Place,
  { ledgerId, entryId, partition }: EntryPosition,
): Place & { readonly firstChunk?: EntryPosition } {
  // The last chunk was a duplicate, so the broker reported no position.
  return last.ledgerId < 0 ? last : { ...last, firstChunk: { ledgerId, entryId, partition } };
}
