// The codec for Pulsar's KEY_VALUE schema.
import { checkOptionsArgument, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import type { Codec, SchemaDecoder } from '../core/message/codec.js';
import {
  encodeKeyValuePair,
  splitKeyValueSchema,
  keyValueSchema,
  decodeKeyValuePair,
} from '../core/message/schemas/key-value-schema.js';
import type { MessageKey } from '../core/message/message.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { UnknownFieldError, withFieldNameInErrors, isUnchanged } from './edits.js';
import { isLiteralOrInstance } from './record-values.js';
import { memoizePerSchema, requireWriterSchemaType, unionSettingsOf, type SchemaCodec } from './schema-codec.js';

/** Pulsar allows null on both sides. A null value usually marks a deleted row. */
export interface KeyValue<K, V> {
  readonly key: K | null;
  readonly value: V | null;
}

export interface KeyValueOptions {
  /** `separated` stores the key as the message key, for routing and compaction. @default 'inline' */
  readonly encoding?: 'inline' | 'separated' | undefined;
}

const KEY_VALUE_OPTIONS = {
  encoding: option.oneOf(['inline', 'separated']),
} satisfies OptionTable<KeyValueOptions>;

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
  for (const [name, codec] of Object.entries({ key, value })) {
    check.methods(name, codec, ['encode', 'decode'], 'e.g. stringCodec');
  }
  checkOptionsArgument(KEY_VALUE_OPTIONS, options, check);
  check.throwIfAny();
  const isSeparated = options.encoding === 'separated';
  return createKeyValueCodec(keyValueSchema({ key: schemaOf(key), value: schemaOf(value), isSeparated }), key, value);
}

export function createKeyValueCodec<K, V>(
  schema: SchemaInfo,
  key: Codec<K>,
  value: Codec<V>,
): SchemaCodec<KeyValue<K, V>> {
  const decoderFor = memoizePerSchema((writer): SchemaDecoder<KeyValue<K, V>> => {
    requireWriterSchemaType(writer, 'key-value');
    const parts = splitKeyValueSchema(writer);
    const readKey = decoderOf(key, parts.key);
    const readValue = decoderOf(value, parts.value);
    return (payload, messageKey) => {
      if (parts.isSeparated) return { key: readKey(keyBytesOf(messageKey)), value: readValue(payload) };
      if (payload === null) return null;
      const [keyBytes, valueBytes] = decodeKeyValuePair(payload);
      return { key: readKey(keyBytes), value: readValue(valueBytes) };
    };
  });
  const { isSeparated } = splitKeyValueSchema(schema);
  const encodeWithKey = (pair: KeyValue<K, V>) => ({
    key: encodeKeyOrValue(key, pair.key) ?? undefined,
    payload: encodeKeyOrValue(value, pair.value),
  });
  return {
    name: 'key-value',
    unionSettings: { key: unionSettingsOf(key), value: unionSettingsOf(value) },
    encode: (pair) =>
      isSeparated
        ? value.encode(pair.value as V)
        : encodeKeyValuePair(encodeKeyOrValue(key, pair.key), encodeKeyOrValue(value, pair.value)),
    decode: (bytes) => decoderFor(schema)(bytes) as KeyValue<K, V>,
    edit({ payload, key: messageKey }, shown, edited) {
      if (!isLiteralOrInstance(edited)) throw new TypeError('must be an object with a key and a value');
      for (const name of Object.keys(edited)) if (name !== 'key' && name !== 'value') throw new UnknownFieldError(name);
      const before = (shown ?? {}) as Partial<KeyValue<K, V>>;
      const [keyBytes, valueBytes] =
        isSeparated || payload === null ? [keyBytesOf(messageKey), payload] : decodeKeyValuePair(payload);
      const newKey = withFieldNameInErrors('key', () => editKeyOrValue(key, keyBytes, before.key, edited['key']));
      const newValue = withFieldNameInErrors('value', () =>
        editKeyOrValue(value, valueBytes, before.value, edited['value']),
      );
      if (!isSeparated) return { payload: encodeKeyValuePair(newKey, newValue) };
      return { key: newKey === keyBytes ? messageKey : (newKey ?? undefined), payload: newValue };
    },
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

function encodeKeyOrValue<T>(codec: Codec<T>, part: T | null): Uint8Array | null {
  return part === null ? null : codec.encode(part);
}

function keyBytesOf(key: MessageKey | undefined): Uint8Array | null {
  return key === undefined ? null : Buffer.from(key);
}

function editKeyOrValue<T>(
  codec: Codec<T>,
  payload: Uint8Array | null,
  shown: unknown,
  edited: unknown,
): Uint8Array | null {
  if (isUnchanged(shown, edited)) return payload;
  const { edit } = codec as Partial<SchemaCodec>;
  if (edited === null || edited === undefined) return null;
  return edit === undefined ? codec.encode(edited as T) : edit({ payload }, shown, edited).payload;
}

function decoderOf<T>(codec: Codec<T>, writer: SchemaInfo): SchemaDecoder<T> {
  return codec.pulsar?.decoderFor(writer) ?? ((bytes) => (bytes === null ? null : codec.decode(bytes)));
}
