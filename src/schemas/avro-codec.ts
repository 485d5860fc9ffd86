// The codec for Pulsar's AVRO schema.
import type { StandardJSONSchemaV1 } from '@standard-schema/spec';
import { AvroBinary } from './avro-binary.js';
import { editAvro } from './avro-edit.js';
import { avroReader } from './avro-reader.js';
import {
  declaredSchema,
  registeredSchema,
  type AvroDefinition,
  type DeriveOptions,
  type RecordSchema,
} from './record-schema.js';
import { loadedFormats, schemaCodec, type SchemaCodec, type SchemaFormat } from './schema-codec.js';

/**
 * Creates a codec for Pulsar's AVRO schema from a validator or an Avro definition.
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
  return codecOf(declaredSchema('avro', source, options));
}

/** Adds Avro to `autoCodec`. */
export const avroFormat: SchemaFormat = (schema) =>
  schema.type === 'avro' ? codecOf(registeredSchema(schema)) : undefined;

function codecOf({ schema, root }: RecordSchema): SchemaCodec {
  const binary = new AvroBinary({ schema, root });
  return schemaCodec(schema, {
    encode: (value) => binary.encode(value),
    decode: avroReader(binary, root),
    resolve: (writer) => avroReader(new AvroBinary(registeredSchema(writer)), root),
    edit: (bytes, shown, edited) => editAvro(binary, bytes, shown, edited),
  });
}

loadedFormats.set('avro', avroFormat);
