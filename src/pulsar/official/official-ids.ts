// Converts message ids between the official client and the port. The client's id is opaque, so conversion uses its
// protobuf form. Ids are validated before deserializing, because a parse failure crashes the process.
import { PulseworkError } from '../../core/base/errors.js';
import { checkMessageId, type MessageId } from '../../core/message/message-id.js';
import type { OfficialMessageId, OfficialModule } from './official-client.js';

/**
 * The client does not expose batch sizes. This placeholder exceeds any real size, so a batch is never considered
 * complete too early.
 */
export const UNKNOWN_BATCH_SIZE = 2 ** 31 - 1;

type Position = Pick<MessageId, 'ledgerId' | 'entryId'>;

/** Fields of MessageIdData. */
const LEDGER_ID_FIELD = 1;
const ENTRY_ID_FIELD = 2;
const PARTITION_FIELD = 3;
const BATCH_INDEX_FIELD = 4;
const BATCH_SIZE_FIELD = 6;
const FIRST_CHUNK_FIELD = 7;

const WIRE_TYPE_VARINT = 0;
const WIRE_TYPE_LENGTH_DELIMITED = 2;
/** Unsigned 64-bit -1, rounded to a double. Brokers return it for a duplicate. Nearby values are invalid anyway. */
const UINT64_MINUS_ONE = 2 ** 64;

/** @param topicOf the full topic name for a partition, -1 for none. @throws PulseworkError MESSAGE_ID_INVALID. */
export function toMessageId(id: OfficialMessageId, topicOf: (partition: number) => string): MessageId {
  const { fields, firstChunk } = decodeMessageIdFields(id.serialize());
  const partition = fields[PARTITION_FIELD] ?? -1;
  const batchIndex = fields[BATCH_INDEX_FIELD] ?? -1;
  const batchSize = fields[BATCH_SIZE_FIELD] ?? 0;
  const result = {
    ledgerId: requireIdField(fields[LEDGER_ID_FIELD]),
    entryId: requireIdField(fields[ENTRY_ID_FIELD]),
    partition,
    batchIndex,
    batchSize: batchIndex < 0 ? 0 : batchSize > 0 ? batchSize : UNKNOWN_BATCH_SIZE,
    topic: topicOf(partition),
    ...(firstChunk !== undefined && { firstChunk: { ...firstChunk, partition } }),
  };
  checkMessageId(result);
  return result;
}

/** The id of the whole entry. @throws PulseworkError MESSAGE_ID_INVALID. */
export function toOfficialEntryId({ MessageId: ids }: OfficialModule, id: MessageId): OfficialMessageId {
  checkMessageId(id);
  const bytes = encodePosition(id);
  if (id.partition >= 0) bytes.push(PARTITION_FIELD << 3, ...encodeVarint(BigInt(id.partition)));
  return ids.deserialize(Buffer.from(bytes));
}

/**
 * An id that makes a seek include its target. After a seek the client drops messages up to and including the id. For a
 * chunked id it seeks to the first chunk but compares with the last, so the last is set to a position before all messages.
 * @throws PulseworkError MESSAGE_ID_INVALID.
 */
export function toInclusiveSeekId({ MessageId: ids }: OfficialModule, id: MessageId): OfficialMessageId {
  checkMessageId(id);
  const first = encodePosition(id.firstChunk ?? id);
  const last = encodePosition({ ledgerId: -1, entryId: -1 });
  return ids.deserialize(
    Buffer.from([...last, (FIRST_CHUNK_FIELD << 3) | WIRE_TYPE_LENGTH_DELIMITED, first.length, ...first]),
  );
}

function encodePosition({ ledgerId, entryId }: Position): number[] {
  const unsigned = (value: number): number[] => encodeVarint(BigInt.asUintN(64, BigInt(value)));
  return [LEDGER_ID_FIELD << 3, ...unsigned(ledgerId), ENTRY_ID_FIELD << 3, ...unsigned(entryId)];
}

function readPosition(bytes: Uint8Array): Position {
  const { fields } = decodeMessageIdFields(bytes);
  return { ledgerId: requireIdField(fields[LEDGER_ID_FIELD]), entryId: requireIdField(fields[ENTRY_ID_FIELD]) };
}

/** Reads numeric fields by number and skips unknown ones. Avoids BigInt and Map, because it runs per message. */
function decodeMessageIdFields(bytes: Uint8Array): {
  fields: readonly (number | undefined)[];
  firstChunk: Position | undefined;
} {
  let firstChunk: Position | undefined;
  const fields: (number | undefined)[] = [];
  let at = 0;
  const next = (): number => {
    let value = 0;
    for (let unit = 1; unit < UINT64_MINUS_ONE; unit *= 0x80) {
      const byte = bytes[at];
      at += 1;
      if (byte === undefined) break;
      value += (byte & 0x7f) * unit;
      if (byte < 0x80) return value === UINT64_MINUS_ONE ? -1 : value;
    }
    throw unreadableIdError();
  };
  while (at < bytes.length) {
    const tag = next();
    const wireType = tag % 8;
    if (wireType !== WIRE_TYPE_VARINT && wireType !== WIRE_TYPE_LENGTH_DELIMITED) throw unreadableIdError();
    const value = next();
    const field = Math.floor(tag / 8);
    if (field === FIRST_CHUNK_FIELD) firstChunk = readPosition(bytes.subarray(at, at + value));
    if (wireType === WIRE_TYPE_LENGTH_DELIMITED) at += value;
    else if (field <= BATCH_SIZE_FIELD) fields[field] = value;
  }
  return { fields, firstChunk };
}

function unreadableIdError(): PulseworkError {
  return new PulseworkError('MESSAGE_ID_INVALID', '"pulsar-client" returned a message id in an unknown format');
}

function requireIdField(value: number | undefined): number {
  if (value === undefined) throw unreadableIdError();
  return value;
}

function encodeVarint(value: bigint): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  bytes.push(Number(rest));
  return bytes;
}
