// The codec for Pulsar's JSON schema: plain JSON, described by an Avro definition. Values are written as Jackson reads them.
import type { StandardJSONSchemaV1 } from '@standard-schema/spec';
import type { AvroType } from '../core/message/avro-schema.js';
import { textCodec } from '../core/message/codec.js';
import { NumberText, decodeJson, parseLossless, stringifyLossless } from './lossless-json-codec.js';
import {
  declaredSchema,
  registeredSchema,
  type AvroDefinition,
  type DeriveOptions,
  type RecordSchema,
} from './record-schema.js';
import { convert, fromAvro, plainRecord, toAvro, type ValueBuilder } from './record-values.js';
import { schemaCodec, type SchemaCodec, type SchemaFormat } from './schema-codec.js';

/**
 * Creates a codec for Pulsar's JSON schema from a validator or an Avro definition.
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
  return codecOf(declaredSchema('json', source, options), WRITING);
}

export const jsonFormat: SchemaFormat = (schema) =>
  schema.type === 'json' ? codecOf(registeredSchema(schema), WRITING_AS_GIVEN) : undefined;

function codecOf({ schema, root }: RecordSchema, writing: ValueBuilder): SchemaCodec {
  const keepsFractions = /"logicalType"|BigDecimal/.test(schema.definition);
  return schemaCodec(schema, {
    encode: (value) => textCodec.encode(stringifyLossless(convert(value, root, writing))),
    decode: (bytes) => convert(decodeJson(bytes, keepsFractions), root, READING),
  });
}

/** Java describes `Object`, `Date` and times of day in one way and writes them in another, so they stay plain JSON. */
function isOpaque(type: AvroType): boolean {
  if (type.type === 'record') return type.fields.length === 0 || type.name.startsWith('java.');
  return type.logicalType !== undefined && /^(time-|local-timestamp-|timestamp-(?!millis))/.test(type.logicalType);
}

const WRITING: ValueBuilder = {
  isOpaque,
  record: plainRecord,
  scalar(value, type) {
    if (isOpaque(type)) return value;
    const checked = fromAvro(toAvro(value, type), type);
    if (Buffer.isBuffer(checked)) return checked.toString('base64');
    if (type.logicalType === 'decimal' && type.type !== 'string') return new NumberText(String(checked));
    return typeof checked === 'number' && !Number.isFinite(checked) ? String(checked) : checked;
  },
};

/** A registered schema declares an optional field as nullable, but its consumers may reject null. */
const WRITING_AS_GIVEN: ValueBuilder = {
  ...WRITING,
  record(values, type, given) {
    const fields = Object.entries(plainRecord(values, type));
    return Object.fromEntries(fields.filter(([name, value]) => value !== null || given[name] === null));
  },
};

const READING: ValueBuilder = {
  isOpaque,
  record: plainRecord,
  scalar(value, type) {
    return isOpaque(type)
      ? parseLossless(stringifyLossless(value))
      : fromAvro(toAvro(fromJava(value, type), type), type);
  },
};

/** Converts the forms that Jackson writes. */
function fromJava(value: unknown, type: AvroType): unknown {
  if (type.type === 'enum') return type.symbols.includes(value as string) ? value : type.default;
  if (type.logicalType === 'date' && Array.isArray(value))
    return value.map((part, index) => String(part).padStart(index === 0 ? 4 : 2, '0')).join('-');
  // A BigDecimal is declared as a string and written as a number.
  const wantsText = type.type === 'string' || type.logicalType === 'decimal';
  if (!(value instanceof NumberText))
    return wantsText && (typeof value === 'number' || typeof value === 'bigint') ? String(value) : value;
  if (wantsText) return value.text;
  // An Instant is written as seconds with a fraction.
  return type.logicalType === 'timestamp-millis' ? millisecondsOf(value.text) : Number(value.text);
}

function millisecondsOf(seconds: string): number {
  return Math.round(Number(seconds.replace(/(\.\d{3})\d+$/, '$1')) * 1_000);
}
