// Copies a validated message, so that the caller cannot mutate stored data.
import type { EncodedMessage, MessageKey } from '../../../core/message/message.js';
import { NO_PROPERTIES, copyProperties, type MessageProperties } from '../../../core/message/properties.js';
import type { BytePool } from '../base/byte-pool.js';
import type { SchemaInfo } from '../../../core/message/schemas/schema-info.js';

/** Keeps the payload as an offset into a pool block. An array per message would take a third of a backlog's memory. */
export class StoredMessage implements EncodedMessage {
  readonly key: MessageKey | undefined;
  readonly orderingKey: Uint8Array | undefined;
  readonly properties: MessageProperties;
  readonly eventTimeMs: number | undefined;
  readonly deliverAtMs: number | undefined;
  readonly schema: SchemaInfo | undefined;
  readonly #payloadBlock: Uint8Array | null;
  readonly #payloadOffset: number;
  readonly #payloadLength: number;

  constructor(
    { payload, schema, key, orderingKey, properties, eventTimeMs, deliverAtMs }: EncodedMessage,
    pool: BytePool,
  ) {
    const placed = payload === null ? undefined : pool.place(payload);
    this.#payloadBlock = placed?.block ?? null;
    this.#payloadOffset = placed?.offset ?? 0;
    this.#payloadLength = payload?.length ?? 0;
    this.key = key === undefined || typeof key === 'string' ? key : pool.copy(key);
    this.orderingKey = orderingKey === undefined ? undefined : pool.copy(orderingKey);
    this.properties = frozenCopyOfProperties(properties);
    this.schema = schema;
    this.eventTimeMs = eventTimeMs;
    this.deliverAtMs = deliverAtMs;
  }

  get payload(): Uint8Array | null {
    return this.#payloadBlock?.subarray(this.#payloadOffset, this.#payloadOffset + this.#payloadLength) ?? null;
  }

  /** The size that counts against the broker's limit: payload, properties and keys. */
  get bytes(): number {
    const bytes = this.#payloadLength + keyByteLength(this.key) + (this.orderingKey?.length ?? 0);
    return this.properties === NO_PROPERTIES ? bytes : bytes + propertiesByteLength(this.properties);
  }
}

function propertiesByteLength(properties: MessageProperties): number {
  let bytes = 0;
  for (const name of Object.keys(properties)) {
    bytes += Buffer.byteLength(name) + Buffer.byteLength(properties[name] ?? '');
  }
  return bytes;
}

function frozenCopyOfProperties(properties: MessageProperties | undefined): MessageProperties {
  // Most messages have no properties, and creating a null-prototype copy is slow.
  if (properties === undefined || Object.keys(properties).length === 0) return NO_PROPERTIES;
  return Object.freeze(copyProperties(properties));
}

function keyByteLength(key: MessageKey | undefined): number {
  if (key === undefined) return 0;
  return typeof key === 'string' ? Buffer.byteLength(key) : key.length;
}
