// Converts schemas for the addon.
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';
import { notSupportedError } from './official-errors.js';

export interface OfficialSchema {
  schemaType: 'String' | 'Json' | 'Avro' | 'Protobuf' | 'ProtobufNative';
  schema: string;
  properties: Record<string, string>;
}

/** The C++ client does not send numeric schemas to the broker, and the addon cannot build KeyValue messages. */
const SCHEMA_TYPE_NAMES: ReadonlyMap<string, OfficialSchema['schemaType']> = new Map([
  ['string', 'String'],
  ['json', 'Json'],
  ['avro', 'Avro'],
  ['protobuf', 'Protobuf'],
  ['protobuf-native', 'ProtobufNative'],
]);

export function isSupportedSchemaType({ type }: SchemaInfo): boolean {
  return SCHEMA_TYPE_NAMES.has(type);
}

/** The `schema` entry of a producer or consumer configuration. @throws TransportError NOT_SUPPORTED */
export function toSchemaConfig(schema: SchemaInfo | undefined): { schema?: OfficialSchema } {
  if (schema === undefined) return {};
  const schemaType = SCHEMA_TYPE_NAMES.get(schema.type);
  if (schemaType !== undefined) {
    return { schema: { schemaType, schema: schema.definition, properties: { ...schema.properties } } };
  }
  throw notSupportedError(`pulsar-client does not support ${schema.type} schemas; use wire() from pulsework/wire`);
}
