// Decodes an entry into messages: checksum, decompression, batch, keys and properties.
import { ENTRY_METADATA_PROPERTY } from '../../../../core/message/unreadable-properties.js';
import type { MessageCrypto } from '../../encryption/message-crypto.js';
import { toError } from '../../../../core/base/errors.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import type { EntryPosition } from '../../../../core/message/message-id.js';
import { AckSet, MAX_BATCH_SIZE } from '../../../../core/client/ack-set.js';
import { validateChunk, type Chunk } from '../../../shared/chunks/chunk.js';
import { markUnreadable } from '../../../shared/chunks/unreadable-message.js';
import { copyBytes, keyOf, propertiesOf, timestampUnlessZero } from '../../protocol/message-fields.js';
import { decodeBatch, type BatchedMessage } from '../../protocol/batch.js';
import type { CommandBody } from '../../protocol/commands.js';
import { decompress, loadCodec, getCodecIfLoaded } from '../../protocol/compression.js';
import { VALIDATION_ERRORS, decodeEntry, type Entry } from '../../protocol/frames.js';
import { WireFormatError } from '../../protocol/wire-format-error.js';

export type DecodedEntry =
  | {
      readonly kind: 'messages';
      /** The unacknowledged messages, in order. */
      readonly messages: readonly ReceivedMessage[];
      /** The permits that the entry used. */
      readonly permitsUsed: number;
      /** The unacknowledged indexes, if the entry is a batch. */
      readonly deliverableIndexes: AckSet | undefined;
      /** Indexes removed by compaction. They are never acknowledged, so they must not hold back the entry. */
      readonly compactedIndexes: AckSet | undefined;
    }
  /** A part of a message: see `decodeChunkedMessage`. */
  | {
      readonly kind: 'chunk';
      readonly permitsUsed: number;
      readonly chunk: Chunk;
      readonly readableEntry: ReadableEntry;
    }
  /** An internal broker marker. Acknowledge it and return its permits. */
  | { readonly kind: 'marker'; readonly permitsUsed: number }
  /** Intact but unsupported: encrypted, or in an unknown codec or format. */
  | { readonly kind: 'unreadable'; readonly permitsUsed: number; readonly reason: string }
  /** Damaged after it was published. Without metadata, `permitsUsed` is an estimate. */
  | { readonly kind: 'corrupt'; readonly permitsUsed: number; readonly reason: string };

export interface EntryContext {
  readonly topic: string;
  readonly partition: number;
  /** The broker's count, minus redeliveries that the client requested for its own reasons. */
  readonly redeliveryCount: number;
  readonly connectionGeneration: number;
  readonly maxDecompressedBytes: number;
  /** The size limit for a chunked message. */
  readonly maxChunkedMessageBytes: number;
  readonly encryption?: MessageCrypto | undefined;
  /** Set once the entry is decrypted. Every message built from its clear text must carry this. */
  readonly producerEncryptionOptions?: ReceivedMessage['producer'];
}

/** An entry as the broker sent it. */
export interface ReceivedEntry {
  readonly position: EntryPosition;
  readonly messageCommand: CommandBody<'MESSAGE'>;
  readonly entryBytes: Buffer;
  readonly context: EntryContext;
}

/** Decodes one entry; a promise only when its codec is not loaded yet. Never throws or rejects. */
export function decodeReceivedEntry(
  message: CommandBody<'MESSAGE'>,
  section: Buffer,
  context: EntryContext,
): DecodedEntry | Promise<DecodedEntry> {
  const entry = decodeEntry(section);
  if ('reason' in entry) {
    const isPermanent =
      describeUnsafeIntegerId(message) !== undefined || entry.validationError !== VALIDATION_ERRORS.checksum;
    return isPermanent
      ? { kind: 'unreadable', permitsUsed: 1, reason: entry.reason }
      : corruptEntryResult(message, section, entry.reason);
  }
  return decodeIntactEntry(message, entry, context);
}

/** Like `decodeReceivedEntry`, after the checksum and the metadata have been read. */
export function decodeIntactEntry(
  message: CommandBody<'MESSAGE'>,
  entry: Entry,
  context: EntryContext,
): DecodedEntry | Promise<DecodedEntry> {
  const inexact = describeUnsafeIntegerId(message);
  const { metadata } = entry;
  const size = metadata.numMessagesInBatch;
  if (size !== undefined && (size < 1 || size > MAX_BATCH_SIZE)) {
    return { kind: 'unreadable', permitsUsed: Math.max(size, 0), reason: `invalid batch size ${size}` };
  }
  const deliverable = size === undefined ? undefined : new AckSet(size, message.ackSet);
  const permitsUsed = deliverable === undefined ? 1 : deliverable.count;
  if (metadata.markerType !== undefined && inexact === undefined) return { kind: 'marker', permitsUsed };
  const decrypted = inexact ?? decryptEntry(entry, context);
  if (typeof decrypted === 'string') return { kind: 'unreadable', permitsUsed, reason: decrypted };
  const chunk = parseChunk(decrypted.entry, context.maxChunkedMessageBytes);
  if (typeof chunk === 'string') return { kind: 'unreadable', permitsUsed, reason: chunk };
  return loadCompressionCodecAndDecode({
    entry: decrypted.entry,
    messageCommand: message,
    context: decrypted.context,
    deliverableIndexes: deliverable,
    permitsUsed,
    chunk,
  });
}

function corruptEntryResult({ ackSet }: CommandBody<'MESSAGE'>, section: Buffer, reason: string): DecodedEntry {
  const salvaged = decodeEntry(section, false);
  const size = 'reason' in salvaged ? 0 : (salvaged.metadata.numMessagesInBatch ?? 1);
  const hasMetadata = size >= 1 && size <= MAX_BATCH_SIZE;
  return { kind: 'corrupt', permitsUsed: hasMetadata ? new AckSet(size, ackSet).count : 1, reason };
}

/** The whole entry as one message with its stored payload. If even the metadata is unreadable, the payload includes it. */
export function toUnreadableMessage(
  { messageCommand, entryBytes, context }: ReceivedEntry,
  reason: string,
): ReceivedMessage {
  const entry = decodeEntry(entryBytes, false);
  if (!('reason' in entry)) {
    return toUnreadableWithRawPayload({ entry, messageCommand, context }, Buffer.from(entry.payload), reason);
  }
  const bare = { metadata: { producerName: '', sequenceId: 0, publishTime: 0 }, payload: entryBytes };
  return markUnreadable(toUnbatchedMessage({ entry: bare, messageCommand, context }, entryBytes), reason, {
    [ENTRY_METADATA_PROPERTY]: 'null',
  });
}

/** An unreadable message with the fields of an entry, and with the metadata that is needed to decode `payload`. */
export function toUnreadableWithRawPayload(from: UnbatchedEntry, payload: Buffer, reason: string): ReceivedMessage {
  const { metadata } = from.entry;
  const base64 = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString('base64');
  const { compression, uncompressedSize, numMessagesInBatch, compactedBatchIndexes, encryptionAlgo } = metadata;
  const { producerName, uuid, chunkId, numChunksFromMsg, totalChunkMsgSize } = metadata;
  const json = JSON.stringify({
    producerName,
    compression,
    uncompressedSize,
    numMessagesInBatch,
    compactedBatchIndexes,
    uuid,
    chunkId,
    numChunksFromMsg,
    totalChunkMsgSize,
    encryptionAlgo,
    encryptionKeys: metadata.encryptionKeys?.map((key) => ({ ...key, value: base64(key.value) })),
    encryptionParam: base64(metadata.encryptionParam),
    schemaVersion: base64(metadata.schemaVersion),
    // A retry topic numbers its schemas differently from the original topic.
    schemaTopic: metadata.encryptionKeys && schemaVersionOf(metadata) && from.context.topic,
    nullValue: metadata.nullValue,
  });
  return markUnreadable({ ...toUnbatchedMessage(from, NO_BYTES), payload, deliverAtMs: undefined }, reason, {
    [ENTRY_METADATA_PROPERTY]: json,
  });
}

function loadCompressionCodecAndDecode(whole: ReadableEntry): DecodedEntry | Promise<DecodedEntry> {
  const codecNumber = whole.entry.metadata.compression ?? 0;
  if (codecNumber === 0 || getCodecIfLoaded(codecNumber) !== undefined) return decodeReadableEntry(whole);
  return loadCodec(codecNumber).then(
    () => decodeReadableEntry(whole),
    (error: unknown) => ({ kind: 'unreadable', permitsUsed: whole.permitsUsed, reason: toError(error).message }),
  );
}

/** Detects an id that was rounded. Settling it would affect a different entry. */
export function describeUnsafeIntegerId({
  messageId: { ledgerId, entryId },
}: CommandBody<'MESSAGE'>): string | undefined {
  if (Number.isSafeInteger(ledgerId) && Number.isSafeInteger(entryId)) return undefined;
  return 'its ledger id or entry id exceeds 2^53-1';
}

/** Decrypts the entry if it is encrypted, or returns the reason why that failed. */
function decryptEntry(entry: Entry, context: EntryContext): Pick<ReadableEntry, 'entry' | 'context'> | string {
  if (entry.metadata.encryptionKeys === undefined) return { entry, context };
  const result = context.encryption?.decrypt(entry) ?? 'it is encrypted';
  if (typeof result === 'string') return result;
  return {
    entry: result.entry,
    context: { ...context, producerEncryptionOptions: { encryptWith: result.encryptWith } },
  };
}

/** A readable entry and its delivery details. */
export interface ReadableEntry {
  readonly entry: Entry;
  readonly messageCommand: CommandBody<'MESSAGE'>;
  readonly context: EntryContext;
  readonly deliverableIndexes: AckSet | undefined;
  readonly permitsUsed: number;
  readonly chunk: Chunk | undefined;
}

function decodeReadableEntry(whole: ReadableEntry): DecodedEntry {
  const { entry, deliverableIndexes, permitsUsed, context, chunk } = whole;
  if (chunk !== undefined) return { kind: 'chunk', permitsUsed, chunk, readableEntry: whole };
  const size = entry.metadata.uncompressedSize ?? 0;
  const codec = getCodecIfLoaded(entry.metadata.compression ?? 0);
  if (codec !== undefined && size > context.maxDecompressedBytes) {
    return {
      kind: 'unreadable',
      permitsUsed,
      reason: `a payload of ${size} bytes after decompression exceeds "maxDecompressedBytes" (${context.maxDecompressedBytes}); raise that option, or the heap limit from which its default derives`,
    };
  }
  try {
    const payload = codec === undefined ? entry.payload : decompress(codec, entry.payload, size);
    if (deliverableIndexes === undefined) {
      return {
        kind: 'messages',
        messages: [toUnbatchedMessage(whole, payload)],
        permitsUsed,
        deliverableIndexes,
        compactedIndexes: undefined,
      };
    }
    return {
      kind: 'messages',
      ...decodeBatchMessages(whole, payload, deliverableIndexes),
      permitsUsed,
      deliverableIndexes,
    };
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
    return { kind: 'unreadable', permitsUsed, reason: error.message };
  }
}

/**
 * Builds a reassembled message, using the metadata of the given chunk. It is marked unreadable if decompression fails.
 * @param payload the concatenated chunks, in a buffer that the message may keep.
 * @param joined its `clientRedeliveries` counts redeliveries that were not caused by failures.
 */
export function decodeChunkedMessage(
  { entry, messageCommand, context }: ReadableEntry,
  payload: Buffer,
  joined: { readonly first: EntryPosition; readonly last: EntryPosition; readonly clientRedeliveries: number },
): ReceivedMessage {
  const { metadata } = entry;
  const { ledgerId, entryId, partition } = joined.last;
  const id = {
    ledgerId,
    entryId,
    partition,
    batchIndex: -1,
    batchSize: 0,
    topic: context.topic,
    firstChunk: joined.first,
  };
  try {
    const codec = getCodecIfLoaded(metadata.compression ?? 0);
    const decompressed = codec === undefined ? payload : decompress(codec, payload, metadata.uncompressedSize ?? 0);
    return {
      ...toUnbatchedMessage({ entry, messageCommand, context }, NO_BYTES),
      id,
      payload: metadata.nullValue === true ? null : decompressed,
      redeliveryCount: Math.max(0, context.redeliveryCount - joined.clientRedeliveries),
    };
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
    return { ...toUnreadableWithRawPayload({ entry, messageCommand, context }, payload, error.message), id };
  }
}

const NO_BYTES = Buffer.alloc(0);

type UnbatchedEntry = Pick<ReadableEntry, 'entry' | 'messageCommand' | 'context'>;

function toUnbatchedMessage(
  { entry: { metadata }, messageCommand, context }: UnbatchedEntry,
  payload: Buffer,
): ReceivedMessage {
  const { ledgerId, entryId } = messageCommand.messageId;
  const { partition, topic } = context;
  return {
    id: { ledgerId, entryId, partition, batchIndex: -1, batchSize: 0, topic },
    payload: metadata.nullValue === true ? null : Buffer.from(payload),
    key: keyOf(metadata),
    orderingKey: copyBytes(metadata.orderingKey),
    properties: propertiesOf(metadata.properties),
    eventTimeMs: timestampUnlessZero(metadata.eventTime),
    deliverAtMs: metadata.deliverAtTime,
    publishTimeMs: metadata.publishTime,
    redeliveryCount: context.redeliveryCount,
    producerName: metadata.producerName,
    schemaVersion: schemaVersionOf(metadata),
    producer: context.producerEncryptionOptions,
    connection: context.connectionGeneration,
  };
}

/** Some clients send an empty version for a message without a schema. */
function schemaVersionOf({ schemaVersion }: Entry['metadata']): string | undefined {
  return schemaVersion?.length === 8 ? Buffer.from(schemaVersion).toString('hex') : undefined;
}

function decodeBatchMessages(
  whole: ReadableEntry,
  payload: Buffer,
  deliverable: AckSet,
): { readonly messages: ReceivedMessage[]; readonly compactedIndexes: AckSet | undefined } {
  const { compactedBatchIndexes } = whole.entry.metadata;
  const messages: ReceivedMessage[] = [];
  const compactedIndexes = new AckSet(deliverable.size);
  const schemaVersion = schemaVersionOf(whole.entry.metadata);
  const copier = new BlockCopier(payload);
  for (const member of decodeBatch(payload, deliverable.size, compactedBatchIndexes)) {
    if (member.metadata.compactedOut === true) continue;
    compactedIndexes.clear(member.index);
    if (deliverable.has(member.index)) {
      messages.push(toBatchedMessage(whole, member, deliverable.size, copier, schemaVersion));
    }
  }
  deliverable.subtract(compactedIndexes);
  return { messages, compactedIndexes: compactedIndexes.isEmpty ? undefined : compactedIndexes };
}

/** Hot path: uses one object literal and no spread. */
function toBatchedMessage(
  { messageCommand, context, entry }: ReadableEntry,
  { index: batchIndex, metadata, payloadStart, payloadEnd }: BatchedMessage,
  batchSize: number,
  copier: BlockCopier,
  schemaVersion: string | undefined,
): ReceivedMessage {
  const { ledgerId, entryId } = messageCommand.messageId;
  return {
    id: { ledgerId, entryId, partition: context.partition, batchIndex, batchSize, topic: context.topic },
    payload: metadata.nullValue === true ? null : copier.copy(payloadStart, payloadEnd),
    key: keyOf(metadata),
    orderingKey: copyBytes(metadata.orderingKey),
    properties: propertiesOf(metadata.properties),
    eventTimeMs: timestampUnlessZero(metadata.eventTime),
    deliverAtMs: entry.metadata.deliverAtTime,
    publishTimeMs: entry.metadata.publishTime,
    redeliveryCount: context.redeliveryCount,
    producerName: entry.metadata.producerName,
    schemaVersion,
    producer: context.producerEncryptionOptions,
    connection: context.connectionGeneration,
  };
}

/** @returns the chunk, the reason why it is invalid, or undefined if the entry is not a chunk. */
function parseChunk({ metadata, payload }: Entry, maxMessageBytes: number): Chunk | string | undefined {
  const { numChunksFromMsg: count = 1, chunkId: index = -1, totalChunkMsgSize: totalBytes = -1, uuid = '' } = metadata;
  if (count <= 1) return undefined;
  if (metadata.numMessagesInBatch !== undefined) {
    return `it is chunk ${index} of a message in ${count} chunks, but is also marked as a batch`;
  }
  const { producerName, publishTime: publishTimeMs, uncompressedSize: uncompressedBytes = 0 } = metadata;
  const entry = { producerName, publishTimeMs, uncompressedBytes, bytes: payload.length };
  return validateChunk({ uuid, index, count, totalBytes }, entry, maxMessageBytes);
}

/** The most extra memory that one message can retain. Matches Node's buffer pool size. */
const COPY_BLOCK_BYTES = 8 * 1024;

/**
 * Copies ranges of a buffer into small shared blocks. A view would let one message retain megabytes, and a separate
 * allocation per message would cost more than decoding it.
 */
class BlockCopier {
  readonly #source: Buffer;
  #block = Buffer.alloc(0);
  /** The offset of the current block in the source. */
  #blockOffset = 0;

  constructor(source: Buffer) {
    this.#source = source;
  }

  /** Copies `source[start, end)`. Ranges must be requested in ascending order. */
  copy(start: number, end: number): Buffer {
    if (end > this.#blockOffset + this.#block.length) {
      const blockEnd = Math.max(end, start + COPY_BLOCK_BYTES);
      this.#block = Buffer.from(this.#source.subarray(start, blockEnd));
      this.#blockOffset = start;
    }
    return this.#block.subarray(start - this.#blockOffset, end - this.#blockOffset);
  }
}
