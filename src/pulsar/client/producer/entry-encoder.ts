// Encodes a single message or a batch as a SEND frame.
import type { Encrypt } from '../encryption/message-crypto.js';
import { keyToStringOrBase64 } from '../../../core/message/key-hash.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import type { PendingEntry } from './pending-entries.js';
import type { OutgoingBatch } from './outgoing-batch.js';
import type { CompressionCodec } from '../protocol/compression.js';
import { encodeSend } from '../protocol/frames.js';
import type { KeyValue, MessageMetadata } from '../protocol/message-metadata.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';

const NO_BYTES = Buffer.alloc(0);

export interface ProducerContext {
  readonly producerId: number;
  readonly producerName: string;
  /** See `chunkUuid`. */
  readonly chunkUuidSuffix?: string | undefined;
  readonly publishTimeMs: number;
  /** The schema version that the broker assigned. */
  readonly schemaVersion?: Uint8Array | undefined;
  readonly compression?: { readonly number: number; readonly codec: CompressionCodec } | undefined;
  readonly encrypt?: Encrypt | undefined;
  readonly replicateTo?: readonly string[] | undefined;
  readonly transaction?: OpenTransaction | undefined;
}

/** Encodes `batch` as one entry. @param byKey see `encodeBatch`. */
export function toPendingEntry(batch: OutgoingBatch, byKey: boolean, origin: ProducerContext): PendingEntry {
  const { size, receipts, highestSequenceId } = batch;
  const sequenceId = batchSequenceId(batch, byKey);
  origin.transaction?.checkAcceptsOperations();
  const frame =
    size > 1 ? encodeBatch(batch, byKey, origin) : encodeUnbatchedMessage(batch.firstMessage, sequenceId, origin);
  return { sequenceId, highestSequenceId, frame, receipts, wasResent: false, transaction: origin.transaction };
}

export function encodeUnbatchedMessage(message: EncodedMessage, sequenceId: number, origin: ProducerContext): Buffer {
  const body = compressIfSmaller(message.payload ?? NO_BYTES, origin);
  const metadata = buildUnbatchedMetadata(message, sequenceId, origin, body);
  return encodeSendFrame(
    origin,
    { producerId: origin.producerId, sequenceId, ...transactionIdFieldsOf(origin) },
    metadata,
    body.payload,
  );
}

/** Encodes a SEND frame, encrypted if the producer has keys. */
export function encodeSendFrame(
  { encrypt }: ProducerContext,
  send: Parameters<typeof encodeSend>[0],
  metadata: MessageMetadata,
  payload: Uint8Array,
): Buffer {
  if (encrypt === undefined) return encodeSend(send, metadata, payload);
  const encrypted = encrypt(metadata, payload);
  return encodeSend(send, encrypted.metadata, encrypted.payload);
}

/** The metadata of an unbatched message. */
export function buildUnbatchedMetadata(
  message: EncodedMessage,
  sequenceId: number,
  origin: ProducerContext,
  { compression, uncompressedSize }: CompressedPayload,
): MessageMetadata {
  const { partitionKey, partitionKeyB64Encoded, orderingKey } = keyFieldsOf(message);
  // Runs for every message, and a spread would make the object several times slower to build.
  return {
    producerName: origin.producerName,
    sequenceId,
    publishTime: origin.publishTimeMs,
    replicateTo: origin.replicateTo,
    partitionKey,
    partitionKeyB64Encoded,
    orderingKey,
    properties: toKeyValueList(message.properties),
    eventTime: message.eventTimeMs,
    deliverAtTime: message.deliverAtMs,
    nullValue: message.payload === null ? true : undefined,
    compression,
    uncompressedSize,
    schemaVersion: origin.schemaVersion,
    txnidMostBits: origin.transaction?.id.mostBits,
    txnidLeastBits: origin.transaction?.id.leastBits,
  };
}

/**
 * Encodes several messages as one entry.
 * @param byKey whether this is a key-based batch. It then carries only its highest sequence id, because other batches
 * hold the ids in between (G-02). A regular batch carries its lowest and highest ids.
 */
export function encodeBatch(batch: OutgoingBatch, byKey: boolean, origin: ProducerContext): Buffer {
  const { payload, compression, uncompressedSize } = compressIfSmaller(batch.payload(), origin);
  const sequenceId = batchSequenceId(batch, byKey);
  const highestSequenceId = byKey ? undefined : batch.highestSequenceId;
  const { producerId, producerName, publishTimeMs, schemaVersion } = origin;
  const inTransaction = transactionIdFieldsOf(origin);
  const metadata: MessageMetadata = {
    producerName,
    sequenceId,
    publishTime: publishTimeMs,
    replicateTo: origin.replicateTo,
    ...keyFieldsOf(batch.firstMessage),
    compression,
    uncompressedSize,
    schemaVersion,
    numMessagesInBatch: batch.size,
    highestSequenceId,
    ...inTransaction,
  };
  const send = { producerId, sequenceId, numMessages: batch.size, highestSequenceId, ...inTransaction };
  return encodeSendFrame(origin, send, metadata, payload);
}

/** The transaction id for both the command and the metadata, or undefined outside a transaction. */
export function transactionIdFieldsOf({
  transaction,
}: ProducerContext): { readonly txnidMostBits: bigint; readonly txnidLeastBits: bigint } | undefined {
  if (transaction === undefined) return undefined;
  return { txnidMostBits: transaction.id.mostBits, txnidLeastBits: transaction.id.leastBits };
}

/** The sequence id that identifies a batch in its frame and receipt. */
export function batchSequenceId({ lowestSequenceId, highestSequenceId }: OutgoingBatch, byKey: boolean): number {
  return byKey ? highestSequenceId : lowestSequenceId;
}

/** A payload and the fields needed to decompress it. */
export interface CompressedPayload {
  readonly payload: Uint8Array;
  readonly compression?: number;
  /** Also set without compression, because compaction recognizes a tombstone by a size of 0. */
  readonly uncompressedSize: number;
}

/** Compresses a payload, unless that would not make it smaller. */
export function compressIfSmaller(payload: Uint8Array, { compression }: ProducerContext): CompressedPayload {
  if (compression === undefined || payload.length === 0) return { payload, uncompressedSize: payload.length };
  const smaller = compression.codec.compress(payload);
  if (smaller.length >= payload.length) return { payload, uncompressedSize: payload.length };
  return { payload: smaller, compression: compression.number, uncompressedSize: payload.length };
}

/** The key fields, the same in the metadata of an entry and of a message in a batch. */
function keyFieldsOf({ key, orderingKey }: Pick<EncodedMessage, 'key' | 'orderingKey'>): {
  partitionKey?: string | undefined;
  partitionKeyB64Encoded?: true | undefined;
  orderingKey?: Uint8Array | undefined;
} {
  return {
    partitionKey: key === undefined ? undefined : keyToStringOrBase64(key),
    partitionKeyB64Encoded: key === undefined || typeof key === 'string' ? undefined : true,
    orderingKey,
  };
}

function toKeyValueList(properties: Readonly<Record<string, string>>): KeyValue[] | undefined {
  let list: KeyValue[] | undefined;
  for (const key of Object.keys(properties)) (list ??= []).push({ key, value: properties[key] ?? '' });
  return list;
}
