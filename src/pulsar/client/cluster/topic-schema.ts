// Registers and fetches topic schemas. The application encodes and decodes payloads itself.
import { describeValue, toError } from '../../../core/base/errors.js';
import type { OptionChecker } from '../../../core/base/options.js';
import type { Connection } from '../network/connection.js';
import type { SchemaData } from '../protocol/schema-commands.js';
import { SERVER_ERROR_NUMBERS, connectionLostError, serverError } from '../network/server-errors.js';
import {
  encodeSchemaDefinition,
  decodeSchemaDefinition,
  isSchemaInfo,
  type SchemaInfo,
} from '../../../core/message/schemas/schema-info.js';
import { parseAvro } from '../../../core/message/schemas/avro-schema.js';

/** Indexed by the protocol's schema type. */
const SCHEMA_TYPE_NAMES = [
  'bytes',
  'string',
  'json',
  'protobuf',
  'avro',
  'boolean',
  'int8',
  'int16',
  'int32',
  'int64',
  'float',
  'double',
  'date',
  'time',
  'timestamp',
  'key-value',
  'instant',
  'local-date',
  'local-time',
  'local-date-time',
  'protobuf-native',
  'auto-consume',
  'external',
];
export const AUTO_CONSUME_TYPE_NUMBER: number = SCHEMA_TYPE_NAMES.indexOf('auto-consume');
const SCHEMA_TYPE_NUMBERS = { string: 1, json: 2 } as const;

/** The schema that a producer or consumer declares to the broker. */
export type WireSchema =
  /** Registers no schema. Allowed on a topic with a schema, unless the namespace enforces validation. */
  | { readonly type: 'bytes' }
  /** UTF-8 text. */
  | { readonly type: 'string' }
  /** `schema` is an Avro record definition, as an object or a JSON string, for the broker's compatibility check. */
  | { readonly type: 'json'; readonly schema: string | Readonly<Record<string, unknown>> };

/** A schema stored on the broker. */
export interface TopicSchema {
  /** `json`, `string`, `avro`, ... */
  readonly type: string;
  /** The record definition as JSON for `json` and `avro`. Empty for primitive types. Base64 for `key-value`. */
  readonly definition: string;
  /** Omitted if there are none. */
  readonly properties?: Readonly<Record<string, string>> | undefined;
  /** The schema version, as carried in messages. The first version is eight zero bytes. */
  readonly version: Uint8Array;
}

export function checkSchema(value: unknown, check: OptionChecker): void {
  if (value === undefined || !check.object('schema', value, "{ type: 'json', schema }")) return;
  if (isSchemaInfo(value)) return checkSchemaInfo(value, check);
  const { type, schema } = value;
  check.unknownOptions(value, ['type', 'schema'], 'schema.');
  check.required(value, { type: 'one of bytes, string, json' }, 'schema.');
  check.oneOf('schema.type', type, ['bytes', 'string', 'json']);
  if (type === 'json' && serializeAvroRecordDefinition(schema) === undefined) {
    const rule =
      '"schema.schema" must be an Avro record definition, { type: \'record\', name, fields } as an object or its JSON';
    check.problem(`${rule}, got ${describeValue(schema)}`);
  }
  if (type !== 'json' && schema !== undefined) check.problem('"schema.schema" is only allowed with the type "json"');
}

function checkSchemaInfo({ type, definition }: SchemaInfo, check: OptionChecker): void {
  check.oneOf('schema.type', type, SCHEMA_TYPE_NAMES);
  try {
    if (type === 'avro') parseAvro(JSON.parse(definition));
  } catch (error) {
    check.problem(`"schema.definition" must be an Avro schema: ${toError(error).message}`);
  }
}

/** Converts a validated schema for PRODUCER and SUBSCRIBE. */
export function toSchemaData(schema: WireSchema | SchemaInfo | undefined): SchemaData | undefined {
  if (schema === undefined || schema.type === 'bytes') return undefined;
  if (isSchemaInfo(schema)) {
    const properties = Object.entries(schema.properties ?? {}).map(([key, value]) => ({ key, value }));
    return {
      name: '',
      schemaData: encodeSchemaDefinition(schema),
      type: SCHEMA_TYPE_NAMES.indexOf(schema.type),
      properties,
    };
  }
  if (schema.type !== 'json') return { name: 'String', schemaData: Buffer.alloc(0), type: SCHEMA_TYPE_NUMBERS.string };
  return {
    name: 'JSON',
    schemaData: Buffer.from(serializeAvroRecordDefinition(schema.schema) ?? ''),
    type: SCHEMA_TYPE_NUMBERS.json,
  };
}

/** A version (in hexadecimal) of a topic's schema, by default the latest. @param topic full name. @throws TransportError */
export async function fetchSchema(
  connection: Connection,
  topic: string,
  version?: string,
): Promise<TopicSchema | undefined> {
  // `Buffer.from` stops at an invalid digit, and the remainder could name another version.
  if (version !== undefined && !/^([\da-f]{2})*$/i.test(version)) return undefined;
  const wanted = version === undefined ? undefined : Buffer.from(version, 'hex');
  const answer = await connection.request('GET_SCHEMA', { topic, schemaVersion: wanted }, topic);
  if (answer.name !== 'GET_SCHEMA_RESPONSE') {
    throw connectionLostError(`GET_SCHEMA of ${topic}: unexpected response ${answer.name}`);
  }
  const { errorCode, errorMessage, schema, schemaVersion } = answer.body;
  if (errorCode === SERVER_ERROR_NUMBERS.topicNotFound) return undefined;
  if (errorCode !== undefined) throw serverError(`GET_SCHEMA of ${topic}`, errorCode, errorMessage);
  if (schema === undefined) return undefined;
  return { ...fromSchemaData(schema), version: Uint8Array.from(schemaVersion ?? []) };
}

export function toSchemaInfo(found: TopicSchema | undefined): SchemaInfo | undefined {
  return found && { type: found.type, definition: found.definition, properties: found.properties };
}

/** The inverse of `schemaData`. */
export function fromSchemaData(schema: SchemaData): SchemaInfo {
  const type = SCHEMA_TYPE_NAMES[schema.type] ?? `type ${schema.type}`;
  const properties = (schema.properties ?? []).map(({ key, value }) => [key, value] as const);
  return {
    type,
    definition: decodeSchemaDefinition(type, schema.schemaData),
    ...(properties.length > 0 && { properties: Object.fromEntries(properties) }),
  };
}

/** Returns a record definition as JSON, or undefined if it is invalid. Brokers never respond to an invalid one. */
function serializeAvroRecordDefinition(schema: unknown): string | undefined {
  try {
    const text = typeof schema === 'string' ? schema : JSON.stringify(schema);
    const parsed: unknown = JSON.parse(text);
    return isAvroRecordDefinition(parsed) ? text : undefined;
  } catch {
    return undefined;
  }
}

function isAvroRecordDefinition(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const { type, name, fields } = value as Readonly<Record<string, unknown>>;
  return type === 'record' && typeof name === 'string' && Array.isArray(fields);
}
