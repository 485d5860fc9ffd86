// Ranks the branches of a union by how much each would change a value.
import {
  unionBranchesOf,
  type AvroField,
  type AvroRecord,
  type AvroType,
} from '../core/message/schemas/avro-schema.js';
import { HugeJsonInteger, RawJsonNumber, identifiesDouble } from './lossless-json-codec.js';
import { isRecordName } from './named-unions.js';

/** A dropped field costs 1. */
const COST = {
  exact: 0,
  /** A missing field gets its default, or null is left out. */
  filledField: 0.000_001,
  /** A map changes nothing, but a record that declares every key describes the value better. */
  map: 0.001,
  /** The value arrives as another kind of number, or is the usual text of a logical type. */
  equivalent: 0.25,
  decoded: 0.4,
  converted: 0.5,
  rounded: 0.75,
  replaced: 1,
  /** The record is another variant of a discriminated union, which outweighs any conversion of its fields. */
  otherVariant: 1_000_000,
} as const;

/** All integers beyond the range of a double have the same costs as this one. */
const HUGE_BIGINT = 2n ** 1024n;

/** The branches other than null, starting with the one that changes the value least. */
export function rankUnionBranches(value: unknown, branches: readonly AvroType[]): AvroType[] {
  return branches
    .filter(({ type }) => type !== 'null')
    .sort((a, b) => conversionCost(value, a) - conversionCost(value, b));
}

/** Does not look into the fields or items of the value, and does not check that the value has the type. */
export function conversionCost(value: unknown, type: AvroType): number {
  if (value instanceof HugeJsonInteger) return conversionCost(HUGE_BIGINT, type);
  if (type.type === 'record') return typeof value === 'object' && value !== null ? recordCost(value, type) : 0;
  if (type.type === 'enum') return type.symbols.includes(value as string) ? COST.exact : COST.replaced;
  // JSON numbers can also be read as strings, but any numeric branch is better.
  if (type.type === 'string') return typeof value === 'string' ? COST.exact : COST.replaced;
  if (type.type === 'map') return typeof value === 'object' ? COST.map : COST.converted;
  if (typeof value === 'string') return textCost(type);
  const isNumber = typeof value === 'number' || typeof value === 'bigint' || value instanceof RawJsonNumber;
  return isNumber ? numberCost(value, type) : COST.exact;
}

function recordCost(value: object, type: AvroRecord): number {
  const fields = value as Readonly<Record<string, unknown>>;
  const filled = type.fields.filter(({ name, omitNull }) =>
    omitNull ? fields[name] === null : fields[name] === undefined,
  );
  const isOtherVariant = type.fields.some(
    ({ name, literalValue }) => literalValue !== undefined && (fields[name] ?? literalValue) !== literalValue,
  );
  return (
    undeclaredKeys(value, type).length + filled.length * COST.filledField + (isOtherVariant ? COST.otherVariant : 0)
  );
}

function textCost({ type, logicalType }: AvroType): number {
  if (logicalType === 'date' || logicalType === 'decimal') return COST.equivalent;
  return type === 'bytes' || type === 'fixed' ? COST.decoded : COST.converted;
}

function numberCost(value: number | bigint | RawJsonNumber, { type, logicalType, asNumber }: AvroType): number {
  if (logicalType === 'decimal') return COST.decoded;
  if (logicalType === 'date' || logicalType === 'timestamp-millis') return COST.converted;
  const isBigint = typeof value === 'bigint';
  if (type === 'long') return isBigint !== (asNumber === true) ? COST.exact : COST.equivalent;
  if (type !== 'float' && type !== 'double') return COST.exact;
  if (typeof value !== 'number' && !identifiesDouble(isBigint ? String(value) : value.text)) return COST.rounded;
  const number = Number(value instanceof RawJsonNumber ? value.text : value);
  if (type === 'float' && !Object.is(Math.fround(number), number)) return COST.rounded;
  return isBigint ? COST.decoded : COST.exact;
}

/** The keys of the value that the record would drop. */
export function undeclaredKeys(value: object, type: AvroRecord): string[] {
  const fields = value as Readonly<Record<string, unknown>>;
  return Object.keys(value).filter(
    (key) => findField(type, key) === undefined && fields[key] !== undefined && !isRecordName(key, fields[key], type),
  );
}

export function findField({ fields }: AvroRecord, key: string): AvroField | undefined {
  return fields.find(({ name, aliases }) => name === key || aliases.includes(key));
}

/** A key of a value, or the start of several paths into it. Paths share their ends, so that deep values stay cheap. */
export interface PathTree {
  readonly key: string | number;
  readonly children?: readonly PathTree[];
  /** Caches `declaresPath`, which every enclosing union may call. */
  isDeclaredBy?: Map<AvroType, boolean>;
}

/** Whether the type has a place for the part of a value at one of these paths. */
export function declaresPath(declared: AvroType, paths: PathTree): boolean {
  const { key, children } = paths;
  const types = typesOfPart([declared], key);
  if (children === undefined || types.length === 0) return types.length > 0;
  const cache = (paths.isDeclaredBy ??= new Map<AvroType, boolean>());
  return cache.getOrInsertComputed(declared, () =>
    types.some((type) => children.some((child) => declaresPath(type, child))),
  );
}

/** The types that a field or item can have in a value of one of these types. */
export function typesOfPart(types: readonly AvroType[], key: string | number): readonly AvroType[] {
  const parts = types.flatMap(unionBranchesOf).flatMap((type) => {
    if (type.type === 'record') return findField(type, String(key))?.type ?? [];
    return 'items' in type && (type.type === 'array') === (typeof key === 'number') ? type.items : [];
  });
  return [...new Set(parts)];
}
