// Decodes each message by the schema that it was written with, like Java's AUTO_CONSUME.
import { PulseworkError } from '../core/base/errors.js';
import { bytesCodec, type Codec, type SchemaBinding } from '../core/message/codec.js';
import { splitKeyValueSchema } from '../core/message/schemas/key-value-schema.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { jsonFormat } from './json-schema-codec.js';
import { createKeyValueCodec } from './key-value-codec.js';
import { losslessJsonCodec } from './lossless-json-codec.js';
import { PRIMITIVE_CODECS } from './primitive-codecs.js';
import { memoizePerSchema, createSchemaCodec, type SchemaCodec, type SchemaFormat } from './schema-codec.js';
import { TIME_CODECS } from './time-codecs.js';

export interface AutoCodec extends Codec {
  readonly pulsar: SchemaBinding<unknown>;
  /**
   * Returns a codec that publishes with a registered schema. It also accepts payloads that were parsed from JSON.
   * @throws PulseworkError NOT_SUPPORTED if the schema needs a format that was not passed to `autoCodec`.
   */
  codecFor(schema: SchemaInfo): SchemaCodec;
}

const IMPORT_HINT_BY_SCHEMA_TYPE: Readonly<Record<string, string>> = {
  avro: 'avroFormat from pulsework/avro',
  'protobuf-native': 'protobufFormat from pulsework/protobuf',
};

/**
 * Creates a codec that reads any topic. A message without a schema is read as JSON if possible, otherwise as bytes.
 *
 * AVRO is read as by `avroCodec`, JSON with every field that was written, PROTOBUF_NATIVE in Protobuf's JSON mapping and
 * PROTOBUF as bytes. DATE, TIME and TIMESTAMP become a `Date`, and INSTANT and the LOCAL types an ISO 8601 string. To
 * publish with a topic's latest schema, pass `await transport.schemaOf(name)` to the codec's `codecFor`.
 * @param formats the formats that need an optional package. JSON, KeyValue and primitive schemas are built in.
 * @example
 * const events = topic('events', { codec: autoCodec(avroFormat, protobufFormat) });
 */
export function autoCodec(...formats: readonly SchemaFormat[]): AutoCodec {
  const codecFor: AutoCodec['codecFor'] = memoizePerSchema((schema) => {
    for (const format of [...formats, jsonFormat]) {
      const codec = format(schema);
      if (codec !== undefined) return codec;
    }
    if (schema.type === 'key-value') {
      const { key, value } = splitKeyValueSchema(schema);
      return createKeyValueCodec(schema, codecFor(key), codecFor(value));
    }
    const missing = IMPORT_HINT_BY_SCHEMA_TYPE[schema.type];
    if (missing !== undefined) throw new PulseworkError('NOT_SUPPORTED', `pass ${missing} to autoCodec()`);
    return (
      [...PRIMITIVE_CODECS, ...TIME_CODECS].find(({ name }) => name === schema.type) ??
      createSchemaCodec(schema, bytesCodec)
    );
  });
  return {
    name: 'auto',
    codecFor,
    encode() {
      throw new TypeError('autoCodec() only reads; publish with a declared codec or with its codecFor(schema)');
    },
    decode: decodeWithoutSchema,
    pulsar: {
      schema: undefined,
      needsWriterSchema: true,
      decoderFor: (writer) => (writer === undefined ? decodeWithoutSchema : codecFor(writer).pulsar.decoderFor(writer)),
    },
  };
}

function decodeWithoutSchema(bytes: Uint8Array | null): unknown {
  try {
    return bytes && losslessJsonCodec.decode(bytes);
  } catch {
    return bytes;
  }
}
