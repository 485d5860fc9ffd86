// Decodes an entry into messages: checksum, decompression, batch, keys and properties.
import type { MessageCrypto } from '../encryption/message-crypto.js';
import { toError } from '../../../core/base/errors.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import { AckSet, MAX_BATCH_SIZE } from '../../../core/client/ack-set.js';
import { joinableChunk, type Chunk } from '../../../chunks/chunk.js';
import { ENTRY_PROPERTY, markUnreadable } from '../../../chunks/unreadable-message.js';
import { copyOf, keyOf, propertiesOf, timeOf } from '../protocol/message-fields.js';
import { decodeBatch, type BatchedMessage } from '../protocol/batch.js';
import type { CommandBody } from '../protocol/commands.js';
import { decompress, loadCodec, loadedCodec } from '../protocol/compression.js';
import { VALIDATION_ERRORS, decodeEntry, type Entry } from '../protocol/frames.js';
import { WireFormatError } from '../protocol/wire-format-error.js';

export type DecodedEntry =
  | {
      readonly kind: 'messages';
      /** The unacknowledged messages, in order. */
      readonly messages: readonly ReceivedMessage[];
      /** The permits that the entry used. */
      readonly charged: number;
      /** The unacknowledged indexes, if the entry is a batch. */
      readonly left: AckSet | undefined;
      /** Indexes removed by compaction. They are never acknowledged, so they must not hold back the entry. */
      readonly gone: AckSet | undefined;
    }
  /** A part of a message: see `decodeJoined`. */
  | { readonly kind: 'chunk'; readonly charged: number; readonly chunk: Chunk; readonly whole: WholeEntry }
  /** An internal broker marker. Acknowledge it and return its permits. */
  | { readonly kind: 'marker'; readonly charged: number }
  /** Intact but unsupported: encrypted, or in an unknown codec or format. */
  | { readonly kind: 'unreadable'; readonly charged: number; readonly reason: string }
  /** Damaged after it was published. Without metadata, `charged` is an estimate. */
  | { readonly kind: 'corrupt'; readonly charged: number; readonly reason: string };

export interface EntryPlace {
  readonly topic: string;
  readonly partition: number;
  /** The broker's count, minus redeliveries that the client requested for its own reasons. */
  readonly redeliveryCount: number;
  readonly connection: number;
  readonly maxDecompressedBytes: number;
  /** The size limit for a chunked message. */
  readonly maxChunkedMessageBytes: number;
  readonly encryption?: MessageCrypto | undefined;
  /** Set once the entry is decrypted. Every message built from its clear text must carry this. */
  readonly producer?: ReceivedMessage['producer'];
}

/** An entry as the broker sent it. */
export interface Arrival {
  readonly position: EntryPosition;
  readonly message: CommandBody<'MESSAGE'>;
  readonly section: Buffer;
  readonly place: EntryPlace;
}

/** Decodes one entry; a promise only when its codec is not loaded yet. Never throws or rejects. */
export function decodeArrival(
  message: CommandBody<'MESSAGE'>,
  section: Buffer,
  place: EntryPlace,
): DecodedEntry | Promise<DecodedEntry> {
  const entry = decodeEntry(section);
  const inexact = inexactReason(message);
  if ('reason' in entry) {
    const stays = inexact !== undefined || entry.validationError !== VALIDATION_ERRORS.checksum;
    return stays ? { kind: 'unreadable', charged: 1, reason: entry.reason } : corrupt(message, section, entry.reason);
  }
  const { metadata } = entry;
  const size = metadata.numMessagesInBatch;
  if (size !== undefined && (size < 1 || size > MAX_BATCH_SIZE)) {
    return { kind: 'unreadable', charged: Math.max(size, 0), reason: `invalid batch size ${size}` };
  }
  const left = size === undefined ? undefined : new AckSet(size, message.ackSet);
  const charged = left === undefined ? 1 : left.count;
  if (metadata.markerType !== undefined && inexact === undefined) return { kind: 'marker', charged };
  const clear = inexact ?? inClearText(entry, place);
  if (typeof clear === 'string') return { kind: 'unreadable', charged, reason: clear };
  const chunk = chunkOf(clear.entry, place.maxChunkedMessageBytes);
  if (typeof chunk === 'string') return { kind: 'unreadable', charged, reason: chunk };
  return decodeWithCodec({ entry: clear.entry, message, place: clear.place, left, charged, chunk });
}

function corrupt({ ackSet }: CommandBody<'MESSAGE'>, section: Buffer, reason: string): DecodedEntry {
  const salvaged = decodeEntry(section, false);
  const size = 'reason' in salvaged ? 0 : (salvaged.metadata.numMessagesInBatch ?? 1);
  const hasMetadata = size >= 1 && size <= MAX_BATCH_SIZE;
  return { kind: 'corrupt', charged: hasMetadata ? new AckSet(size, ackSet).count : 1, reason };
}

/** The whole entry as one message with its stored payload. If even the metadata is unreadable, the payload includes it. */
export function unreadableMessage({ message, section, place }: Arrival, reason: string): ReceivedMessage {
  const entry = decodeEntry(section, false);
  if (!('reason' in entry)) return withStoredPayload({ entry, message, place }, Buffer.from(entry.payload), reason);
  const bare = { metadata: { producerName: '', sequenceId: 0, publishTime: 0 }, payload: section };
  return markUnreadable(single({ entry: bare, message, place }, section), reason, { [ENTRY_PROPERTY]: 'null' });
}

/** An unreadable message with the fields of an entry, and with the metadata that is needed to decode `payload`. */
export function withStoredPayload(from: SingleEntry, payload: Buffer, reason: string): ReceivedMessage {
  const { metadata } = from.entry;
  const base64 = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString('base64');
  const { compression, uncompressedSize, numMessagesInBatch, compactedBatchIndexes, encryptionAlgo } = metadata;
  const { producerName, uuid, chunkId, numChunksFromMsg, totalChunkMsgSize } = metadata;
  const json = JSON.stringify({
    ...{ producerName, compression, uncompressedSize, numMessagesInBatch, compactedBatchIndexes },
    ...{ uuid, chunkId, numChunksFromMsg, totalChunkMsgSize, encryptionAlgo },
    encryptionKeys: metadata.encryptionKeys?.map((key) => ({ ...key, value: base64(key.value) })),
    encryptionParam: base64(metadata.encryptionParam),
    schemaVersion: base64(metadata.schemaVersion),
  });
  return markUnreadable({ ...single(from, NO_BYTES), payload, deliverAtMs: undefined }, reason, {
    [ENTRY_PROPERTY]: json,
  });
}

function decodeWithCodec(whole: WholeEntry): DecodedEntry | Promise<DecodedEntry> {
  const codecNumber = whole.entry.metadata.compression ?? 0;
  if (codecNumber === 0 || loadedCodec(codecNumber) !== undefined) return decodeWhole(whole);
  return loadCodec(codecNumber).then(
    () => decodeWhole(whole),
    (error: unknown) => ({ kind: 'unreadable', charged: whole.charged, reason: toError(error).message }),
  );
}

/** Detects an id that was rounded. Settling it would affect a different entry. */
export function inexactReason({ messageId: { ledgerId, entryId } }: CommandBody<'MESSAGE'>): string | undefined {
  if (Number.isSafeInteger(ledgerId) && Number.isSafeInteger(entryId)) return undefined;
  return 'its ledger id or entry id exceeds 2^53-1';
}

/** Decrypts the entry if it is encrypted, or returns the reason why that failed. */
function inClearText(entry: Entry, place: EntryPlace): Pick<WholeEntry, 'entry' | 'place'> | string {
  if (entry.metadata.encryptionKeys === undefined) return { entry, place };
  const result = place.encryption?.decrypt(entry) ?? 'it is encrypted';
  if (typeof result === 'string') return result;
  return { entry: result.entry, place: { ...place, producer: { encryptWith: result.encryptWith } } };
}

/** A readable entry and its delivery details. */
export interface WholeEntry {
  readonly entry: Entry;
  readonly message: CommandBody<'MESSAGE'>;
  readonly place: EntryPlace;
  readonly left: AckSet | undefined;
  readonly charged: number;
  readonly chunk: Chunk | undefined;
}

function decodeWhole(whole: WholeEntry): DecodedEntry {
  const { entry, left, charged, place, chunk } = whole;
  if (chunk !== undefined) return { kind: 'chunk', charged, chunk, whole };
  const size = entry.metadata.uncompressedSize ?? 0;
  const codec = loadedCodec(entry.metadata.compression ?? 0);
  if (codec !== undefined && size > place.maxDecompressedBytes) {
    return {
      kind: 'unreadable',
      charged,
      reason: `a payload of ${size} bytes after decompression exceeds "maxDecompressedBytes" (${place.maxDecompressedBytes})`,
    };
  }
  try {
    const payload = codec === undefined ? entry.payload : decompress(codec, entry.payload, size);
    if (left === undefined)
      return { kind: 'messages', messages: [single(whole, payload)], charged, left, gone: undefined };
    return { kind: 'messages', ...batched(whole, payload, left), charged, left };
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
    return { kind: 'unreadable', charged, reason: error.message };
  }
}

/**
 * Builds a reassembled message, using the metadata of the given chunk. It is marked unreadable if decompression fails.
 * @param payload the concatenated chunks, in a buffer that the message may keep.
 * @param joined its `askedBack` counts redeliveries that were not caused by failures.
 */
export function decodeJoined(
  { entry, message, place }: WholeEntry,
  payload: Buffer,
  joined: { readonly first: EntryPosition; readonly last: EntryPosition; readonly askedBack: number },
): ReceivedMessage {
  const { metadata } = entry;
  const { ledgerId, entryId, partition } = joined.last;
  const id = {
    ledgerId,
    entryId,
    partition,
    batchIndex: -1,
    batchSize: 0,
    topic: place.topic,
    firstChunk: joined.first,
  };
  try {
    const codec = loadedCodec(metadata.compression ?? 0);
    const own = codec === undefined ? payload : decompress(codec, payload, metadata.uncompressedSize ?? 0);
    return {
      ...single({ entry, message, place }, NO_BYTES),
      id,
      payload: metadata.nullValue === true ? null : own,
      redeliveryCount: Math.max(0, place.redeliveryCount - joined.askedBack),
    };
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
    return { ...withStoredPayload({ entry, message, place }, payload, error.message), id };
  }
}

const NO_BYTES = Buffer.alloc(0);

type SingleEntry = Pick<WholeEntry, 'entry' | 'message' | 'place'>;

function single({ entry: { metadata }, message, place }: SingleEntry, payload: Buffer): ReceivedMessage {
  const { ledgerId, entryId } = message.messageId;
  const { partition, topic } = place;
  return {
    id: { ledgerId, entryId, partition, batchIndex: -1, batchSize: 0, topic },
    payload: metadata.nullValue === true ? null : Buffer.from(payload),
    key: keyOf(metadata),
    orderingKey: copyOf(metadata.orderingKey),
    properties: propertiesOf(metadata.properties),
    eventTimeMs: timeOf(metadata.eventTime),
    deliverAtMs: metadata.deliverAtTime,
    publishTimeMs: metadata.publishTime,
    redeliveryCount: place.redeliveryCount,
    producerName: metadata.producerName,
    schemaVersion: schemaVersionOf(metadata),
    producer: place.producer,
    connection: place.connection,
  };
}

/** Some clients send an empty version for a message without a schema. */
function schemaVersionOf({ schemaVersion }: Entry['metadata']): string | undefined {
  return schemaVersion?.length === 8 ? Buffer.from(schemaVersion).toString('hex') : undefined;
}

function batched(
  whole: WholeEntry,
  payload: Buffer,
  left: AckSet,
): { readonly messages: ReceivedMessage[]; readonly gone: AckSet | undefined } {
  const { compactedBatchIndexes } = whole.entry.metadata;
  const messages: ReceivedMessage[] = [];
  const gone = new AckSet(left.size);
  const schemaVersion = schemaVersionOf(whole.entry.metadata);
  const pieces = new CopiedPieces(payload);
  for (const one of decodeBatch(payload, left.size, compactedBatchIndexes)) {
    if (one.metadata.compactedOut === true) continue;
    gone.clear(one.index);
    if (left.has(one.index)) messages.push(batchedMessage(whole, one, left.size, pieces, schemaVersion));
  }
  left.subtract(gone);
  return { messages, gone: gone.isEmpty ? undefined : gone };
}

/** Hot path: uses one object literal and no spread. */
function batchedMessage(
  { message, place, entry }: WholeEntry,
  { index: batchIndex, metadata, start, end }: BatchedMessage,
  batchSize: number,
  pieces: CopiedPieces,
  schemaVersion: string | undefined,
): ReceivedMessage {
  const { ledgerId, entryId } = message.messageId;
  return {
    id: { ledgerId, entryId, partition: place.partition, batchIndex, batchSize, topic: place.topic },
    payload: metadata.nullValue === true ? null : pieces.copy(start, end),
    key: keyOf(metadata),
    orderingKey: copyOf(metadata.orderingKey),
    properties: propertiesOf(metadata.properties),
    eventTimeMs: timeOf(metadata.eventTime),
    deliverAtMs: entry.metadata.deliverAtTime,
    publishTimeMs: entry.metadata.publishTime,
    redeliveryCount: place.redeliveryCount,
    producerName: entry.metadata.producerName,
    schemaVersion,
    producer: place.producer,
    connection: place.connection,
  };
}

/** @returns the chunk, the reason why it is invalid, or undefined if the entry is not a chunk. */
function chunkOf({ metadata, payload }: Entry, maxMessageBytes: number): Chunk | string | undefined {
  const { numChunksFromMsg: count = 1, chunkId: index = -1, totalChunkMsgSize: totalBytes = -1, uuid = '' } = metadata;
  if (count <= 1) return undefined;
  if (metadata.numMessagesInBatch !== undefined) {
    return `it is chunk ${index} of a message in ${count} chunks, but is also marked as a batch`;
  }
  const { producerName, publishTime: publishTimeMs, uncompressedSize: uncompressedBytes = 0 } = metadata;
  const entry = { producerName, publishTimeMs, uncompressedBytes, bytes: payload.length };
  return joinableChunk({ uuid, index, count, totalBytes }, entry, maxMessageBytes);
}

/** The most extra memory that one message can retain. Matches Node's buffer pool size. */
const PIECE_BYTES = 8 * 1024;

/**
 * Copies ranges of a buffer into small shared blocks. A view would let one message retain megabytes, and a separate
 * allocation per message would cost more than decoding it.
 */
class CopiedPieces {
  readonly #source: Buffer;
  #piece = Buffer.alloc(0);
  /** The offset of the current block in the source. */
  #start = 0;

  constructor(source: Buffer) {
    this.#source = source;
  }

  /** Copies `source[start, end)`. Ranges must be requested in ascending order. */
  copy(start: number, end: number): Buffer {
    if (end > this.#start + this.#piece.length) {
      const pieceEnd = Math.max(end, start + PIECE_BYTES);
      this.#piece = Buffer.from(this.#source.subarray(start, pieceEnd));
      this.#start = start;
    }
    return this.#piece.subarray(start - this.#start, end - this.#start);
  }
}
