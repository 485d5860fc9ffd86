// Converts schemas for the addon.
import type { SchemaInfo } from '../../core/message/schema-info.js';
import { notSupported } from './official-errors.js';

export interface OfficialSchema {
  schemaType: 'String' | 'Json' | 'Avro' | 'Protobuf' | 'ProtobufNative';
  schema: string;
  properties: Record<string, string>;
}

/** The C++ client does not send numeric schemas to the broker, and the addon cannot build KeyValue messages. */
const TYPES: ReadonlyMap<string, OfficialSchema['schemaType']> = new Map([
  ['string', 'String'],
  ['json', 'Json'],
  ['avro', 'Avro'],
  ['protobuf', 'Protobuf'],
  ['protobuf-native', 'ProtobufNative'],
]);

export function isOfficialSchema({ type }: SchemaInfo): boolean {
  return TYPES.has(type);
}

/** The `schema` entry of a producer or consumer configuration. @throws TransportError NOT_SUPPORTED */
export function schemaConfig(schema: SchemaInfo | undefined): { schema?: OfficialSchema } {
  if (schema === undefined) return {};
  const schemaType = TYPES.get(schema.type);
  if (schemaType !== undefined)
    return { schema: { schemaType, schema: schema.definition, properties: { ...schema.properties } } };
  throw notSupported(`pulsar-client does not support ${schema.type} schemas; use wire() from pulsework/wire`);
}
