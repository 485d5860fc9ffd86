// Bounds the size of a value as JSON, without the cost of serialising it.
import { isObjectLiteral } from '../../core/base/is-object-literal.js';

/** The length of an escape such as `\u0000`. */
const MAX_BYTES_PER_CHARACTER = 6;
/** The longest number, with the punctuation of its field. */
const MAX_BYTES_PER_SCALAR = 32;

/**
 * Returns Infinity for a value that is nested more than `levels` deep, or that is not plain JSON data.
 * @param limit the count stops at this size, and may then return Infinity too
 */
export function jsonBytesAtMost(value: unknown, levels: number, limit: number): number {
  if (typeof value === 'string') return MAX_BYTES_PER_SCALAR + MAX_BYTES_PER_CHARACTER * value.length;
  if (typeof value === 'bigint' || typeof value === 'function') return Infinity;
  if (typeof value !== 'object' || value === null) return MAX_BYTES_PER_SCALAR;
  if (levels === 0 || 'toJSON' in value) return Infinity;
  if (Array.isArray(value)) return arrayBytesAtMost(value, levels, limit);
  return isObjectLiteral(value) ? objectBytesAtMost(value, levels, limit) : Infinity;
}

function arrayBytesAtMost(items: readonly unknown[], levels: number, limit: number): number {
  let bytes = MAX_BYTES_PER_SCALAR;
  for (const item of items) {
    bytes += jsonBytesAtMost(item, levels - 1, limit - bytes);
    if (bytes > limit) return Infinity;
  }
  return bytes;
}

function objectBytesAtMost(fields: Readonly<Record<string, unknown>>, levels: number, limit: number): number {
  let bytes = MAX_BYTES_PER_SCALAR;
  for (const name of Object.keys(fields)) {
    bytes += MAX_BYTES_PER_CHARACTER * name.length + jsonBytesAtMost(fields[name], levels - 1, limit - bytes);
    if (bytes > limit) return Infinity;
  }
  return bytes;
}
