// Binary encoding of entries in a block. Numbers are little-endian; strings and bytes are length-prefixed. Later
// versions must read existing data, so a new field needs a new flag.
import type { EncodedMessage, MessageKey } from '../../../core/message/message.js';
import { NO_PROPERTIES, type MessageProperties } from '../../../core/message/properties.js';
import type { StoredEntry } from '../../../ports/broker-store.js';
import type { SchemaInfo } from '../../../core/message/schemas/schema-info.js';

const BATCH_FLAG = 1;
const CHUNK_FLAG = 2;
const TRANSACTION_FLAG = 4;

const NO_PAYLOAD_FLAG = 1;
const STRING_KEY_FLAG = 2;
const BYTES_KEY_FLAG = 4;
const ORDERING_KEY_FLAG = 8;
const PROPERTIES_FLAG = 16;
const EVENT_TIME_FLAG = 32;
const DELIVER_AT_FLAG = 64;
/** JSON, or an empty string for the same schema as the last one in the block. */
const SCHEMA_FLAG = 128;

const INITIAL_BUFFER_BYTES = 1_024;

/** Builds one block. */
export class EntryWriter {
  #bytes = Buffer.allocUnsafe(INITIAL_BUFFER_BYTES);
  #length = 0;
  #lastSchema: SchemaInfo | undefined;

  get length(): number {
    return this.#length;
  }

  /** The encoded entries. Valid until the next `add`. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  add(entry: StoredEntry): void {
    const { chunk, transaction, batchSize, messages } = entry;
    const isBatch = batchSize > 0;
    const isChunk = chunk !== undefined;
    const isInTransaction = transaction !== undefined;
    this.#writeByte((isBatch ? BATCH_FLAG : 0) | (isChunk ? CHUNK_FLAG : 0) | (isInTransaction ? TRANSACTION_FLAG : 0));
    this.#writeDouble(entry.publishTimeMs);
    this.#writeDouble(entry.sequenceId);
    this.#writeUint32(entry.bytes);
    this.#writeString(entry.producerName);
    if (chunk !== undefined) {
      this.#writeString(chunk.uuid);
      this.#writeUint32(chunk.index);
      this.#writeUint32(chunk.count);
      this.#writeDouble(chunk.totalBytes);
    }
    if (transaction !== undefined) this.#writeString(transaction);
    if (batchSize > 0) this.#writeUint32(batchSize);
    for (const message of messages) this.#writeMessage(message);
  }

  #writeMessage(message: EncodedMessage): void {
    const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message;
    const { schema } = message;
    this.#writeByte(messageFlagsOf(message) | (schema === undefined ? 0 : SCHEMA_FLAG));
    if (schema !== undefined) {
      this.#writeString(schema === this.#lastSchema ? '' : JSON.stringify(schema));
      this.#lastSchema = schema;
    }
    if (eventTimeMs !== undefined) this.#writeDouble(eventTimeMs);
    if (deliverAtMs !== undefined) this.#writeDouble(deliverAtMs);
    if (typeof key === 'string') this.#writeString(key);
    else if (key !== undefined) this.#writeBytes(key);
    if (orderingKey !== undefined) this.#writeBytes(orderingKey);
    if (properties !== NO_PROPERTIES) this.#writeProperties(properties);
    if (payload !== null) this.#writeBytes(payload);
  }

  #writeProperties(properties: MessageProperties): void {
    const names = Object.keys(properties);
    this.#writeUint32(names.length);
    for (const name of names) {
      this.#writeString(name);
      this.#writeString(properties[name] ?? '');
    }
  }

  #writeByte(value: number): void {
    this.#ensureCapacity(1);
    this.#bytes[this.#length] = value;
    this.#length += 1;
  }

  #writeUint32(value: number): void {
    this.#ensureCapacity(4);
    this.#length = this.#bytes.writeUInt32LE(value, this.#length);
  }

  /** Uses a double, because times may be fractional and sequence ids exceed 32 bits. */
  #writeDouble(value: number): void {
    this.#ensureCapacity(8);
    this.#length = this.#bytes.writeDoubleLE(value, this.#length);
  }

  #writeString(value: string): void {
    // A UTF-16 code unit needs at most three UTF-8 bytes.
    this.#ensureCapacity(4 + 3 * value.length);
    const written = this.#bytes.write(value, this.#length + 4);
    this.#bytes.writeUInt32LE(written, this.#length);
    this.#length += 4 + written;
  }

  #writeBytes(value: Uint8Array): void {
    this.#writeUint32(value.length);
    this.#ensureCapacity(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  #ensureCapacity(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafe(Math.max(2 * this.#bytes.length, needed));
    larger.set(this.bytes);
    this.#bytes = larger;
  }
}

/** Most messages have no properties and share `NO_PROPERTIES`. */
function messageFlagsOf({ payload, key, orderingKey, properties, eventTimeMs, deliverAtMs }: EncodedMessage): number {
  const keyFlag = typeof key === 'string' ? STRING_KEY_FLAG : BYTES_KEY_FLAG;
  return (
    (payload === null ? NO_PAYLOAD_FLAG : 0) |
    (key === undefined ? 0 : keyFlag) |
    (orderingKey === undefined ? 0 : ORDERING_KEY_FLAG) |
    (properties === NO_PROPERTIES ? 0 : PROPERTIES_FLAG) |
    (eventTimeMs === undefined ? 0 : EVENT_TIME_FLAG) |
    (deliverAtMs === undefined ? 0 : DELIVER_AT_FLAG)
  );
}

/**
 * Decodes a block. Payloads are views into it, so it stays in memory while they are in use.
 * @throws RangeError if the block is corrupt
 */
export function decodeEntryBlock(block: Uint8Array, names: StringPool): readonly StoredEntry[] {
  const reader = new EntryReader(block, names);
  const entries: StoredEntry[] = [];
  while (!reader.isAtEnd) entries.push(reader.readEntry());
  return entries;
}

/** Interns strings, because thousands of entries share a producer name. */
export class StringPool {
  readonly #internedStrings = new Map<string, string>();
  readonly #schemaByJson: Map<string, SchemaInfo> = new Map();

  internSchema(json: string): SchemaInfo {
    const schema = this.#schemaByJson.get(json) ?? (JSON.parse(json) as SchemaInfo);
    this.#schemaByJson.set(json, schema);
    return schema;
  }

  intern(text: string): string {
    const known = this.#internedStrings.get(text);
    if (known === undefined) this.#internedStrings.set(text, text);
    return known ?? text;
  }
}

/** Creates the payload view on demand. A stored view per message would be a third of a backlog's memory. */
class LazyPayloadMessage implements EncodedMessage {
  schema: SchemaInfo | undefined;
  key: MessageKey | undefined;
  orderingKey: Uint8Array | undefined;
  properties: MessageProperties = NO_PROPERTIES;
  eventTimeMs: number | undefined;
  deliverAtMs: number | undefined;
  readonly #encodedEntry: Uint8Array;
  #payloadStart = -1;
  #payloadEnd = -1;

  constructor(encodedEntry: Uint8Array) {
    this.#encodedEntry = encodedEntry;
  }

  setPayloadRange(from: number, to: number): void {
    this.#payloadStart = from;
    this.#payloadEnd = to;
  }

  get payload(): Uint8Array | null {
    return this.#payloadStart < 0 ? null : this.#encodedEntry.subarray(this.#payloadStart, this.#payloadEnd);
  }
}

class EntryReader {
  readonly #bytes: Buffer;
  readonly #stringPool: StringPool;
  #offset = 0;
  #lastSchema: SchemaInfo | undefined;

  constructor(block: Uint8Array, stringPool: StringPool) {
    this.#bytes = Buffer.from(block.buffer, block.byteOffset, block.length);
    this.#stringPool = stringPool;
  }

  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  readEntry(): StoredEntry {
    const flags = this.#readFlags(BATCH_FLAG | CHUNK_FLAG | TRANSACTION_FLAG);
    const publishTimeMs = this.#readDouble();
    const sequenceId = this.#readDouble();
    const bytes = this.#readUint32();
    const producerName = this.#stringPool.intern(this.#readString());
    const chunk =
      (flags & CHUNK_FLAG) === 0
        ? undefined
        : {
            uuid: this.#readString(),
            index: this.#readUint32(),
            count: this.#readUint32(),
            totalBytes: this.#readDouble(),
          };
    const transaction = (flags & TRANSACTION_FLAG) === 0 ? undefined : this.#stringPool.intern(this.#readString());
    const batchSize = (flags & BATCH_FLAG) === 0 ? 0 : this.#readUint32();
    const messages: EncodedMessage[] = [];
    while (messages.length < Math.max(1, batchSize)) messages.push(this.#readMessage());
    return { publishTimeMs, producerName, sequenceId, bytes, batchSize, messages, chunk, transaction };
  }

  #readMessage(): EncodedMessage {
    const flags = this.#readFlags(255);
    const message = new LazyPayloadMessage(this.#bytes);
    if ((flags & SCHEMA_FLAG) !== 0) {
      const json = this.#readString();
      if (json !== '') this.#lastSchema = this.#stringPool.internSchema(json);
      message.schema = this.#lastSchema;
    }
    if ((flags & EVENT_TIME_FLAG) !== 0) message.eventTimeMs = this.#readDouble();
    if ((flags & DELIVER_AT_FLAG) !== 0) message.deliverAtMs = this.#readDouble();
    if ((flags & STRING_KEY_FLAG) !== 0) message.key = this.#readString();
    if ((flags & BYTES_KEY_FLAG) !== 0) message.key = this.#readBytes();
    if ((flags & ORDERING_KEY_FLAG) !== 0) message.orderingKey = this.#readBytes();
    if ((flags & PROPERTIES_FLAG) !== 0) message.properties = this.#readProperties();
    if ((flags & NO_PAYLOAD_FLAG) === 0) {
      const from = this.#skipLengthPrefixed();
      message.setPayloadRange(from, this.#offset);
    }
    return message;
  }

  #readProperties(): MessageProperties {
    const properties = Object.create(null) as Record<string, string>;
    for (let left = this.#readUint32(); left > 0; left--) {
      const name = this.#stringPool.intern(this.#readString());
      properties[name] = this.#readString();
    }
    return Object.freeze(properties);
  }

  /** @throws RangeError for a flag that this version does not know. */
  #readFlags(known: number): number {
    const value = this.#bytes.readUInt8(this.#offset++);
    if ((value & ~known) !== 0) throw new RangeError(`unknown flags ${value} at ${this.#offset - 1}`);
    return value;
  }

  #readUint32(): number {
    const value = this.#bytes.readUInt32LE(this.#offset);
    this.#offset += 4;
    return value;
  }

  #readDouble(): number {
    const value = this.#bytes.readDoubleLE(this.#offset);
    this.#offset += 8;
    return value;
  }

  #readString(): string {
    const from = this.#skipLengthPrefixed();
    return this.#bytes.toString('utf8', from, this.#offset);
  }

  #readBytes(): Uint8Array {
    const from = this.#skipLengthPrefixed();
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + from, this.#offset - from);
  }

  /** Skips a length-prefixed field. @returns the offset of its data */
  #skipLengthPrefixed(): number {
    const length = this.#readUint32();
    const from = this.#offset;
    if (from + length > this.#bytes.length) throw new RangeError(`${length} bytes at ${from} are truncated`);
    this.#offset += length;
    return from;
  }
}
