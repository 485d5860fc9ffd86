// Checks values against an Avro type and converts them. The Avro and JSON codecs differ only in the result that they build.
import { toError } from '../core/base/errors.js';
import { branchesOf, type AvroField, type AvroRecord, type AvroType } from '../core/message/avro-schema.js';
import { scalarOf } from './scalar-values.js';
import { NumberText } from './lossless-json-codec.js';

export type Fields = Record<string, unknown>;

/** Builds a result from parts that are already converted. */
export interface ValueBuilder {
  /** @throws TypeError if the value does not have the type. */
  scalar(value: unknown, type: AvroType): unknown;
  record(values: unknown[], type: AvroRecord, given: Fields): unknown;
  array?(items: unknown[]): unknown;
  map?(items: Fields): unknown;
  branch?(value: unknown, type: AvroType): unknown;
  /** Whether to skip the conversion and keep the value as a scalar. */
  isOpaque?(type: AvroType): boolean;
}

/** Names the field but never its value, because errors are logged. */
export class FieldError extends TypeError {
  constructor(field: string | number, cause: unknown) {
    super(`${field}${cause instanceof FieldError ? '.' : ' '}${toError(cause).message}`);
  }
}

/** Applies defaults and drops unknown fields. @throws TypeError */
export function convert(value: unknown, type: AvroType, builder: ValueBuilder): unknown {
  if (type.type === 'union') return convertUnion(value ?? null, type.branches, builder);
  if (builder.isOpaque?.(type) === true || !('items' in type || 'fields' in type)) return builder.scalar(value, type);
  const inner = (name: string | number, part: unknown, partType: AvroType): unknown => {
    try {
      return convert(part, partType, builder);
    } catch (error) {
      throw new FieldError(name, error);
    }
  };
  if ('fields' in type) {
    const fields = asFields(value);
    return builder.record(
      type.fields.map((field) => inner(field.name, fieldValue(fields, field), field.type)),
      type,
      fields,
    );
  }
  const item = (part: unknown, name: string | number): unknown => inner(name, part, type.items);
  if (type.type === 'map') {
    const items = mapValues(asFields(value), item);
    return builder.map?.(items) ?? items;
  }
  if (!Array.isArray(value)) throw new TypeError('must be an array');
  const items = Array.from(value, item);
  return builder.array?.(items) ?? items;
}

function convertUnion(value: unknown, branches: readonly AvroType[], builder: ValueBuilder): unknown {
  if (value === null && branches.some(({ type }) => type === 'null')) return null;
  let failure: unknown;
  for (const branch of rankBranches(value, branches)) {
    try {
      const converted = convert(value, branch, builder);
      return builder.branch?.(converted, branch) ?? converted;
    } catch (error) {
      failure ??= error;
    }
  }
  throw toError(failure ?? 'must be null');
}

const EXACT_TYPES: Readonly<Record<string, readonly string[]>> = {
  string: ['string', 'enum'],
  number: ['int', 'double'],
  bigint: ['long'],
};

/** The branches other than null, starting with the one that changes the value least. */
export function rankBranches(value: unknown, branches: readonly AvroType[]): AvroType[] {
  return branches
    .filter(({ type }) => type !== 'null')
    .sort((a, b) => conversionCost(value, a) - conversionCost(value, b));
}

function conversionCost(value: unknown, type: AvroType): number {
  if (type.type === 'record' && typeof value === 'object' && value !== null)
    return Object.keys(value).filter((key) => !type.fields.some(({ name }) => name === key)).length;
  // JSON numbers can also be read as strings, but any numeric branch is better.
  if (type.type === 'string' && typeof value !== 'string') return 1;
  return EXACT_TYPES[value instanceof NumberText ? 'number' : typeof value]?.includes(type.type) === true ? 0 : 0.5;
}

export function isPlainObject(value: unknown): value is Fields {
  return Object.prototype.toString.call(value) === '[object Object]';
}

function asFields(value: unknown): Fields {
  if (!isPlainObject(value)) throw new TypeError('must be a plain object');
  return value;
}

export function fieldValue(fields: Fields, field: AvroField): unknown {
  const has = (name: string): boolean => fields[name] !== undefined && typeof fields[name] !== 'function';
  const name = has(field.name) ? field.name : field.aliases.find(has);
  if (name !== undefined) return fields[name];
  return field.default === undefined ? null : defaultValue(field.default, field.type);
}

/** The types that a default can have, by its kind of JSON value. */
const DEFAULT_TYPES: Readonly<Record<string, readonly string[]>> = {
  boolean: ['boolean'],
  number: ['int', 'long', 'float', 'double'],
  bigint: ['long', 'float', 'double'],
  string: ['string', 'bytes', 'fixed', 'enum'],
  array: ['array'],
  object: ['record', 'map'],
};

/** Converts a default from Avro's JSON notation to a new JavaScript value. */
export function defaultValue(json: unknown, declared: AvroType): unknown {
  const branches = branchesOf(declared).filter((branch) => branch.type !== 'null');
  const kinds = DEFAULT_TYPES[Array.isArray(json) ? 'array' : typeof json];
  const type = branches.find((branch) => kinds?.includes(branch.type)) ?? branches[0];
  if (json === null || type === undefined) return null;
  if (type.type === 'record') {
    const given = json as Fields;
    const values = type.fields.map((field) =>
      defaultValue(Object.hasOwn(given, field.name) ? given[field.name] : (field.default ?? null), field.type),
    );
    return plainRecord(values, type);
  }
  if (type.type === 'array') return (json as unknown[]).map((item) => defaultValue(item, type.items));
  if (type.type === 'map') return mapValues(json as Fields, (item) => defaultValue(item, type.items));
  // JSON has no literal for NaN or Infinity, so these defaults are strings.
  if (type.type === 'float' || type.type === 'double') return Number(json);
  return fromAvro(type.type === 'bytes' || type.type === 'fixed' ? Buffer.from(json as string, 'latin1') : json, type);
}

export function plainRecord(values: readonly unknown[], { fields }: AvroRecord): Fields {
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
  const scalar = scalarOf(type);
  const converted = scalar.toAvro(value, type);
  if (converted === undefined) throw new TypeError(`must be ${scalar.expected}`);
  return converted;
}

export function fromAvro(value: unknown, type: AvroType): unknown {
  return scalarOf(type).fromAvro?.(value, type) ?? value;
}
