// Formats, parses and compares message ids. Ledger, entry, partition and batch index all count (S-46).
import { PulseworkError, describeValue } from '../base/errors.js';

/** Identifies a stored message. Numeric fields are integers up to 2^53-1; larger values are rejected. */
export interface MessageId {
  readonly ledgerId: number;
  readonly entryId: number;
  /** The partition of a partitioned topic, -1 when the topic has none. */
  readonly partition: number;
  /** The index within a producer batch, or -1 if the entry is not a batch. */
  readonly batchIndex: number;
  /** How many messages the entry holds, 0 when it is not a batch. */
  readonly batchSize: number;
  /** Full name of the topic the message came from, with `-partition-N` where it has one; '' when unknown. */
  readonly topic: string;
  /**
   * The first entry of a chunked message; the other fields identify the last chunk. As in Java, it does not affect
   * formatting, equality or order. Absent if the message is not chunked.
   */
  readonly firstChunk?: EntryPosition | undefined;
}

/** Identifies an entry, the unit of redelivery. Messages in a producer batch share one entry. @advanced */
export interface EntryPosition {
  readonly ledgerId: number;
  readonly entryId: number;
  readonly partition: number;
}

/** Spans and outgoing messages need the id of every message, and a producer batch shares most of the text. */
let lastBatch: (EntryPosition & { readonly prefix: string }) | undefined;

/** Formats an id like the Java client: `ledger:entry:partition`, plus `:batchIndex` for a batched message. */
export function formatMessageId(id: MessageId): string {
  const { ledgerId, entryId, partition, batchIndex } = id;
  if (batchIndex < 0) return `${ledgerId}:${entryId}:${partition}`;
  if (lastBatch === undefined || !sameEntry(lastBatch, id)) {
    lastBatch = { ledgerId, entryId, partition, prefix: `${ledgerId}:${entryId}:${partition}:` };
  }
  return `${lastBatch.prefix}${batchIndex}`;
}

/**
 * Parses the output of `formatMessageId`, which omits the batch size and the topic.
 * @throws PulseworkError MESSAGE_ID_INVALID if the format is wrong or a number exceeds 2^53-1.
 */
export function parseMessageId(text: string, topic = ''): MessageId {
  const match = /^(-?\d+):(-?\d+):(-?\d+)(?::(-?\d+))?$/.exec(text);
  if (match === null) {
    throw new PulseworkError(
      'MESSAGE_ID_INVALID',
      `message id must be ledger:entry:partition[:batch], got ${describeValue(text)}`,
    );
  }
  const [ledgerId = 0, entryId = 0, partition = 0, batchIndex = -1] = match
    .slice(1)
    .filter((part) => (part as string | undefined) !== undefined)
    .map(Number);
  const id = { ledgerId, entryId, partition, batchIndex, batchSize: 0, topic };
  checkMessageId(id);
  return id;
}

/** @throws PulseworkError MESSAGE_ID_INVALID naming the field that is not a whole number within 2^53-1. */
export function checkMessageId(id: MessageId): void {
  if (typeof id !== 'object' || (id as unknown) === null) {
    throw new PulseworkError('MESSAGE_ID_INVALID', `message id must be an object, got ${describeValue(id)}`);
  }
  const { ledgerId, entryId, partition, batchIndex, batchSize, firstChunk } = id;
  // Runs on every acknowledgement, so avoid allocations for a valid id.
  const isWhole = Number.isSafeInteger;
  if (!isWhole(ledgerId) || !isWhole(entryId) || !isWhole(partition) || !isWhole(batchIndex) || !isWhole(batchSize)) {
    const fields = Object.entries({ ledgerId, entryId, partition, batchIndex, batchSize });
    const [field, value] = fields.find(([, number]) => !isWhole(number)) ?? [];
    const rule = `message id field ${field} must be an integer up to 2^53-1`;
    throw new PulseworkError('MESSAGE_ID_INVALID', `${rule}, got ${describeValue(value)}`);
  }
  if (firstChunk === undefined) return;
  if (Number.isSafeInteger(firstChunk.ledgerId) && Number.isSafeInteger(firstChunk.entryId)) return;
  const rule = 'message id field firstChunk must have a ledgerId and an entryId that are integers up to 2^53-1';
  throw new PulseworkError('MESSAGE_ID_INVALID', `${rule}, got ${describeValue(firstChunk)}`);
}

/** Does not check the elements. @throws PulseworkError MESSAGE_ID_INVALID if `ids` is not an array. */
export function checkMessageIdList(ids: readonly MessageId[]): void {
  if (Array.isArray(ids)) return;
  throw new PulseworkError('MESSAGE_ID_INVALID', `message ids must be an array, got ${describeValue(ids)}`);
}

/**
 * Formats ledger, entry and batch index as a string that sorts in order within a partition, or for a key across segments.
 * A segment can start a ledger after its successors have started theirs, so its id comes first. The letter sorts it after
 * every position without a segment: those of a topic before its migration, and those that Pulsework 1.0 returned.
 */
export function formatSortablePosition({ ledgerId, entryId, batchIndex }: MessageId, segmentId?: number): string {
  const position = `${padDigits(ledgerId, 16)}-${padDigits(entryId, 16)}-${padDigits(batchIndex + 1, 8)}`;
  return segmentId === undefined ? position : `s${padDigits(segmentId, 16)}-${position}`;
}

function padDigits(value: number, width: number): string {
  return String(value).padStart(width, '0');
}

/** The same message: ledger, entry, partition and batch index are equal. */
export function sameMessageId(a: MessageId, b: MessageId): boolean {
  return sameEntry(a, b) && a.batchIndex === b.batchIndex;
}

/** The same entry, whatever the batch index. */
export function sameEntry(a: EntryPosition, b: EntryPosition): boolean {
  return a.ledgerId === b.ledgerId && a.entryId === b.entryId && a.partition === b.partition;
}

/** Negative when `a` comes first on its topic: by ledger, entry, batch index; the partition only breaks ties. */
export function compareMessageIds(a: MessageId, b: MessageId): number {
  return a.ledgerId - b.ledgerId || a.entryId - b.entryId || a.batchIndex - b.batchIndex || a.partition - b.partition;
}
