// Checks values against an Avro type and converts them. The Avro and JSON codecs differ only in the result that they build.
import { toError } from '../core/base/errors.js';
import { unionBranchesOf, type AvroField, type AvroRecord, type AvroType } from '../core/message/avro-schema.js';
import { scalarConverterFor } from './scalar-values.js';
import { RawJsonNumber } from './lossless-json-codec.js';

export type Fields = Record<string, unknown>;

/** Builds a result from parts that are already converted. */
export interface ValueBuilder {
  /** @throws TypeError if the value does not have the type. */
  buildScalar(value: unknown, type: AvroType): unknown;
  buildRecord(values: unknown[], type: AvroRecord, given: Fields): unknown;
  buildArray?(items: unknown[]): unknown;
  buildMap?(items: Fields): unknown;
  buildUnionBranch?(value: unknown, type: AvroType): unknown;
  /** Whether to skip the conversion and keep the value as a scalar. */
  skipsConversion?(type: AvroType): boolean;
}

/** Names the field but never its value, because errors are logged. */
export class FieldError extends TypeError {
  constructor(field: string | number, cause: unknown) {
    super(`${field}${cause instanceof FieldError ? '.' : ' '}${toError(cause).message}`);
  }
}

/** Applies defaults and drops unknown fields. @throws TypeError */
export function convertValue(value: unknown, type: AvroType, builder: ValueBuilder): unknown {
  if (type.type === 'union') return convertUnion(value ?? null, type.branches, builder);
  if (builder.skipsConversion?.(type) === true || !('items' in type || 'fields' in type))
    return builder.buildScalar(value, type);
  const inner = (name: string | number, part: unknown, partType: AvroType): unknown => {
    try {
      return convertValue(part, partType, builder);
    } catch (error) {
      throw new FieldError(name, error);
    }
  };
  if ('fields' in type) {
    const fields = asFields(value);
    return builder.buildRecord(
      type.fields.map((field) => inner(field.name, fieldValueOrDefault(fields, field), field.type)),
      type,
      fields,
    );
  }
  const item = (part: unknown, name: string | number): unknown => inner(name, part, type.items);
  if (type.type === 'map') {
    const items = mapValues(asFields(value), item);
    return builder.buildMap?.(items) ?? items;
  }
  if (!Array.isArray(value)) throw new TypeError('must be an array');
  const items = Array.from(value, item);
  return builder.buildArray?.(items) ?? items;
}

function convertUnion(value: unknown, branches: readonly AvroType[], builder: ValueBuilder): unknown {
  if (value === null && branches.some(({ type }) => type === 'null')) return null;
  let failure: unknown;
  for (const branch of rankUnionBranches(value, branches)) {
    try {
      const converted = convertValue(value, branch, builder);
      return builder.buildUnionBranch?.(converted, branch) ?? converted;
    } catch (error) {
      failure ??= error;
    }
  }
  throw toError(failure ?? 'must be null');
}

const EXACT_AVRO_TYPES_BY_JS_TYPE: Readonly<Record<string, readonly string[]>> = {
  string: ['string', 'enum'],
  number: ['int', 'double'],
  bigint: ['long'],
};

/** The branches other than null, starting with the one that changes the value least. */
export function rankUnionBranches(value: unknown, branches: readonly AvroType[]): AvroType[] {
  return branches
    .filter(({ type }) => type !== 'null')
    .sort((a, b) => conversionCost(value, a) - conversionCost(value, b));
}

function conversionCost(value: unknown, type: AvroType): number {
  if (type.type === 'record' && typeof value === 'object' && value !== null)
    return Object.keys(value).filter((key) => !type.fields.some(({ name }) => name === key)).length;
  // JSON numbers can also be read as strings, but any numeric branch is better.
  if (type.type === 'string' && typeof value !== 'string') return 1;
  return EXACT_AVRO_TYPES_BY_JS_TYPE[value instanceof RawJsonNumber ? 'number' : typeof value]?.includes(type.type) ===
    true
    ? 0
    : 0.5;
}

export function isPlainObject(value: unknown): value is Fields {
  return Object.prototype.toString.call(value) === '[object Object]';
}

function asFields(value: unknown): Fields {
  if (!isPlainObject(value)) throw new TypeError('must be a plain object');
  return value;
}

export function fieldValueOrDefault(fields: Fields, field: AvroField): unknown {
  const has = (name: string): boolean => fields[name] !== undefined && typeof fields[name] !== 'function';
  const name = has(field.name) ? field.name : field.aliases.find(has);
  if (name !== undefined) return fields[name];
  return field.default === undefined ? null : parseAvroDefault(field.default, field.type);
}

/** The types that a default can have, by its kind of JSON value. */
const AVRO_TYPES_BY_DEFAULT_JSON_TYPE: Readonly<Record<string, readonly string[]>> = {
  boolean: ['boolean'],
  number: ['int', 'long', 'float', 'double'],
  bigint: ['long', 'float', 'double'],
  string: ['string', 'bytes', 'fixed', 'enum'],
  array: ['array'],
  object: ['record', 'map'],
};

/** Converts a default from Avro's JSON notation to a new JavaScript value. */
export function parseAvroDefault(json: unknown, declared: AvroType): unknown {
  const branches = unionBranchesOf(declared).filter((branch) => branch.type !== 'null');
  const kinds = AVRO_TYPES_BY_DEFAULT_JSON_TYPE[Array.isArray(json) ? 'array' : typeof json];
  const type = branches.find((branch) => kinds?.includes(branch.type)) ?? branches[0];
  if (json === null || type === undefined) return null;
  if (type.type === 'record') {
    const given = json as Fields;
    const values = type.fields.map((field) =>
      parseAvroDefault(Object.hasOwn(given, field.name) ? given[field.name] : (field.default ?? null), field.type),
    );
    return toPlainRecord(values, type);
  }
  if (type.type === 'array') return (json as unknown[]).map((item) => parseAvroDefault(item, type.items));
  if (type.type === 'map') return mapValues(json as Fields, (item) => parseAvroDefault(item, type.items));
  // JSON has no literal for NaN or Infinity, so these defaults are strings.
  if (type.type === 'float' || type.type === 'double') return Number(json);
  return fromAvro(type.type === 'bytes' || type.type === 'fixed' ? Buffer.from(json as string, 'latin1') : json, type);
}

export function toPlainRecord(values: readonly unknown[], { fields }: AvroRecord): Fields {
  const record: Fields = {};
  for (const [index, { name, omitNull }] of fields.entries())
    if (values[index] !== null || !omitNull) record[name] = values[index];
  return record;
}

export function mapValues(map: Fields, change: (value: unknown, key: string) => unknown): Fields {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value, key)]));
}

/** @throws TypeError if the value does not have the scalar type. */
export function toAvro(value: unknown, type: AvroType): unknown {
  const scalar = scalarConverterFor(type);
  const converted = scalar.toAvro(value, type);
  if (converted === undefined) throw new TypeError(`must be ${scalar.expectedValueDescription}`);
  return converted;
}

export function fromAvro(value: unknown, type: AvroType): unknown {
  return scalarConverterFor(type).fromAvro?.(value, type) ?? value;
}
