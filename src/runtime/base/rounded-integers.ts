// Detects integers that JSON.parse has rounded, so that they are reported and never used to deduplicate.
import type { Delivery } from '../../core/handler/delivery.js';
import { PulseworkError } from '../../core/base/errors.js';

export const LOSSLESS_CODEC_HINT = 'use losslessJsonCodec from pulsework/schemas, which reads such integers as bigint';

export interface RoundedIntegers {
  /** The path of the first integer that lost digits. */
  readonly firstFieldPath: string;
  readonly values: readonly number[];
  /** The decoded JSON, with a different number in place of each rounded one. */
  readonly decodeWithDifferentNumbers: () => unknown;
}

/** Matches strings too, so that digits inside them are skipped. */
const JSON_TOKEN_PATTERN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const MAX_DEPTH = 200;
/** 2^53 has this many digits. */
const MIN_UNSAFE_INTEGER_DIGITS = 16;

/** @param value the result of parsing `bytes`. */
export function findRoundedIntegers(value: unknown, bytes: Uint8Array): RoundedIntegers | undefined {
  if (!mayContainUnsafeInteger(bytes) || findNumberPath(value, isUnsafeInteger, 0) === undefined) return undefined;
  const values: number[] = [];
  const altered = new TextDecoder().decode(bytes).replace(JSON_TOKEN_PATTERN, (token) => {
    if (!/^-?\d{16,}$/.test(token) || String(Number(token)) === token) return token;
    values.push(Number(token));
    return JSON.stringify(Math.round(Number(token) * 0.999_999_937));
  });
  if (values.length === 0) return undefined;
  const field = `payload${findNumberPath(value, (number) => number === values[0], 0) ?? ''}`;
  return { firstFieldPath: field, values, decodeWithDifferentNumbers: () => JSON.parse(altered) as unknown };
}

/** Runs for every JSON message. It probes every 16th byte, because any run of 16 digits covers one of those. */
function mayContainUnsafeInteger(bytes: Uint8Array): boolean {
  for (let probe = MIN_UNSAFE_INTEGER_DIGITS - 1; probe < bytes.length; probe += MIN_UNSAFE_INTEGER_DIGITS) {
    if (!isDigitAt(bytes, probe)) continue;
    let start = probe;
    let end = probe + 1;
    while (start > 0 && isDigitAt(bytes, start - 1)) start--;
    while (end < bytes.length && isDigitAt(bytes, end)) end++;
    if (end - start >= MIN_UNSAFE_INTEGER_DIGITS) return true;
  }
  return false;
}

function isDigitAt(bytes: Uint8Array, index: number): boolean {
  const byte = bytes[index] as number;
  return byte >= 0x30 && byte <= 0x39;
}

function isUnsafeInteger(number: number): boolean {
  return Math.abs(number) > Number.MAX_SAFE_INTEGER;
}

/** Allocates nothing unless a number matches. */
function findNumberPath(value: unknown, matches: (number: number) => boolean, depth: number): string | undefined {
  if (typeof value === 'number') return matches(value) ? '' : undefined;
  if (typeof value !== 'object' || value === null) return undefined;
  if (depth > MAX_DEPTH) return '';
  if (Array.isArray(value)) {
    for (const item of value) {
      const path = findNumberPath(item, matches, depth + 1);
      if (path !== undefined) return `[]${path}`;
    }
    return undefined;
  }
  for (const key in value) {
    const path = findNumberPath((value as Record<string, unknown>)[key], matches, depth + 1);
    if (path !== undefined) return `.${key}${path}`;
  }
  return undefined;
}

/** A payload that lost digits. `decodeWithDifferentNumbers` returns undefined unless its result validates at once. */
export class PayloadWithRoundedIntegers {
  readonly payload: unknown;
  readonly integers: RoundedIntegers;

  constructor(payload: unknown, integers: RoundedIntegers) {
    this.payload = payload;
    this.integers = integers;
  }
}

/**
 * Whether a key is derived from a rounded integer. Computing it again from the altered payload also detects a hashed id.
 */
export function keyUsesRoundedInteger<P>(
  delivery: Delivery<P>,
  { values, decodeWithDifferentNumbers }: RoundedIntegers,
  keyOf: (delivery: Delivery<P>) => string,
): boolean {
  const key = keyOf(delivery);
  try {
    const payload = decodeWithDifferentNumbers();
    const get = (target: Delivery<P>, name: keyof Delivery): unknown => (name === 'payload' ? payload : target[name]);
    if (payload !== undefined) return keyOf(new Proxy(delivery, { get })) !== key;
  } catch {
    // The key function rejects the altered payload, so only the text of the key can tell.
  }
  return values.some((value) => key.includes(String(value)));
}

/** The deliveries whose payload lost digits. */
const roundedIntegersByDelivery: WeakMap<object, RoundedIntegers> = new WeakMap();

export function attachRoundedIntegers(delivery: object, integers: RoundedIntegers): void {
  roundedIntegersByDelivery.set(delivery, integers);
}

export function roundedIntegersOf(delivery: object): RoundedIntegers | undefined {
  return roundedIntegersByDelivery.get(delivery);
}

/** A retry cannot restore the digits, so this error dead-letters the message at once. */
export class RoundedKeyError extends PulseworkError {
  constructor(maker: string, { firstFieldPath }: RoundedIntegers) {
    const problem = `the "key" function of ${maker} uses an integer that lost digits (see ${firstFieldPath})`;
    super('IDEMPOTENCY_KEY_INVALID', `${problem}; ${LOSSLESS_CODEC_HINT}`);
  }
}
