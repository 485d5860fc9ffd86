// The layout of Pulsar's KeyValue schemas and inline payloads.
import { encodeSchemaDefinition, decodeSchemaDefinition, type SchemaInfo } from './schema-info.js';

export interface KeyValueSchemas {
  readonly key: SchemaInfo;
  readonly value: SchemaInfo;
  /** Whether the key is stored as the message key instead of in the payload. */
  readonly isSeparated: boolean;
}

type NullableBytes = Uint8Array | null;

/** Each part follows its length as a 32-bit integer. Null has the length -1. */
export function encodeKeyValuePair(key: NullableBytes, value: NullableBytes): Buffer {
  return Buffer.concat(
    [key, value].flatMap((part) => {
      const length = Buffer.alloc(4);
      length.writeInt32BE(part?.length ?? -1);
      return part === null ? [length] : [length, part];
    }),
  );
}

/** @throws RangeError if the bytes are not a pair. */
export function decodeKeyValuePair(bytes: Uint8Array): [key: NullableBytes, value: NullableBytes] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let offset = 0;
  const next = (): NullableBytes => {
    const length = view.getInt32(offset);
    offset += 4;
    return length < 0 ? null : bytes.subarray(offset, (offset += length));
  };
  const pair: [NullableBytes, NullableBytes] = [next(), next()];
  if (offset !== bytes.length) throw new RangeError(`the key and value need ${offset} bytes, got ${bytes.length}`);
  return pair;
}

export function keyValueSchema({ key, value, isSeparated }: KeyValueSchemas): SchemaInfo {
  const properties: Record<string, string> = { 'kv.encoding.type': isSeparated ? 'SEPARATED' : 'INLINE' };
  for (const [side, schema] of Object.entries({ key, value })) {
    properties[`${side}.schema.name`] = '';
    properties[`${side}.schema.type`] = schema.type.toUpperCase().replaceAll('-', '_');
    properties[`${side}.schema.properties`] = JSON.stringify(schema.properties ?? {});
  }
  const definition = decodeSchemaDefinition(
    'key-value',
    encodeKeyValuePair(encodeSchemaDefinition(key), encodeSchemaDefinition(value)),
  );
  return { type: 'key-value', definition, properties };
}

/** The inverse of `keyValueSchema`. */
export function splitKeyValueSchema(schema: SchemaInfo): KeyValueSchemas {
  const { properties = {} } = schema;
  const part = (side: string, bytes: NullableBytes): SchemaInfo => {
    const type = (properties[`${side}.schema.type`] ?? 'BYTES').toLowerCase().replaceAll('_', '-');
    const own = properties[`${side}.schema.properties`] ?? '';
    return {
      type,
      definition: bytes === null ? '' : decodeSchemaDefinition(type, bytes),
      properties: own.startsWith('{') ? (JSON.parse(own) as Record<string, string>) : {},
    };
  };
  const [key, value] = decodeKeyValuePair(encodeSchemaDefinition(schema));
  const isSeparated = properties['kv.encoding.type'] === 'SEPARATED';
  return { key: part('key', key), value: part('value', value), isSeparated };
}
