// Writes any value as JSON text in which every number keeps its digits.
import { stringifyLossless } from '../../schemas/lossless-json-codec.js';
import { mapParts } from './map-parts.js';

/** Above the limit for workflow values, and far below the depth that overflows the stack. */
const MAX_DEPTH = 600;

/** One line of JSON. A bigint keeps its digits, bytes become `{ base64 }`, and a Map or Set becomes an array. */
export function toJson(value: unknown): string {
  return stringifyLossless(toJsonValue(value ?? null, (base64) => ({ base64 })));
}

/** Like `toJson`, but writes bytes as base64 strings, which the schema codecs accept as input. */
export function toJsonWithBase64Strings(value: unknown): string {
  return stringifyLossless(toJsonValue(value ?? null, (base64) => base64));
}

function toJsonValue(value: unknown, bytesAs: (base64: string) => unknown, depth = 0): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array) return bytesAs(Buffer.from(value).toString('base64'));
  if (depth >= MAX_DEPTH) return '[nested too deeply]';
  if (!(Symbol.iterator in value) && typeof (value as { toJSON?: unknown }).toJSON === 'function') return value;
  return mapParts(value, (part) => toJsonValue(part, bytesAs, depth + 1));
}
