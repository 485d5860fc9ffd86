// Entry point `pulsework/schemas`: the Pulsar schemas that need no optional package, and lossless JSON.
export { autoCodec } from './schemas/auto-codec.js';
export type { AutoCodec } from './schemas/auto-codec.js';
export { jsonSchemaCodec } from './schemas/json-schema-codec.js';
export { keyValueCodec } from './schemas/key-value-codec.js';
export type { KeyValue, KeyValueOptions } from './schemas/key-value-codec.js';
export { losslessJsonCodec } from './schemas/lossless-json-codec.js';
export {
  booleanCodec,
  doubleCodec,
  floatCodec,
  int8Codec,
  int16Codec,
  int32Codec,
  int64Codec,
  stringCodec,
} from './schemas/primitive-codecs.js';
export type { AvroDefinition, DeriveOptions } from './schemas/record-schema.js';
export type { SchemaCodec, SchemaFormat } from './schemas/schema-codec.js';
