// Splits a large message into chunks that fit the broker's limit. Every chunk carries the full metadata.
import { MAX_CHUNKED_MESSAGE_BYTES, MAX_CHUNKS_PER_MESSAGE, chunkUuid } from '../../shared/chunks/chunk.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import {
  compressIfSmaller,
  encodeSendFrame,
  buildUnbatchedMetadata,
  transactionIdFieldsOf,
  type ProducerContext,
} from './entry-encoder.js';
import { entrySizeOfSendFrame } from '../protocol/frames.js';

/**
 * Headroom for the header that BookKeeper adds. If BookKeeper has the same size limit as the broker, an entry just
 * below it gets neither a receipt nor an error, and disrupts every topic on that broker.
 */
const BOOKKEEPER_HEADROOM_BYTES = 10 * 1024;

const NO_BYTES = Buffer.alloc(0);

export interface ChunkSizes {
  /** The broker's size limit for one entry, including metadata. */
  readonly maxEntryBytes: number;
  /** Payload bytes per chunk. `Infinity` uses all available space. */
  readonly maxChunkBytes: number;
}

/**
 * Compresses a message and splits it into SEND frames. A message that fits produces one frame.
 * @returns undefined if it cannot be split, for example because its properties leave no room for a payload.
 */
export function encodeChunkFrames(
  message: EncodedMessage,
  sequenceId: number,
  origin: ProducerContext,
  { maxEntryBytes, maxChunkBytes }: ChunkSizes,
): readonly Buffer[] | undefined {
  const { producerId, producerName, chunkUuidSuffix } = origin;
  const body = compressIfSmaller(message.payload ?? NO_BYTES, origin);
  const { payload } = body;
  const whole = buildUnbatchedMetadata(message, sequenceId, origin, body);
  const uuid = chunkUuid(producerName, sequenceId, chunkUuidSuffix);
  const chunk = { ...whole, uuid, totalChunkMsgSize: payload.length };
  const inTransaction = transactionIdFieldsOf(origin);
  const send = { producerId, sequenceId, isChunk: true, ...inTransaction };
  const largest = { ...chunk, numChunksFromMsg: MAX_CHUNKED_MESSAGE_BYTES, chunkId: MAX_CHUNKED_MESSAGE_BYTES };
  const headBytes = entrySizeOfSendFrame(
    encodeSendFrame(origin, send, { ...largest, totalChunkMsgSize: MAX_CHUNKED_MESSAGE_BYTES }, NO_BYTES),
  );
  const room = Math.min(maxChunkBytes, maxEntryBytes - headBytes - BOOKKEEPER_HEADROOM_BYTES);
  // Consumers may reject an unchunked entry that exceeds the limit after decompression.
  const isSmall = payload.length <= room && body.uncompressedSize <= maxEntryBytes;
  if (isSmall) return [encodeSendFrame(origin, { producerId, sequenceId, ...inTransaction }, whole, payload)];
  if (room < Math.min(headBytes, maxChunkBytes) || payload.length > MAX_CHUNKED_MESSAGE_BYTES) return undefined;
  const bytes = payload.length > room ? room : Math.ceil(payload.length / 2);
  const numChunksFromMsg = Math.ceil(payload.length / bytes);
  if (numChunksFromMsg > MAX_CHUNKS_PER_MESSAGE) return undefined;
  return Array.from({ length: numChunksFromMsg }, (_, chunkId) => {
    const piece = payload.subarray(chunkId * bytes, (chunkId + 1) * bytes);
    return encodeSendFrame(origin, send, { ...chunk, numChunksFromMsg, chunkId }, piece);
  });
}
