// The codec for Pulsar's AVRO schema.
import type { StandardJSONSchemaV1 } from '@standard-schema/spec';
import { AvroBinarySerializer } from './avro-binary.js';
import { editAvro } from './avro-edit.js';
import { createAvroReader } from './avro-reader.js';
import {
  buildRecordSchema,
  parseRegisteredSchema,
  type AvroDefinition,
  type DeriveOptions,
  type RecordSchema,
} from './record-schema.js';
import { loadedFormatBySchemaType, createSchemaCodec, type SchemaCodec, type SchemaFormat } from './schema-codec.js';

/**
 * Creates a codec for Pulsar's AVRO schema from a validator or an Avro definition. The schema is derived from the type that
 * the validator accepts. A missing optional field is written as `null`. A logical type without a JavaScript form, and a
 * timestamp that a `Date` cannot hold, are read as the underlying type.
 * @throws ConfigurationError if the definition is invalid or a field cannot be expressed in Avro.
 * @example
 * const orders = topic('orders', { payload: Order, codec: avroCodec(Order, { name: 'com.acme.Order' }) });
 */
export function avroCodec<S extends StandardJSONSchemaV1>(
  validator: S,
  options: DeriveOptions,
): SchemaCodec<StandardJSONSchemaV1.InferInput<S>>;
export function avroCodec<T = unknown>(definition: AvroDefinition): SchemaCodec<T>;
export function avroCodec(source: unknown, options?: DeriveOptions): SchemaCodec {
  return createAvroCodec(buildRecordSchema('avro', source, options));
}

/** Adds Avro to `autoCodec`. */
export const avroFormat: SchemaFormat = (schema) =>
  schema.type === 'avro' ? createAvroCodec(parseRegisteredSchema(schema)) : undefined;

function createAvroCodec({ schema, rootType }: RecordSchema): SchemaCodec {
  const binary = new AvroBinarySerializer({ schema, rootType });
  return createSchemaCodec(schema, {
    encode: (value) => binary.encode(value),
    decode: createAvroReader(binary, rootType),
    decoderForWriterSchema: (writer) =>
      createAvroReader(new AvroBinarySerializer(parseRegisteredSchema(writer)), rootType),
    edit: (bytes, shown, edited) => editAvro(binary, bytes, shown, edited),
  });
}

loadedFormatBySchemaType.set('avro', avroFormat);
