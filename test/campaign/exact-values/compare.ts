// Decides whether a value arrived unchanged. It shares no code with the codecs.
import { inspect, isDeepStrictEqual } from 'node:util';
import { Digits } from './shapes.js';

export interface Tolerance {
  /** A valid value has a type that holds it exactly, so it must not be rounded. */
  readonly isValid: boolean;
  /** Whether a scalar may arrive as another type that is declared at its path, such as 5n for "5". */
  readonly allowsOtherForm: boolean;
  /** Whether a missing field may arrive as null, where that is its declared default. */
  readonly allowsDefaults: boolean;
  readonly allowsDroppedFields: boolean;
  /** The Avro schema, without references to named types. */
  readonly definition: string;
}

interface Declared {
  readonly type: string;
  readonly logicalType?: string;
  readonly fields?: readonly { readonly name: string; readonly type: unknown; readonly default?: unknown }[];
  readonly items?: unknown;
  readonly values?: unknown;
}

export function show(value: unknown): string {
  return inspect(value, { depth: 10, breakLength: Infinity });
}

/** Returns the first change that the schema does not declare at that path. */
export function findChange(
  given: unknown,
  arrived: unknown,
  tolerance: Tolerance,
  types = branchesOf(JSON.parse(tolerance.definition)),
  path = '',
): string | undefined {
  if (!isContainer(given) || !isContainer(arrived) || Array.isArray(given) !== Array.isArray(arrived)) {
    return isSameScalar(given, arrived, tolerance, types)
      ? undefined
      : `${path} ${show(given)} became ${show(arrived)}`;
  }
  for (const key of new Set([...Object.keys(given), ...Object.keys(arrived)])) {
    if (isDroppedOrFilled(key, given, arrived, tolerance, types)) continue;
    const change = findChange(given[key], arrived[key], tolerance, typesOfPart(types, key, given), `${path}.${key}`);
    if (change !== undefined) return change;
  }
  return undefined;
}

function isContainer(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || (value as object | undefined)?.constructor === Object;
}

function branchesOf(avro: unknown): Declared[] {
  return [avro ?? []].flat().map((type) => (typeof type === 'string' ? { type } : (type as Declared)));
}

function typesOfPart(types: readonly Declared[], key: string, container: object): Declared[] {
  return types.flatMap(({ fields, items, values }) =>
    branchesOf(Array.isArray(container) ? items : (values ?? fields?.find(({ name }) => name === key)?.type)),
  );
}

function isDroppedOrFilled(
  key: string,
  given: Record<string, unknown>,
  arrived: Record<string, unknown>,
  { allowsDefaults, allowsDroppedFields }: Tolerance,
  types: readonly Declared[],
): boolean {
  const fields = types.flatMap((type) => type.fields ?? []);
  // No record declares this field, and the codecs drop such fields. A map must keep it.
  if (!(key in arrived)) return allowsDroppedFields && key === 'base64' && fields.length > 0;
  const hasDefault = fields.some((field) => field.name === key && field.default === null);
  return allowsDefaults && hasDefault && !(key in given) && arrived[key] === null;
}

function isSameScalar(given: unknown, arrived: unknown, tolerance: Tolerance, types: readonly Declared[]): boolean {
  if (isDeepStrictEqual(given, arrived)) return true;
  if (!tolerance.allowsOtherForm) return false;
  const before = numberOf(given);
  const after = numberOf(arrived);
  if (tolerance.isValid && before !== undefined && after !== undefined && before !== after) return false;
  // A number in JSON text has no JavaScript type of its own.
  if (given instanceof Digits && typeof arrived !== 'object' && before === after) return true;
  if (isInfinityReadAsBytes(given, arrived, types)) return true;
  return types.some(({ type, logicalType }) => CONVERSIONS[logicalType ?? type]?.(given, arrived) === true);
}

type Conversion = (given: unknown, arrived: unknown) => boolean;

const isSameNumber: Conversion = (given, arrived) =>
  numberOf(given) !== undefined && numberOf(given) === numberOf(arrived);

/** JSON writes a double with its shortest digits, which a long in the same union then reads. */
const isNearestDouble: Conversion = (given, arrived) =>
  numberOf(given) !== undefined && typeof arrived !== 'string' && isSameNumber(toDouble(given), arrived);

/** What each type declares. JSON records no branch, so the written form of one branch may be read by another. */
const CONVERSIONS: Readonly<Record<string, Conversion>> = {
  int: (given, arrived) => typeof arrived === 'number' && isSameNumber(given, arrived),
  long: (given, arrived) => typeof arrived !== 'string' && isSameNumber(given, arrived),
  double: (given, arrived) => isNearestDouble(given, arrived) || isNonFiniteText(given, arrived),
  float: (given, arrived) =>
    CONVERSIONS['double']?.(given, arrived) === true ||
    (Number.isFinite(arrived) && numberOf(given) !== undefined && arrived === Math.fround(toDouble(given))),
  decimal: isSameNumber,
  string: (given, arrived) => typeof given !== 'string' && typeof arrived === 'string' && textOf(given) === arrived,
  bytes: (given, arrived) =>
    (arrived instanceof Uint8Array && textOf(arrived) === ((given as { base64?: unknown } | null)?.base64 ?? given)) ||
    (given instanceof Uint8Array && textOf(given) === arrived),
  // JSON from Kafka Connect has a date as the days since 1970.
  date: (given, arrived) => typeof arrived === 'string' && epochMsOf(arrived) === toDouble(given) * 86_400_000,
  'timestamp-millis': (given, arrived) => epochMsOf(given) === epochMsOf(arrived),
};

/** Java writes NaN and Infinity as strings. */
function isNonFiniteText(given: unknown, arrived: unknown): boolean {
  return typeof given === 'number' && !Number.isFinite(given) && String(given) === arrived;
}

/** "Infinity" is also the base64 form of six bytes, so JSON has one text for two values of a union with both types. */
function isInfinityReadAsBytes(given: unknown, arrived: unknown, types: readonly Declared[]): boolean {
  const declared = new Set(types.map(({ type, logicalType }) => logicalType ?? type));
  const hasBothTypes = declared.has('bytes') && (declared.has('double') || declared.has('float'));
  return hasBothTypes && given === Infinity && arrived instanceof Uint8Array && textOf(arrived) === 'Infinity';
}

function textOf(value: unknown): string | undefined {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (value instanceof Date) return value.toJSON();
  return typeof value === 'number' || typeof value === 'bigint' ? String(value) : undefined;
}

/** The exact value of a number, or of text that is one. */
function numberOf(value: unknown): string | undefined {
  if (value instanceof Digits) return normalNumber(value.text);
  return ['string', 'number', 'bigint'].includes(typeof value) ? normalNumber(String(value)) : undefined;
}

function toDouble(value: unknown): number {
  return Number(numberOf(value));
}

/** NaN for a value that is no time. */
function epochMsOf(value: unknown): number {
  if (value instanceof Date) return value.getTime();
  const number = toDouble(value);
  // Jackson writes a time as seconds with a fraction. Beyond the year 9999, such a number can only be milliseconds.
  if (value instanceof Digits || !Number.isNaN(number)) {
    return Math.floor(number * ((value instanceof Digits || !Number.isInteger(number)) && number < 3e11 ? 1_000 : 1));
  }
  const [, day, time = 'T00:00:00', zone = 'Z'] = /^(\d{4}-\d\d-\d\d)([T ][\d:.]+)?(.+)?$/.exec(String(value)) ?? [];
  const exists = day !== undefined && JSON.stringify(new Date(day)).includes(day);
  return exists ? Date.parse(`${day}T${time.slice(1)}${zone}`) : NaN;
}

/** The significant digits and the exponent. */
function normalNumber(text: string): string | undefined {
  const [, sign, whole, fraction = '', exponent = '0'] = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/i.exec(text) ?? [];
  if (whole === undefined) return undefined;
  const all = whole + fraction;
  const digits = all.replace(/0+$/, '');
  if (digits === '') return '0';
  return `${sign}${digits.replace(/^0+/, '')}e${Number(exponent) - fraction.length + all.length - digits.length}`;
}

function mapScalars(value: unknown, change: (scalar: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map((item) => mapScalars(item, change));
  if (!isContainer(value)) return change(value);
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, mapScalars(part, change)]));
}

/** The value as a program would pass it. */
export function toJavaScript(value: unknown): unknown {
  return mapScalars(value, (scalar) => (scalar instanceof Digits ? scalar.text : scalar));
}

/** The value as a producer in another language would write it. */
export function toJsonText(value: unknown): string {
  const marked = mapScalars(value, (scalar) => {
    if (scalar instanceof Digits || typeof scalar === 'bigint') {
      return `<${scalar instanceof Digits ? scalar.text : scalar}>`;
    }
    if (scalar instanceof Date && Number.isNaN(scalar.getTime())) return 'Invalid Date';
    if (typeof scalar === 'number' && !Number.isFinite(scalar)) return String(scalar);
    return scalar instanceof Uint8Array ? Buffer.from(scalar).toString('base64') : scalar;
  });
  return JSON.stringify(marked).replaceAll(/"<([^"]*)>"/g, '$1');
}

/** JSON text has no invalid Date, so `toJsonText` writes its name. */
export function asWritten(value: unknown): unknown {
  return mapScalars(value, (scalar) =>
    scalar instanceof Date && Number.isNaN(scalar.getTime()) ? 'Invalid Date' : scalar,
  );
}
