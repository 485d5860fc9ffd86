// Parses Avro definitions and applies Avro's resolution rules. Pulsar also describes JSON and Protobuf payloads in Avro.

const PRIMITIVES = ['null', 'boolean', 'int', 'long', 'float', 'double', 'bytes', 'string'] as const;

interface AvroAnnotations {
  /** The full name of a named type, otherwise the type. Unique within a union. */
  readonly name: string;
  /** Former names of a named type. */
  readonly aliases?: readonly string[] | undefined;
  readonly logicalType?: string | undefined;
  readonly scale?: number | undefined;
  readonly precision?: number | undefined;
  /** The class that Java derived the type from. */
  readonly javaClass?: string | undefined;
  /** Whether Kafka Connect declared the type. Its JSON has other forms than Jackson's. */
  readonly isConnect?: boolean | undefined;
  /** Whether a `long` is read as a number instead of a bigint. */
  readonly asNumber?: boolean | undefined;
  /** Whether a record comes from a validator. Its name in a union may then reflect only its position. */
  readonly isDerived?: boolean | undefined;
  /** Whether an enum's unknown symbols are read as they are, because the validator replaces them. */
  readonly isOpen?: boolean | undefined;
  /** Creates the validator's default for an undefined item of an array or map. Returns undefined if it cannot. */
  readonly createItem?: (() => unknown) | undefined;
}

export interface AvroField {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly type: AvroType;
  /** In Avro's JSON notation. Undefined if the field has no default. */
  readonly default: unknown;
  /** Whether null is read as a missing property. */
  readonly omitNull: boolean;
  /** Whether JSON leaves the field out if it is missing, instead of using its default. */
  readonly mayBeMissing: boolean;
  /** The only value that the validator accepts, if any. It identifies the record in a union. */
  literalValue?: unknown;
  /** The values that the validator accepts, if it lists them. */
  readonly allowedValues?: readonly unknown[] | undefined;
}

export type AvroRecord = AvroAnnotations & {
  readonly type: 'record';
  readonly fields: AvroField[];
  /** Set on at least one record in each cycle of types. */
  mayBeRecursive?: boolean;
  /** Whether a value may have the record's name in `$type`, beside its fields. */
  isInNamedUnion?: boolean;
};

/** Names are resolved, so a recursive type is a cyclic object. */
export type AvroType =
  | AvroRecord
  | (AvroAnnotations & { readonly type: (typeof PRIMITIVES)[number] })
  | (AvroAnnotations & {
      readonly type: 'enum';
      readonly symbols: readonly string[];
      readonly default: string | undefined;
    })
  | (AvroAnnotations & { readonly type: 'fixed'; readonly size: number })
  | (AvroAnnotations & { readonly type: 'array' | 'map'; readonly items: AvroType })
  | (AvroAnnotations & {
      readonly type: 'union';
      readonly branches: readonly AvroType[];
      /** Whether its records have their names in `$type`. */
      isNamed?: boolean;
    });

interface RawAvroDeclaration extends Partial<Omit<AvroAnnotations, 'scale' | 'precision'>> {
  readonly scale?: unknown;
  readonly precision?: unknown;
  readonly type?: unknown;
  readonly namespace?: string;
  readonly fields?: readonly (Partial<Omit<AvroField, 'type'>> & { readonly type?: unknown })[];
  readonly symbols?: readonly string[];
  readonly default?: string;
  readonly size?: number;
  readonly items?: unknown;
  readonly values?: unknown;
  readonly 'java-class'?: string;
}

/** @param definition parsed JSON. @throws TypeError if it is not an Avro schema. */
export function parseAvro(definition: unknown, namespace = '', named = new Map<string, AvroType>()): AvroType {
  const parse = (inner: unknown): AvroType => parseAvro(inner, namespace, named);
  if (Array.isArray(definition)) return { type: 'union', name: 'union', branches: definition.map(parse) };
  const declared = (typeof definition === 'string' ? { type: definition } : (definition ?? {})) as RawAvroDeclaration;
  const { type } = declared;
  const primitive = PRIMITIVES.find((name) => name === type);
  if (primitive !== undefined) return { type: primitive, name: primitive, ...parseAnnotations(declared) };
  const { createItem } = declared;
  if (type === 'array') return { type, name: type, items: parse(declared.items), createItem };
  if (type === 'map') return { type, name: type, items: parse(declared.values), createItem };
  if (type === 'record' || type === 'error' || type === 'enum' || type === 'fixed') {
    return parseNamedType(declared, namespace, named);
  }
  return resolveReference(type, namespace, named);
}

function resolveReference(type: unknown, namespace: string, named: ReadonlyMap<string, AvroType>): AvroType {
  const known = named.get(`${namespace}.${String(type)}`) ?? named.get(String(type));
  if (known === undefined) throw new TypeError(`unknown Avro type ${JSON.stringify(type)}`);
  // A record has no fields until its declaration ends.
  if (known.type === 'record' && known.fields.length === 0) known.mayBeRecursive = true;
  return known;
}

/** Some tools write a decimal's numbers as strings. As in Avro, an invalid logical type is ignored. */
function parseAnnotations(declared: RawAvroDeclaration): Omit<AvroAnnotations, 'name'> {
  const scale = Number(declared.scale ?? 0);
  const precision = Number(declared.precision ?? Infinity);
  const isValid = declared.logicalType !== 'decimal' || (Number.isInteger(scale) && scale >= 0);
  return {
    ...(isValid && { logicalType: declared.logicalType, scale, precision }),
    asNumber: declared.asNumber,
    javaClass: declared['java-class'],
    isConnect: 'connect.name' in declared,
  };
}

function parseNamedType(declared: RawAvroDeclaration, outer: string, named: Map<string, AvroType>): AvroType {
  const { type, symbols, size, fields, aliases, isDerived, isOpen } = declared;
  const name = fullName(declared, outer);
  const keep = <T extends AvroType>(parsed: T): T => {
    named.set(name, parsed);
    return parsed;
  };
  if (type === 'enum' && symbols !== undefined) {
    return keep({ type, name, aliases, symbols: symbols.map(validateName), default: declared.default, isOpen });
  }
  if (type === 'fixed' && size !== undefined) return keep({ type, name, aliases, size, ...parseAnnotations(declared) });
  if ((type !== 'record' && type !== 'error') || fields === undefined) {
    throw new TypeError(`the Avro type ${name} lacks its "fields", "symbols" or "size"`);
  }
  const record = keep<AvroRecord>({ type: 'record', name, aliases, isDerived, fields: [] });
  const namespace = name.split('.').slice(0, -1).join('.');
  const parsedFields = fields.map((field) => ({
    name: validateName(field.name),
    aliases: field.aliases ?? [],
    type: parseAvro(field.type, namespace, named),
    default: field.default,
    omitNull: field.omitNull === true,
    mayBeMissing: field.mayBeMissing === true,
    literalValue: field.literalValue,
    allowedValues: field.allowedValues,
  }));
  for (const field of parsedFields) record.fields.push(field);
  return record;
}

function fullName({ name = '', namespace }: RawAvroDeclaration, outer: string): string {
  validateName(shortName(name));
  const prefix = namespace ?? outer;
  return name.includes('.') || prefix === '' ? name : `${prefix}.${name}`;
}

/** Java accepts any Unicode letter. */
export function isAvroName(name: unknown): name is string {
  return typeof name === 'string' && name !== '__proto__' && /^[\p{L}_][\p{L}\d_$]*$/u.test(name);
}

function validateName(name: unknown): string {
  if (!isAvroName(name)) throw new TypeError(`${JSON.stringify(name)} is not a valid Avro name`);
  return name;
}

export function shortName(name: string): string {
  return name.slice(name.lastIndexOf('.') + 1);
}

const TYPE_PROMOTIONS: Readonly<Record<string, readonly string[]>> = {
  int: ['long', 'float', 'double'],
  long: ['float', 'double'],
  float: ['double'],
  string: ['bytes'],
  bytes: ['string'],
};

export function isPromotable(writer: AvroType, reader: AvroType): boolean {
  return TYPE_PROMOTIONS[writer.type]?.includes(reader.type) === true;
}

export function unionBranchesOf(type: AvroType): readonly AvroType[] {
  return type.type === 'union' ? type.branches : [type];
}

/** The type or union branch of `reader` that reads a value of `writer`, which is not a union. */
export function matchingReaderType(writer: AvroType, reader: AvroType): AvroType | undefined {
  const branches = unionBranchesOf(reader);
  const alike = branches.filter(({ type }) => type === writer.type);
  // Outside a union, Java ignores type names too.
  if (reader.type !== 'union' && alike.length === 1) return reader;
  return (
    alike.find(({ name }) => name === writer.name) ??
    alike.find(({ aliases = [] }) => aliases.some((alias) => [writer.name, shortName(writer.name)].includes(alias))) ??
    alike.find(({ name }) => shortName(name) === shortName(writer.name)) ??
    branches.find((branch) => isPromotable(writer, branch))
  );
}

/** The index of the writer's field that fills a field of the reader, or -1. */
export function writerFieldIndex({ fields }: AvroRecord, { name, aliases }: AvroField): number {
  const index = fields.findIndex((field) => field.name === name);
  return index >= 0 ? index : fields.findIndex((field) => aliases.includes(field.name));
}

/** The reasons why `reader` cannot read every value of `writer`. */
export function schemaResolutionProblems(writer: AvroType, reader: AvroType): string[] {
  const visited = new Set<string>();
  const ofRecord = (from: AvroRecord, to: AvroRecord, path: string): string[] => {
    if (visited.has(`${from.name} ${to.name}`)) return [];
    visited.add(`${from.name} ${to.name}`);
    return to.fields.flatMap((field) => {
      const written = from.fields[writerFieldIndex(from, field)];
      if (written !== undefined) return visit(written.type, field.type, `${path}.${field.name}`);
      if (field.default !== undefined) return [];
      return [`${path}.${field.name} is missing from the writer's schema and has no default`];
    });
  };
  const visit = (from: AvroType, wanted: AvroType, path: string): string[] => {
    if (from.type === 'union') return from.branches.flatMap((branch) => visit(branch, wanted, path));
    const to = matchingReaderType(from, wanted);
    if (to === undefined) return [`${path} may be written as ${from.name}, which cannot be read as ${wanted.name}`];
    if ('fields' in from && 'fields' in to) return ofRecord(from, to, path);
    if ('items' in from && 'items' in to) return visit(from.items, to.items, path);
    if ('size' in from && 'size' in to && from.size !== to.size) return [`${path} has a different size`];
    if (from.type !== 'enum' || to.type !== 'enum' || to.default !== undefined) return [];
    return from.symbols.filter((one) => !to.symbols.includes(one)).map((one) => `${path} lacks the symbol ${one}`);
  };
  return visit(writer, reader, shortName(reader.name));
}
