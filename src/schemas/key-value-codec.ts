// The codec for Pulsar's KEY_VALUE schema.
import { OptionChecker } from '../core/base/options.js';
import type { Codec, SchemaDecoder } from '../core/message/codec.js';
import { joinPair, keyValueParts, keyValueSchema, splitPair } from '../core/message/key-value-schema.js';
import type { SchemaInfo } from '../core/message/schema-info.js';
import { perSchema, requireType, type SchemaCodec } from './schema-codec.js';

/** Pulsar allows null on both sides. A null value usually marks a deleted row. */
export interface KeyValue<K, V> {
  readonly key: K | null;
  readonly value: V | null;
}

export interface KeyValueOptions {
  /** `separated` stores the key as the message key, for routing and compaction. @default 'inline' */
  readonly encoding?: 'inline' | 'separated' | undefined;
}

/**
 * Creates a codec for Pulsar's KEY_VALUE schema. A codec without a schema is declared as bytes.
 * @throws ConfigurationError
 * @example
 * const stock = topic('stock', { codec: keyValueCodec(stringCodec, int32Codec, { encoding: 'separated' }) });
 */
export function keyValueCodec<K, V>(
  key: Codec<K>,
  value: Codec<V>,
  options: KeyValueOptions = {},
): SchemaCodec<KeyValue<K, V>> {
  const check = new OptionChecker('keyValueCodec');
  check.required({ key, value }, { key: 'a codec', value: 'a codec' });
  for (const [name, codec] of Object.entries({ key, value }))
    check.methods(name, codec, ['encode', 'decode'], 'e.g. stringCodec');
  check.options(options, ['encoding']);
  check.oneOf('encoding', options.encoding, ['inline', 'separated']);
  check.throwIfAny();
  const isSeparated = options.encoding === 'separated';
  return pairCodec(keyValueSchema({ key: schemaOf(key), value: schemaOf(value), isSeparated }), key, value);
}

export function pairCodec<K, V>(schema: SchemaInfo, key: Codec<K>, value: Codec<V>): SchemaCodec<KeyValue<K, V>> {
  const decoderFor = perSchema((writer): SchemaDecoder<KeyValue<K, V>> => {
    requireType(writer, 'key-value');
    const parts = keyValueParts(writer);
    const [readKey, readValue] = [decoderOf(key, parts.key), decoderOf(value, parts.value)];
    return (payload, messageKey) => {
      if (parts.isSeparated)
        return { key: readKey(messageKey === undefined ? null : Buffer.from(messageKey)), value: readValue(payload) };
      if (payload === null) return null;
      const [keyBytes, valueBytes] = splitPair(payload);
      return { key: readKey(keyBytes), value: readValue(valueBytes) };
    };
  });
  const { isSeparated } = keyValueParts(schema);
  const encodeWithKey = (pair: KeyValue<K, V>) => ({
    key: encodePart(key, pair.key) ?? undefined,
    payload: encodePart(value, pair.value),
  });
  return {
    name: 'key-value',
    encode: (pair) =>
      isSeparated ? value.encode(pair.value as V) : joinPair(encodePart(key, pair.key), encodePart(value, pair.value)),
    decode: (bytes) => decoderFor(schema)(bytes) as KeyValue<K, V>,
    pulsar: {
      schema,
      needsWriterSchema: true,
      decoderFor: (writer) => decoderFor(writer ?? schema),
      ...(isSeparated && { encodeWithKey }),
    },
  };
}

function schemaOf({ pulsar }: Codec): SchemaInfo {
  return pulsar?.schema ?? { type: 'bytes', definition: '' };
}

function encodePart<T>(codec: Codec<T>, part: T | null): Uint8Array | null {
  return part === null ? null : codec.encode(part);
}

function decoderOf<T>(codec: Codec<T>, writer: SchemaInfo): SchemaDecoder<T> {
  return codec.pulsar?.decoderFor(writer) ?? ((bytes) => (bytes === null ? null : codec.decode(bytes)));
}
