// The codec for Pulsar's JSON schema: plain JSON, described by an Avro definition.
import type { StandardJSONSchemaV1 } from '@standard-schema/spec';
import type { AvroType } from '../core/message/schemas/avro-schema.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { editJson } from './json-edit.js';
import {
  JSON_READER,
  JSON_WRITER,
  JSON_WRITER_WITHOUT_ADDED_NULLS,
  isPassedThroughAsJson,
  readJsonLeniently,
  type ConversionScope,
} from './json-values.js';
import {
  LONG_FRACTION_PATTERN,
  LONG_INTEGER_PATTERN,
  decodeJson,
  encodeLossless,
  mapJson,
  parseLossless,
  stringifyLossless,
} from './lossless-json-codec.js';
import { buildRecordSchema, parseRegisteredSchema, type AvroDefinition, type DeriveOptions } from './record-schema.js';
import { convertValue, isLiteralOrInstance, type ValueBuilder } from './record-values.js';
import { createSchemaCodec, type SchemaCodec, type SchemaFormat } from './schema-codec.js';

/**
 * Creates a codec for Pulsar's JSON schema from a validator or an Avro definition. It reads only the declared fields. A
 * timestamp without a zone is read as UTC, with one process warning.
 * @throws ConfigurationError if the definition is invalid or a field cannot be expressed in it.
 * @example
 * const orders = topic('orders', { payload: Order, codec: jsonSchemaCodec(Order, { name: 'com.acme.Order' }) });
 */
export function jsonSchemaCodec<S extends StandardJSONSchemaV1>(
  validator: S,
  options: DeriveOptions,
): SchemaCodec<StandardJSONSchemaV1.InferInput<S>>;
export function jsonSchemaCodec<T = unknown>(definition: AvroDefinition): SchemaCodec<T>;
export function jsonSchemaCodec(source: unknown, options?: DeriveOptions): SchemaCodec {
  const { schema, rootType } = buildRecordSchema('json', source, options);
  return createSchemaCodec(schema, {
    encode: (value) => encodeJson(value, rootType, JSON_WRITER),
    decode: createJsonReader(rootType, needsLosslessNumbers(schema)),
    edit: (bytes, shown, edited) => editJson(bytes, shown, edited, { type: rootType, fillsMissingFields: true }),
  });
}

/** Reads the JSON of a registered schema, and converts each value that fits the definition. */
export const jsonFormat: SchemaFormat = (schema) => codecForRegisteredSchema(schema, 'all');

/** Like `jsonFormat`, but converts only logical types and adds no defaults, so that tools show the stored fields. */
export const jsonFormatWithoutDefaults: SchemaFormat = (schema) => codecForRegisteredSchema(schema, 'logical-types');

function codecForRegisteredSchema(schema: SchemaInfo, conversions: ConversionScope): SchemaCodec | undefined {
  if (schema.type !== 'json') return undefined;
  const { rootType } = parseRegisteredSchema(schema);
  const keepsFractions = needsLosslessNumbers(schema) || LONG_FRACTION_PATTERN;
  return createSchemaCodec(schema, {
    encode: (value) => encodeJson(value, rootType, JSON_WRITER_WITHOUT_ADDED_NULLS),
    decode: (bytes) => readJsonLeniently(decodeJson(bytes, keepsFractions), rootType, { conversions }),
    edit: (bytes, shown, edited) => editJson(bytes, shown, edited, { type: rootType, fillsMissingFields: false }),
  });
}

/** A longer integer fits neither a long nor a double, and converting it to a bigint takes more than linear time. */
const MAX_BIGINT_LENGTH = 310;

/** Keeping the text of numbers is slow, so that starts only once a number has been read as a string. */
function createJsonReader(root: AvroType, needsText: boolean): (bytes: Uint8Array) => unknown {
  let keepsFractions = needsText;
  let hasDeferredParts = false;
  const reader: ValueBuilder = {
    ...JSON_READER,
    checksSpelling: true,
    buildScalar(value, type) {
      keepsFractions ||= typeof value === 'number' && type.type === 'string';
      if (!isPassedThroughAsJson(type)) return JSON_READER.buildScalar(value, type);
      const copy = (): unknown => parseLossless(stringifyLossless(value));
      if (!Array.isArray(value) && !isLiteralOrInstance(value)) return copy();
      // Each level of a recursive union may try this part, so it is copied only if it ends up in the result.
      hasDeferredParts = true;
      return copy;
    },
  };
  return function read(bytes): unknown {
    const keptFractions = keepsFractions;
    const value = convertValue(
      decodeJson(bytes, keepsFractions || LONG_INTEGER_PATTERN, MAX_BIGINT_LENGTH),
      root,
      reader,
    );
    if (keptFractions !== keepsFractions) return read(bytes);
    return hasDeferredParts
      ? mapJson(value, (part) => (typeof part === 'function' ? (part as () => unknown)() : part))
      : value;
  };
}

function needsLosslessNumbers({ definition }: SchemaInfo): boolean {
  return /"logicalType"|BigDecimal/.test(definition);
}

function encodeJson(value: unknown, root: AvroType, writing: ValueBuilder): Uint8Array {
  return encodeLossless(convertValue(value, root, writing));
}
