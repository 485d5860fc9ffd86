// Converts between JavaScript values and the JSON that Jackson and Kafka Connect write for an Avro type.
import { unionBranchesOf, type AvroType } from '../core/message/schemas/avro-schema.js';
import { RawJsonNumber, fitsDouble, unwrapRawJsonNumbers } from './lossless-json-codec.js';
import {
  parseAvroDefault,
  findAcceptingBranch,
  fromAvro,
  isLiteralOrInstance,
  toPlainRecord,
  toAvro,
  FieldError,
  type BranchChoices,
  type Fields,
  type ValueBuilder,
} from './record-values.js';
import { epochDaysToIsoDate, scalarConverterFor } from './scalar-values.js';
import { rankUnionBranches } from './union-branches.js';

/** Java describes `Object`, `Date` and times of day in one way and writes them in another, so they stay plain JSON. */
export function isPassedThroughAsJson(type: AvroType): boolean {
  if (type.type === 'record') return type.fields.length === 0 || type.name.startsWith('java.');
  return type.logicalType !== undefined && /^(time-|local-timestamp-|timestamp-(?!millis))/.test(type.logicalType);
}

/** @throws TypeError for a part that `JSON.stringify` would replace with null or with an object. */
export function checkJsonCanHold(value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError('must be a finite number');
  if (typeof value !== 'object' || value === null || value instanceof RawJsonNumber) return value;
  if (value instanceof Date && Number.isNaN(value.getTime())) throw new TypeError('must be a valid Date');
  if ('toJSON' in value && !ArrayBuffer.isView(value)) return value;
  if (!Array.isArray(value) && Symbol.iterator in value) throw new TypeError('must be a JSON value');
  for (const [key, part] of Object.entries(value)) {
    try {
      checkJsonCanHold(part);
    } catch (error) {
      throw new FieldError(key, error);
    }
  }
  return value;
}

export const JSON_WRITER: ValueBuilder = {
  keepsMissingFields: true,
  skipsConversion: isPassedThroughAsJson,
  buildRecord: toPlainRecord,
  buildScalar(value, type) {
    if (isPassedThroughAsJson(type)) return checkJsonCanHold(value);
    const stored = toAvro(value, type);
    // Kafka Connect writes the underlying value of a logical type.
    const checked = type.isConnect === true ? stored : fromAvro(stored, type);
    if (Buffer.isBuffer(checked)) return checked.toString('base64');
    if (type.logicalType === 'decimal' && type.type !== 'string') return new RawJsonNumber(String(checked));
    return typeof checked === 'number' && !Number.isFinite(checked) ? String(checked) : checked;
  },
};

/** A registered schema declares an optional field as nullable, but its consumers may reject null. */
export const JSON_WRITER_WITHOUT_ADDED_NULLS: ValueBuilder = {
  ...JSON_WRITER,
  buildRecord(values, type, given) {
    const fields = Object.entries(toPlainRecord(values, type));
    return Object.fromEntries(fields.filter(([name, value]) => value !== null || given[name] === null));
  },
};

/** Leaves plain JSON as it was parsed, with any RawJsonNumber in it. */
export const JSON_READER: ValueBuilder = {
  keepsMissingFields: true,
  skipsConversion: isPassedThroughAsJson,
  buildRecord: toPlainRecord,
  buildScalar(value, type) {
    if (type.isOpen === true && typeof value === 'string') return value;
    return isPassedThroughAsJson(type) ? value : fromAvro(toAvro(fromJavaJsonValue(value, type), type), type);
  },
};

/** Converts the forms that Jackson and Kafka Connect write. */
function fromJavaJsonValue(value: unknown, type: AvroType): unknown {
  if (type.type === 'enum') {
    return (typeof value === 'string' || value === null) && !type.symbols.includes(value as string)
      ? type.default
      : value;
  }
  if (type.logicalType === 'date') return fromJavaDate(value);
  if (type.logicalType === 'decimal' && type.isConnect === true && typeof value === 'string') {
    const bytes = Buffer.from(value, 'base64');
    return bytes.toString('base64') === value ? fromAvro(bytes, type) : value;
  }
  return fromJavaNumber(value, type);
}

/** Jackson writes `[2025,3,1]`, and Kafka Connect the days since 1970. */
function fromJavaDate(value: unknown): unknown {
  if (!Array.isArray(value)) return Number.isInteger(value) ? epochDaysToIsoDate(value) : value;
  return value.map((part, index) => String(part).padStart(index === 0 ? 4 : 2, '0')).join('-');
}

/** Returns undefined, which no type accepts, for a number that would change. */
function fromJavaNumber(value: unknown, type: AvroType): unknown {
  // A BigDecimal is declared as a string and written as a number.
  const wantsText = type.type === 'string' || type.logicalType === 'decimal';
  if (!(value instanceof RawJsonNumber)) {
    if (typeof value !== 'number' && typeof value !== 'bigint') return value;
    if (wantsText) return String(value);
    return value === Infinity || value === -Infinity ? undefined : value;
  }
  if (wantsText) return value.text;
  if (type.logicalType === 'timestamp-millis') return fractionalTimeToMs(value.text);
  const isFloat = type.type === 'float' || type.type === 'double';
  return (isFloat ? Number.isFinite(Number(value.text)) : fitsDouble(value.text)) ? Number(value.text) : undefined;
}

/** The start of the year 10000. As milliseconds, this number is in 1978. */
const MAX_PLAUSIBLE_EPOCH_SECONDS = 253_402_300_800;

/** Jackson writes an Instant as seconds with nine decimals. Other producers write seconds or milliseconds as a double. */
function fractionalTimeToMs(text: string): number {
  const isSeconds = /\.\d{9}$/.test(text) || Math.abs(Number(text)) <= MAX_PLAUSIBLE_EPOCH_SECONDS;
  return isSeconds ? Math.round(Number(text.replace(/(\.\d{3})\d+$/, '$1')) * 1_000) : Math.floor(Number(text));
}

export type ConversionScope = 'all' | 'logical-types';

interface LenientReading {
  readonly conversions: ConversionScope;
  /** Shared by all values inside the outermost union, and released with it. */
  readonly choices?: BranchChoices;
}

/**
 * Reads JSON without trusting its definition. Java derives the definition from a class's fields, but Jackson follows getters
 * and annotations. Undeclared fields and values that do not fit are returned as written.
 */
export function readJsonLeniently(value: unknown, declared: AvroType | undefined, outer: LenientReading): unknown {
  if (value === null || declared === undefined) return unwrapRawJsonNumbers(value);
  const reading =
    outer.choices === undefined && hasCompetingBranches(declared) ? { ...outer, choices: new Map() } : outer;
  const type = findContainerType(value, declared, reading.choices);
  if (type === undefined) return readScalarLeniently(value, declared, reading);
  if (Array.isArray(value)) return value.map((item) => readJsonLeniently(item, fieldOrItemType(type, ''), reading));
  return readObjectLeniently(value as Fields, type, reading);
}

function readScalarLeniently(value: unknown, declared: AvroType, { conversions }: LenientReading): unknown {
  const scalar = firstMatchingScalar(value, declared);
  const isConverted = scalar !== undefined && (conversions === 'all' || scalar.type.logicalType !== undefined);
  return isConverted ? scalar.value : unwrapRawJsonNumbers(value);
}

function hasCompetingBranches(type: AvroType): boolean {
  return type.type === 'union' && type.branches.filter((branch) => 'fields' in branch || 'items' in branch).length > 1;
}

function readObjectLeniently(value: Fields, type: AvroType, reading: LenientReading): Fields {
  const written = new Map(Object.entries(value));
  const fields: [string, unknown][] = [];
  for (const field of reading.conversions === 'all' && type.type === 'record' ? type.fields : []) {
    const key = [field.name, ...field.aliases].find((name) => written.has(name));
    if (key !== undefined) fields.push([field.name, readJsonLeniently(written.get(key), field.type, reading)]);
    else if (field.default !== undefined || unionBranchesOf(field.type).some((branch) => branch.type === 'null')) {
      fields.push([field.name, parseAvroDefault(field.default ?? null, field.type)]);
    }
    written.delete(key ?? field.name);
  }
  for (const [key, part] of written) fields.push([key, readJsonLeniently(part, fieldOrItemType(type, key), reading)]);
  return Object.fromEntries(fields);
}

/** The record, map or array type that describes the value, if any. */
export function findContainerType(value: unknown, declared: AvroType, choices?: BranchChoices): AvroType | undefined {
  if (!Array.isArray(value) && !isLiteralOrInstance(value)) return undefined;
  const kinds = Array.isArray(value) ? ['array'] : ['record', 'map'];
  const ranked = rankUnionBranches(value, unionBranchesOf(declared)).filter(
    (type) => kinds.includes(type.type) && !isPassedThroughAsJson(type),
  );
  return (ranked.length > 1 ? findAcceptingBranch(value, ranked, JSON_READER, choices) : undefined) ?? ranked[0];
}

export function fieldOrItemType(container: AvroType | undefined, key: string): AvroType | undefined {
  if (container?.type === 'record') return container.fields.find(({ name }) => name === key)?.type;
  return container !== undefined && 'items' in container ? container.items : undefined;
}

/** The first scalar branch that reads the value without changing it, and the result. */
export function firstMatchingScalar(
  value: unknown,
  declared: AvroType,
): { type: AvroType; value: unknown } | undefined {
  for (const type of rankUnionBranches(value, unionBranchesOf(declared))) {
    if ('fields' in type || 'items' in type || isPassedThroughAsJson(type) || wouldCoerce(value, type)) continue;
    const converted = scalarConverterFor(type).toAvro(fromJavaJsonValue(value, type), type);
    if (converted !== undefined) return { type, value: fromAvro(converted, type) };
  }
  return undefined;
}

/** The cases in which a typed codec converts a value of another kind. */
function wouldCoerce(value: unknown, type: AvroType): boolean {
  if (type.type === 'enum') return !type.symbols.includes(value as string);
  if (typeof value === 'bigint' && (type.type === 'float' || type.type === 'double')) {
    return !Number.isFinite(Number(value)) || BigInt(Number(value)) !== value;
  }
  if (typeof value !== 'string') return type.type === 'string' && type.javaClass?.startsWith('java.math.') !== true;
  // A time without an offset stays text, because only its reader knows the zone.
  return type.type === 'long' && !(type.logicalType === 'timestamp-millis' && /T[^T]*(Z|[+-]\d\d:?\d\d)$/.test(value));
}
