// Builds the schema of an Avro or JSON codec from a definition or a validator.
import { ConfigurationError, toError } from '../core/base/errors.js';
import { parseAvro, type AvroType } from '../core/message/schemas/avro-schema.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { deriveAvro } from './derive-avro.js';
import { parseLossless, stringifyLossless } from './lossless-json-codec.js';

/** The content of an `.avsc` file, as an object or as JSON. */
export type AvroDefinition = string | { readonly type: unknown; readonly [attribute: string]: unknown };

export interface DeriveOptions {
  /** The full name of the record, such as `com.acme.Order`. */
  readonly name: string;
}

export interface RecordSchema {
  readonly schema: SchemaInfo;
  readonly rootType: AvroType;
}

/** Makes Java's generic readers use `java.time` types. */
const JAVA_TIME_SCHEMA_PROPERTIES = { __jsr310ConversionEnabled: 'true' };

/** These attributes of a derived definition only guide the conversion, so they must not create a new schema version. */
const CONVERSION_ATTRIBUTES = new Set([
  'asNumber',
  'omitNull',
  'mayBeMissing',
  'literalValue',
  'allowedValues',
  'isDerived',
  'isOpen',
]);

export function parseRegisteredSchema(schema: SchemaInfo): RecordSchema {
  return { schema, rootType: parseAvro(parseLossless(schema.definition)) };
}

/** @throws ConfigurationError */
export function buildRecordSchema(
  type: 'avro' | 'json',
  source: unknown,
  options?: Partial<DeriveOptions>,
): RecordSchema {
  try {
    if (!('~standard' in Object(source))) {
      const definition = typeof source === 'string' ? source : stringifyLossless(source);
      return parseRegisteredSchema({ type, definition, properties: JAVA_TIME_SCHEMA_PROPERTIES });
    }
    if (typeof options?.name !== 'string') {
      throw new TypeError("pass the record's name, as in { name: 'com.acme.Order' }");
    }
    const derived = deriveAvro(source, options.name);
    const definition = JSON.stringify(derived, (key, value: unknown) =>
      CONVERSION_ATTRIBUTES.has(key) ? undefined : value,
    );
    return { schema: { type, definition, properties: JAVA_TIME_SCHEMA_PROPERTIES }, rootType: parseAvro(derived) };
  } catch (error) {
    throw new ConfigurationError([`${type} schema: ${toError(error).message}`]);
  }
}
