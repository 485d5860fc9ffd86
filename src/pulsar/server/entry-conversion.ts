// Converts between the protocol's entries and the broker's messages. Like Pulsar, the server never decompresses or
// decrypts. It stores such an entry unchanged as the payload of a marked message.
import { publishRefused } from '../broker/base/broker-errors.js';
import type { ChunkOrigin, Entry as BrokerEntry } from '../broker/log/entry.js';
import { keyToStringOrBase64 } from '../../core/message/key-hash.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { NO_PROPERTIES } from '../../core/message/properties.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';
import { BatchWriter, decodeBatch } from '../client/protocol/batch.js';
import type { CommandBody } from '../client/protocol/commands.js';
import { decodeEntry, encodeMessage, type Entry } from '../client/protocol/frames.js';
import { messageFieldsOf } from '../client/protocol/message-fields.js';
import type { MessageMetadata } from '../client/protocol/message-metadata.js';
import { schemaWithVersion, schemaVersionOf } from './schema-commands.js';

const UNDECODED_ENTRY_PROPERTY = 'pulsework-opaque-entry';
/** Stands for each further message of an opaque batch, so that the broker counts permits and acknowledgements. */
const PLACEHOLDER_MESSAGE: EncodedMessage = { payload: null, properties: NO_PROPERTIES };
/** The declared size of an opaque batch cannot be verified, and each placeholder takes memory. */
const MAX_BATCH_MESSAGES = 100_000;

/** Shared by all connections, which is safe because encoding is synchronous. */
const batchWriter: BatchWriter = new BatchWriter();

export type EntryContent =
  | { readonly batch: readonly EncodedMessage[] }
  | { readonly message: EncodedMessage; readonly chunk: ChunkOrigin | undefined };

/**
 * @param section The bytes from which `entry` was decoded.
 * @param schemas The topic's schemas.
 * @throws WireFormatError or TransportError PUBLISH_REFUSED for an invalid batch.
 */
export function toEntryContent(entry: Entry, section: Buffer, schemas: readonly SchemaInfo[]): EntryContent {
  const { metadata } = entry;
  const { numMessagesInBatch: count = 1, deliverAtTime: deliverAtMs, schemaVersion } = metadata;
  if (count < 1 || count > MAX_BATCH_MESSAGES) {
    throw publishRefused(`a batch must hold 1 to ${MAX_BATCH_MESSAGES} messages, got ${count}`);
  }
  const schema = schemaVersion && schemaWithVersion(schemas, schemaVersion);
  const messages = tryDecodeMessages(entry) ?? wrapUndecodedEntry(metadata, section);
  const [message = PLACEHOLDER_MESSAGE, ...others] = messages.map((one) => ({ ...one, schema, deliverAtMs }));
  // The broker delays only single messages.
  const isSingle = metadata.numMessagesInBatch === undefined || (count === 1 && deliverAtMs !== undefined);
  return isSingle ? { message, chunk: chunkOf(metadata, message) } : { batch: [message, ...others] };
}

/** Returns undefined if the entry could not be rebuilt from its messages. */
function tryDecodeMessages({ metadata, payload }: Entry): readonly EncodedMessage[] | undefined {
  const { compression = 0, encryptionKeys, numMessagesInBatch: count, sequenceId } = metadata;
  if (compression !== 0 || encryptionKeys !== undefined) return undefined;
  const parts =
    count === undefined ? [{ metadata, payloadStart: 0, payloadEnd: payload.length }] : decodeBatch(payload, count);
  if (parts.some((part, index) => (part.metadata.sequenceId ?? sequenceId + index) !== sequenceId + index)) {
    return undefined;
  }
  const messages = parts.map((part) => ({
    ...messageFieldsOf(part.metadata),
    payload: part.metadata.nullValue === true ? null : payload.subarray(part.payloadStart, part.payloadEnd),
  }));
  return messages[0]?.properties[UNDECODED_ENTRY_PROPERTY] === undefined ? messages : undefined;
}

function wrapUndecodedEntry(metadata: MessageMetadata, section: Buffer): readonly EncodedMessage[] {
  const first = { ...messageFieldsOf(metadata), payload: section, properties: { [UNDECODED_ENTRY_PROPERTY]: '' } };
  return Array.from({ length: metadata.numMessagesInBatch ?? 1 }, (_, index) =>
    index === 0 ? first : PLACEHOLDER_MESSAGE,
  );
}

function chunkOf(metadata: MessageMetadata, { payload }: EncodedMessage): ChunkOrigin | undefined {
  const { uuid = '', chunkId: index = 0, numChunksFromMsg: count = 1, totalChunkMsgSize: total = 0 } = metadata;
  // An opaque chunk includes its metadata, so it can be larger than the whole message.
  return count > 1 ? { uuid, index, count, totalBytes: Math.max(total, payload?.length ?? 0) } : undefined;
}

export function encodeMessageFrame(command: CommandBody<'MESSAGE'>, entry: BrokerEntry): Buffer {
  const first = entry.messageAt(0);
  const { producerName, sequenceId, batchSize } = entry;
  let payload = first.payload ?? new Uint8Array();
  if (first.properties[UNDECODED_ENTRY_PROPERTY] !== undefined) {
    const original = decodeEntry(Buffer.from(payload.buffer, payload.byteOffset, payload.length));
    if ('metadata' in original) return encodeMessage(command, original.metadata, original.payload);
  }
  if (batchSize > 0) {
    batchWriter.reset();
    entry.messages.forEach((message, index) => batchWriter.addMessage(message, sequenceId + index));
    payload = batchWriter.view();
  }
  const metadata = {
    producerName,
    sequenceId,
    publishTime: Math.floor(entry.publishTimeMs),
    schemaVersion: first.schema && schemaVersionOf(first.schema),
    uncompressedSize: entry.chunk?.totalBytes ?? payload.length,
    ...(batchSize > 0 ? { numMessagesInBatch: batchSize } : singleMessageMetadata(first, entry.chunk)),
  };
  return encodeMessage(command, metadata, payload);
}

function singleMessageMetadata(message: EncodedMessage, chunk: ChunkOrigin | undefined): Partial<MessageMetadata> {
  const { key, orderingKey, properties, eventTimeMs, deliverAtMs, payload } = message;
  return {
    properties: Object.entries(properties).map(([name, value]) => ({ key: name, value })),
    ...(key !== undefined && {
      partitionKey: keyToStringOrBase64(key),
      partitionKeyB64Encoded: typeof key !== 'string',
    }),
    orderingKey,
    eventTime: eventTimeMs,
    deliverAtTime: deliverAtMs && Math.ceil(deliverAtMs),
    nullValue: payload === null ? true : undefined,
    uuid: chunk?.uuid,
    chunkId: chunk?.index,
    numChunksFromMsg: chunk?.count,
    totalChunkMsgSize: chunk?.totalBytes,
  };
}
