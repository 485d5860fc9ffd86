// A specialized codec for SINGLE_MESSAGE_METADATA. It runs for every batched message, where the table-driven codec
// would dominate the cost of `publish`. Field numbers must match that table.
import { keyToStringOrBase64 } from '../../../core/message/key-hash.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { KEY_VALUE, SINGLE_MESSAGE_METADATA, type KeyValue, type SingleMessageMetadata } from './message-metadata.js';
import { ProtoReader } from './proto-reader.js';
import type { ProtoWriter } from './proto-writer.js';
import { WireFormatError } from './wire-format-error.js';

/** `number << 3 | wire type` of the fields of SINGLE_MESSAGE_METADATA. */
const PROPERTIES_TAG = (1 << 3) | 2;
const PARTITION_KEY_TAG = (2 << 3) | 2;
const PAYLOAD_SIZE_TAG = 3 << 3;
const EVENT_TIME_TAG = 5 << 3;
const PARTITION_KEY_B64_TAG = 6 << 3;
const ORDERING_KEY_TAG = (7 << 3) | 2;
const SEQUENCE_ID_TAG = 8 << 3;
const NULL_VALUE_TAG = 9 << 3;
/** The fields of KEY_VALUE. */
const PROPERTY_KEY_TAG = (1 << 3) | 2;
const PROPERTY_VALUE_TAG = (2 << 3) | 2;

export function writeSingleMessage(
  writer: ProtoWriter,
  message: EncodedMessage,
  payloadSize: number,
  sequenceId: number,
): void {
  const { key, orderingKey, properties, eventTimeMs } = message;
  for (const name of Object.keys(properties)) writeProperty(writer, name, properties[name] ?? '');
  if (key !== undefined) {
    writer.long(PARTITION_KEY_TAG);
    writer.string(keyToStringOrBase64(key));
  }
  writer.long(PAYLOAD_SIZE_TAG);
  writer.long(payloadSize);
  if (eventTimeMs !== undefined) {
    writer.long(EVENT_TIME_TAG);
    writer.long(eventTimeMs);
  }
  if (key !== undefined && typeof key !== 'string') writeTrueField(writer, PARTITION_KEY_B64_TAG);
  if (orderingKey !== undefined) {
    writer.long(ORDERING_KEY_TAG);
    writer.bytes(orderingKey);
  }
  writer.long(SEQUENCE_ID_TAG);
  writer.long(sequenceId);
  if (message.payload === null) writeTrueField(writer, NULL_VALUE_TAG);
}

function writeProperty(writer: ProtoWriter, name: string, value: string): void {
  writer.long(PROPERTIES_TAG);
  const start = writer.beginLength();
  writer.long(PROPERTY_KEY_TAG);
  writer.string(name);
  writer.long(PROPERTY_VALUE_TAG);
  writer.string(value);
  writer.endLength(start);
}

function writeTrueField(writer: ProtoWriter, field: number): void {
  writer.long(field);
  writer.long(1);
}

/** @throws WireFormatError naming the field. */
export function readSingleMessage(bytes: Buffer, start: number, end: number): SingleMessageMetadata {
  try {
    const metadata = new SingleMessage();
    if (metadata.tryReadFields(new ProtoReader(bytes, start, end))) return metadata;
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
  }
  // Fall back to the generic decoder for rare fields and precise errors.
  return SINGLE_MESSAGE_METADATA.decode(bytes, start, end);
}

/** Initializes every field, so that all instances share one hidden class. */
class SingleMessage {
  properties: KeyValue[] | undefined = undefined;
  partitionKey: string | undefined = undefined;
  payloadSize = -1;
  compactedOut: boolean | undefined = undefined;
  eventTime: number | undefined = undefined;
  partitionKeyB64Encoded: boolean | undefined = undefined;
  orderingKey: Uint8Array | undefined = undefined;
  sequenceId: number | undefined = undefined;
  nullValue: boolean | undefined = undefined;
  nullPartitionKey: boolean | undefined = undefined;

  /** Returns false for an unknown field or a missing required one. */
  tryReadFields(reader: ProtoReader): boolean {
    let hasSize = false;
    while (!reader.atEnd) {
      switch (reader.key()) {
        case PAYLOAD_SIZE_TAG:
          this.payloadSize = reader.int32();
          hasSize = true;
          break;
        case SEQUENCE_ID_TAG:
          this.sequenceId = reader.nearestLong();
          break;
        case PROPERTIES_TAG:
          (this.properties ??= []).push(KEY_VALUE.read(reader));
          break;
        case PARTITION_KEY_TAG:
          this.partitionKey = reader.string();
          break;
        case PARTITION_KEY_B64_TAG:
          this.partitionKeyB64Encoded = reader.bool();
          break;
        case ORDERING_KEY_TAG:
          this.orderingKey = reader.view();
          break;
        case EVENT_TIME_TAG:
          this.eventTime = reader.nearestLong();
          break;
        case NULL_VALUE_TAG:
          this.nullValue = reader.bool();
          break;
        default:
          return false;
      }
    }
    return hasSize;
  }
}
