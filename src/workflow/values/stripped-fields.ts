// Restores the fields that a schema has removed from a value.
import { isPlainObject } from '../../core/base/is-plain-object.js';

/** Returns a copy of `parsed` that also has the fields of `original` that it lacks, at any depth. */
export function withStrippedFields(parsed: unknown, original: unknown): unknown {
  if (Array.isArray(parsed) && Array.isArray(original) && parsed.length === original.length)
    return parsed.map((item, at) => withStrippedFields(item, original[at]));
  if (!isPlainObject(parsed) || !isPlainObject(original)) return parsed;
  const fields = Object.entries(parsed).map(([name, value]) => [name, withStrippedFields(value, original[name])]);
  return { ...original, ...Object.fromEntries(fields) };
}
