// Binary encoding of entries in a block. Numbers are little-endian; strings and bytes are length-prefixed. Later
// versions must read existing data, so a new field needs a new flag.
import type { EncodedMessage, MessageKey } from '../../../core/message/message.js';
import { NO_PROPERTIES, type MessageProperties } from '../../../core/message/properties.js';
import type { StoredEntry } from '../../../ports/broker-store.js';
import type { SchemaInfo } from '../../../core/message/schema-info.js';

const BATCH = 1;
const CHUNK = 2;
const TRANSACTION = 4;

const NO_PAYLOAD = 1;
const STRING_KEY = 2;
const BYTES_KEY = 4;
const ORDERING_KEY = 8;
const PROPERTIES = 16;
const EVENT_TIME = 32;
const DELIVER_AT = 64;
/** JSON, or an empty string for the same schema as the last one in the block. */
const SCHEMA = 128;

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
    const [isBatch, isChunk, isInTransaction] = [batchSize > 0, chunk !== undefined, transaction !== undefined];
    this.#byte((isBatch ? BATCH : 0) | (isChunk ? CHUNK : 0) | (isInTransaction ? TRANSACTION : 0));
    this.#number(entry.publishTimeMs);
    this.#number(entry.sequenceId);
    this.#count(entry.bytes);
    this.#text(entry.producerName);
    if (chunk !== undefined) {
      this.#text(chunk.uuid);
      this.#count(chunk.index);
      this.#count(chunk.count);
      this.#number(chunk.totalBytes);
    }
    if (transaction !== undefined) this.#text(transaction);
    if (batchSize > 0) this.#count(batchSize);
    for (const message of messages) this.#message(message);
  }

  #message(message: EncodedMessage): void {
    const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message;
    const { schema } = message;
    this.#byte(flagsOf(message) | (schema === undefined ? 0 : SCHEMA));
    if (schema !== undefined) {
      this.#text(schema === this.#lastSchema ? '' : JSON.stringify(schema));
      this.#lastSchema = schema;
    }
    if (eventTimeMs !== undefined) this.#number(eventTimeMs);
    if (deliverAtMs !== undefined) this.#number(deliverAtMs);
    if (typeof key === 'string') this.#text(key);
    else if (key !== undefined) this.#array(key);
    if (orderingKey !== undefined) this.#array(orderingKey);
    if (properties !== NO_PROPERTIES) this.#properties(properties);
    if (payload !== null) this.#array(payload);
  }

  #properties(properties: MessageProperties): void {
    const names = Object.keys(properties);
    this.#count(names.length);
    for (const name of names) {
      this.#text(name);
      this.#text(properties[name] ?? '');
    }
  }

  #byte(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
  }

  #count(value: number): void {
    this.#reserve(4);
    this.#length = this.#bytes.writeUInt32LE(value, this.#length);
  }

  /** Uses a double, because times may be fractional and sequence ids exceed 32 bits. */
  #number(value: number): void {
    this.#reserve(8);
    this.#length = this.#bytes.writeDoubleLE(value, this.#length);
  }

  #text(value: string): void {
    // A UTF-16 code unit needs at most three UTF-8 bytes.
    this.#reserve(4 + 3 * value.length);
    const written = this.#bytes.write(value, this.#length + 4);
    this.#bytes.writeUInt32LE(written, this.#length);
    this.#length += 4 + written;
  }

  #array(value: Uint8Array): void {
    this.#count(value.length);
    this.#reserve(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  #reserve(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafe(Math.max(2 * this.#bytes.length, needed));
    larger.set(this.bytes);
    this.#bytes = larger;
  }
}

/** Most messages have no properties and share `NO_PROPERTIES`. */
function flagsOf({ payload, key, orderingKey, properties, eventTimeMs, deliverAtMs }: EncodedMessage): number {
  const keyFlag = typeof key === 'string' ? STRING_KEY : BYTES_KEY;
  return (
    (payload === null ? NO_PAYLOAD : 0) |
    (key === undefined ? 0 : keyFlag) |
    (orderingKey === undefined ? 0 : ORDERING_KEY) |
    (properties === NO_PROPERTIES ? 0 : PROPERTIES) |
    (eventTimeMs === undefined ? 0 : EVENT_TIME) |
    (deliverAtMs === undefined ? 0 : DELIVER_AT)
  );
}

/**
 * Decodes a block. Payloads are views into it, so it stays in memory while they are in use.
 * @throws RangeError if the block is corrupt
 */
export function entriesOf(block: Uint8Array, names: StringPool): readonly StoredEntry[] {
  const reader = new EntryReader(block, names);
  const entries: StoredEntry[] = [];
  while (!reader.isAtEnd) entries.push(reader.next());
  return entries;
}

/** Interns strings, because thousands of entries share a producer name. */
export class StringPool {
  readonly #texts = new Map<string, string>();
  readonly #schemas: Map<string, SchemaInfo> = new Map();

  schema(json: string): SchemaInfo {
    const schema = this.#schemas.get(json) ?? (JSON.parse(json) as SchemaInfo);
    this.#schemas.set(json, schema);
    return schema;
  }

  intern(text: string): string {
    const known = this.#texts.get(text);
    if (known === undefined) this.#texts.set(text, text);
    return known ?? text;
  }
}

/** Creates the payload view on demand. A stored view per message would be a third of a backlog's memory. */
class BlockMessage implements EncodedMessage {
  schema: SchemaInfo | undefined;
  key: MessageKey | undefined;
  orderingKey: Uint8Array | undefined;
  properties: MessageProperties = NO_PROPERTIES;
  eventTimeMs: number | undefined;
  deliverAtMs: number | undefined;
  readonly #block: Uint8Array;
  #from = -1;
  #to = -1;

  constructor(block: Uint8Array) {
    this.#block = block;
  }

  setPayloadRange(from: number, to: number): void {
    this.#from = from;
    this.#to = to;
  }

  get payload(): Uint8Array | null {
    return this.#from < 0 ? null : this.#block.subarray(this.#from, this.#to);
  }
}

class EntryReader {
  readonly #bytes: Buffer;
  readonly #names: StringPool;
  #at = 0;
  #lastSchema: SchemaInfo | undefined;

  constructor(block: Uint8Array, names: StringPool) {
    this.#bytes = Buffer.from(block.buffer, block.byteOffset, block.length);
    this.#names = names;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  next(): StoredEntry {
    const flags = this.#byte(BATCH | CHUNK | TRANSACTION);
    const publishTimeMs = this.#number();
    const sequenceId = this.#number();
    const bytes = this.#count();
    const producerName = this.#names.intern(this.#text());
    const chunk =
      (flags & CHUNK) === 0
        ? undefined
        : { uuid: this.#text(), index: this.#count(), count: this.#count(), totalBytes: this.#number() };
    const transaction = (flags & TRANSACTION) === 0 ? undefined : this.#names.intern(this.#text());
    const batchSize = (flags & BATCH) === 0 ? 0 : this.#count();
    const messages: EncodedMessage[] = [];
    while (messages.length < Math.max(1, batchSize)) messages.push(this.#message());
    return { publishTimeMs, producerName, sequenceId, bytes, batchSize, messages, chunk, transaction };
  }

  #message(): EncodedMessage {
    const flags = this.#byte(255);
    const message = new BlockMessage(this.#bytes);
    if ((flags & SCHEMA) !== 0) {
      const json = this.#text();
      if (json !== '') this.#lastSchema = this.#names.schema(json);
      message.schema = this.#lastSchema;
    }
    if ((flags & EVENT_TIME) !== 0) message.eventTimeMs = this.#number();
    if ((flags & DELIVER_AT) !== 0) message.deliverAtMs = this.#number();
    if ((flags & STRING_KEY) !== 0) message.key = this.#text();
    if ((flags & BYTES_KEY) !== 0) message.key = this.#array();
    if ((flags & ORDERING_KEY) !== 0) message.orderingKey = this.#array();
    if ((flags & PROPERTIES) !== 0) message.properties = this.#properties();
    if ((flags & NO_PAYLOAD) === 0) {
      const from = this.#span();
      message.setPayloadRange(from, this.#at);
    }
    return message;
  }

  #properties(): MessageProperties {
    const properties = Object.create(null) as Record<string, string>;
    for (let left = this.#count(); left > 0; left--) {
      const name = this.#names.intern(this.#text());
      properties[name] = this.#text();
    }
    return Object.freeze(properties);
  }

  /** @throws RangeError for a flag that this version does not know. */
  #byte(known: number): number {
    const value = this.#bytes.readUInt8(this.#at++);
    if ((value & ~known) !== 0) throw new RangeError(`unknown flags ${value} at ${this.#at - 1}`);
    return value;
  }

  #count(): number {
    const value = this.#bytes.readUInt32LE(this.#at);
    this.#at += 4;
    return value;
  }

  #number(): number {
    const value = this.#bytes.readDoubleLE(this.#at);
    this.#at += 8;
    return value;
  }

  #text(): string {
    const from = this.#span();
    return this.#bytes.toString('utf8', from, this.#at);
  }

  #array(): Uint8Array {
    const from = this.#span();
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + from, this.#at - from);
  }

  /** Skips a length-prefixed field. @returns the offset of its data */
  #span(): number {
    const length = this.#count();
    const from = this.#at;
    if (from + length > this.#bytes.length) throw new RangeError(`${length} bytes at ${from} are truncated`);
    this.#at += length;
    return from;
  }
}
