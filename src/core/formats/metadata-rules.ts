// Rules shared by all metadata stores: path syntax, sort order, sequences, validation and version conflicts.
import { ConfigurationError, PulseworkError, describeValue } from '../base/errors.js';

/** The expected version of an entry that must not exist. @advanced */
export const NO_ENTRY = -1;

/** An entry's key in a secondary index. */
interface IndexKey {
  readonly index: string;
  readonly key: string;
}

/** Sequence numbers are zero-padded so that they sort as strings. */
const SEQUENCE_NUMBER_WIDTH = 20;
/** Maximum length of a path, index name or key, in UTF-16 units. */
const MAX_NAME_LENGTH = 4_096;

/**
 * Each component follows a `/`, is non-empty and has no NUL. Encode external names before using them.
 * @throws ConfigurationError
 */
export function checkMetadataPath(path: string): void {
  if (!isValidName(path) || !/^(\/[^/]+)+$/.test(path)) {
    throw new ConfigurationError([`a metadata path must look like "/folder/name", got ${describeValue(path)}`]);
  }
}

/** Validates a range bound, index name or index key. @throws ConfigurationError */
export function checkMetadataName(what: string, name: string): void {
  if (!isValidName(name)) {
    throw new ConfigurationError([
      `${what} must be a string of at most ${MAX_NAME_LENGTH} characters without NUL, got ${describeValue(name)}`,
    ]);
  }
}

/** Lone surrogates have no UTF-8 encoding, so distinct names could collide in storage. */
function isValidName(name: unknown): name is string {
  return typeof name === 'string' && name.length <= MAX_NAME_LENGTH && !name.includes('\0') && !hasLoneSurrogate(name);
}

function hasLoneSurrogate(text: string): boolean {
  return /\p{Surrogate}/u.test(text);
}

/** The range in which UTF-16 order differs from code point order. */
const HIGH_CODE_UNIT_PATTERN = /[\ud800-\uffff]/;

/** Below 0 when `a` comes first: by code point, which is the order of UTF-8 bytes. */
export function compareMetadataNames(a: string, b: string): number {
  if (a === b) return 0;
  // Native comparison is much faster, and correct unless both names contain high units.
  if (!HIGH_CODE_UNIT_PATTERN.test(a) || !HIGH_CODE_UNIT_PATTERN.test(b)) return a < b ? -1 : 1;
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    const left = a.charCodeAt(at);
    const right = b.charCodeAt(at);
    if (left !== right) return codePointRank(left) - codePointRank(right);
  }
  return a.length - b.length;
}

function codePointRank(unit: number): number {
  return unit >= 0xd800 && unit <= 0xdfff ? unit + 0x1_0000 : unit;
}

/** The path of the entry that got `number` in the sequence `prefix`. */
export function formatSequentialPath(prefix: string, number: number): string {
  return `${prefix}-${String(number).padStart(SEQUENCE_NUMBER_WIDTH, '0')}`;
}

/** Validates the arguments of a write. @throws ConfigurationError */
export function checkMetadataWrite(path: string, value: Uint8Array, indexes: readonly IndexKey[] = []): void {
  checkMetadataPath(path);
  if (!(value instanceof Uint8Array)) {
    throw new ConfigurationError([`the value of ${path} must be a Uint8Array, got ${describeValue(value)}`]);
  }
  for (const { index, key } of indexes) {
    checkMetadataName('an index', index);
    checkMetadataName('a key', key);
  }
}

/** Validates the bounds and limit of a range. @throws ConfigurationError */
export function checkMetadataRange({ limit, ...names }: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(names)) {
    if (value !== undefined) checkMetadataName(JSON.stringify(name), value as string);
  }
  if (names['key'] !== undefined && (names['from'] ?? names['to']) !== undefined) {
    throw new ConfigurationError(['a range must have either "key" or "from" and "to", not both']);
  }
  if (limit !== undefined && !(Number.isSafeInteger(limit) && (limit as number) >= 1)) {
    throw new ConfigurationError([`"limit" must be a positive integer, got ${describeValue(limit)}`]);
  }
}

/** Removes duplicate pairs of index and key. */
export function distinctIndexKeys(indexes: readonly IndexKey[] = []): readonly IndexKey[] {
  return indexes.filter(
    ({ index, key }, at) => indexes.findIndex((other) => other.index === index && other.key === key) === at,
  );
}

/** @param found its version, undefined when there is no such entry. @throws PulseworkError STORE_VERSION_CONFLICT */
export function checkExpectedVersion(path: string, expected: number | undefined, found: number | undefined): void {
  if (expected === undefined || expected === (found ?? NO_ENTRY)) return;
  const wanted = expected === NO_ENTRY ? 'no entry' : `version ${expected}`;
  const is = found === undefined ? 'no entry' : `version ${found}`;
  throw new PulseworkError(
    'STORE_VERSION_CONFLICT',
    `metadata entry ${JSON.stringify(path)}: expected ${wanted}, found ${is}; read the entry again and retry`,
  );
}

/** Returns the path component that follows the prefix `above`, which must end in a slash. */
export function childNameOf(above: string, path: string): string {
  const end = path.indexOf('/', above.length);
  return path.slice(above.length, end === -1 ? undefined : end);
}
