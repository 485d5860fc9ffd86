// A schema as Pulsar's registry stores it.

/** Plain JSON data, so that it can be stored with an outbox message. */
export interface SchemaInfo {
  /** `avro`, `json`, `protobuf`, `protobuf-native`, `string`, `int64`, `key-value`, ... */
  readonly type: string;
  /** JSON for record types and empty for primitive types. For `key-value`, the binary definition in base64. */
  readonly definition: string;
  readonly properties?: Readonly<Record<string, string>> | undefined;
}

const identityCache: WeakMap<SchemaInfo, string> = new WeakMap();

/** Equal for schemas that a broker treats as the same version. */
export function schemaIdentity(schema: SchemaInfo): string {
  let identity = identityCache.get(schema);
  if (identity === undefined) identityCache.set(schema, (identity = `${schema.type} ${schema.definition}`));
  return identity;
}

/** The definition as it is sent to a broker. */
export function encodeSchemaDefinition({ type, definition }: SchemaInfo): Buffer {
  return Buffer.from(definition, definitionEncodingOf(type));
}

/** The inverse of `encodeSchemaDefinition`. */
export function decodeSchemaDefinition(type: string, bytes: Uint8Array): string {
  return Buffer.from(bytes).toString(definitionEncodingOf(type));
}

function definitionEncodingOf(type: string): BufferEncoding {
  return type === 'key-value' ? 'base64' : 'utf8';
}

/** Holds the original schema, as JSON, of a dead letter or retry letter whose topic cannot register it. */
export const SCHEMA_PROPERTY = 'pulsework-schema';

/** A schema property with the number of bytes before each Avro record. Pulsar's Kafka Connect sources set it. */
export const AVRO_OFFSET_PROPERTY = '__AVRO_READ_OFFSET__';

/** Whether the schema, or a part of a `key-value` schema, is Avro with bytes before the record. */
export function hasAvroOffset({ properties }: SchemaInfo): boolean {
  return new RegExp(`${AVRO_OFFSET_PROPERTY}\\W+[1-9]`).test(JSON.stringify(properties ?? {}));
}

export function isSchemaInfo(value: unknown): value is SchemaInfo {
  const { type, definition } = (value ?? {}) as Partial<SchemaInfo>;
  return typeof type === 'string' && typeof definition === 'string';
}
