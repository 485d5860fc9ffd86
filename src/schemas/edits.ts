// Compares an edited value with the value that was shown, so that codecs can keep the stored form of all other parts.
import { RawJsonNumber, unwrapRawJsonNumbers } from './lossless-json-codec.js';
import { FieldError, definedEntries, isLiteralOrInstance, type Fields } from './record-values.js';

/**
 * Ignores the order of keys, and accepts the JSON form of a shown value that JSON lacks, such as the text of a Date. It
 * does not work the other way: a shown string has changed if it is now a number or `{ base64 }`.
 */
export function isUnchanged(shown: unknown, edited: unknown): boolean {
  if (Array.isArray(shown)) {
    return (
      Array.isArray(edited) &&
      shown.length === edited.length &&
      shown.every((item, at) => isUnchanged(item, edited[at]))
    );
  }
  if (isLiteralOrInstance(shown) && typeof shown['toJSON'] !== 'function') return hasUnchangedFields(shown, edited);
  if (shown instanceof Uint8Array || shown instanceof Date) return canonicalJson(shown) === canonicalJson(edited);
  if (shown instanceof RawJsonNumber || typeof shown === 'number' || typeof shown === 'bigint') {
    return !isLiteralOrInstance(edited) && canonicalJson(shown) === canonicalJson(edited);
  }
  // Other objects, such as a Map from a custom codec, are encoded again.
  return (shown ?? null) === (edited ?? null);
}

function hasUnchangedFields(shown: Fields, edited: unknown): boolean {
  if (!isLiteralOrInstance(edited)) return false;
  const before = definedEntries(shown);
  const after = new Map(definedEntries(edited));
  return (
    before.length === after.size &&
    before.every(([name, field]) => after.has(name) && isUnchanged(field, after.get(name)))
  );
}

/** Equal for a value and its JSON form, and for some values that differ. */
function canonicalJson(given: unknown): string {
  const value = given instanceof RawJsonNumber ? unwrapRawJsonNumbers(given) : unwrapBase64Object(given);
  if (typeof value === 'bigint' || Number.isFinite(value)) return String(value);
  if (typeof value === 'number') return JSON.stringify(String(value));
  if (value instanceof Uint8Array) return JSON.stringify(Buffer.from(value).toString('base64'));
  if (Array.isArray(value)) return `[${value.map(canonicalJson).join()}]`;
  if (!isLiteralOrInstance(value)) return JSON.stringify(value ?? null);
  const fields = definedEntries(value).map(([name, field]) => `${JSON.stringify(name)}:${canonicalJson(field)}`);
  return `{${fields.sort().join()}}`;
}

/** The commands print bytes as `{ base64 }`. */
export function unwrapBase64Object(value: unknown): unknown {
  const isWrapped =
    isLiteralOrInstance(value) && typeof value['base64'] === 'string' && Object.keys(value).length === 1;
  return isWrapped ? value['base64'] : value;
}

/** For each edited item, the index of an equal shown item, or else of one that it may have been edited from. */
export function findOriginalItemIndexes(shown: readonly unknown[], edited: readonly unknown[]): number[] {
  const unused = new Map<string, number[]>();
  for (const [index, key] of shown.map(canonicalJson).entries()) {
    const indexes = unused.get(key);
    if (indexes === undefined) unused.set(key, [index]);
    else indexes.push(index);
  }
  const equal = edited.map((item) => unused.get(canonicalJson(item))?.shift());
  const rest = [...unused.values()].flat().sort((a, b) => a - b);
  return equal.map((index) => index ?? rest.shift() ?? shown.length - 1);
}

/** Adds the field's name to an error. */
export function withFieldNameInErrors<T>(name: string | number, edit: () => T): T {
  try {
    return edit();
  } catch (error) {
    throw error instanceof UnknownFieldError
      ? new UnknownFieldError(`${name}.${error.path}`)
      : new FieldError(name, error);
  }
}

export class UnknownFieldError extends TypeError {
  readonly path: string;

  constructor(path: string) {
    super(`the topic's schema has no field "${path}"`);
    this.path = path;
  }
}
