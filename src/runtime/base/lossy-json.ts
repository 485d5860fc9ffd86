// Finds the values in a payload that JSON does not preserve.
import { describeValue } from '../../core/base/errors.js';
import { hasNoClass, hasToJson, hidesItsContent, tagOf } from '../../core/base/hidden-content.js';
import { isPromiseLike } from './payload.js';

export interface LossyJsonConversion {
  /** Property names and array indexes, from the payload to the value. */
  readonly path: (string | number)[];
  /** Completes a sentence that starts with the field, and gives the fix. */
  readonly problem: string;
  /** Whether the content is dropped instead of converted. */
  readonly dropsContent: boolean;
}

/** Undefined if JSON preserves the value. */
type Conversions = LossyJsonConversion[] | undefined;

/** Runs for every JSON message. The value must have been encoded already, which rules out cycles. */
export function findLossyConversions(value: unknown, key: string | number = ''): Conversions {
  if (typeof value !== 'object' || value === null || !hasToJson(value)) return findAfterToJson(value);
  const kind = tagOf(value);
  if (kind === 'Date') {
    return Number.isNaN(Number(value))
      ? lost('is an invalid Date, which JSON stores as null; send null or a valid Date')
      : converted('is a Date, which JSON stores as a string; send a string, or parse it as z.coerce.date() does');
  }
  if (kind === 'Uint8Array') return converted(BINARY_PROBLEM);
  const inner = findAfterToJson(value.toJSON(String(key)))?.find(({ dropsContent }) => dropsContent);
  if (inner === undefined) return converted('is stored as the result of its toJSON(); validate that form instead');
  return lost(`has a toJSON() whose ${['result', ...inner.path].join('.')} ${inner.problem}`);
}

const BINARY_PROBLEM = 'is binary, which JSON stores as an object; send a base64 string';

function findAfterToJson(value: unknown): Conversions {
  if (typeof value === 'number') {
    return Number.isFinite(value) ? undefined : lost(`is ${value}, which JSON stores as null; send null or a string`);
  }
  if (typeof value !== 'object' || value === null) return undefined;
  if (Array.isArray(value)) return findInParts(value);
  if (isPromiseLike(value)) return lost('is a promise, whose result JSON does not store; await it');
  return hasNoClass(value) ? findInParts(value, Object.keys(value)) : findInInstance(value);
}

/** @param names @default the indexes of a list */
function findInParts(value: object, names?: readonly string[]): Conversions {
  let changes: Conversions;
  const { length } = names ?? (value as ArrayLike<unknown>);
  // An iterator would allocate for each part of each message.
  for (let index = 0; index < length; index++) {
    const key = names?.[index] ?? index;
    const inner = findLossyConversions((value as Record<string, unknown>)[key], key);
    if (inner === undefined) continue;
    for (const one of inner) {
      one.path.unshift(key);
      (changes ??= []).push(one);
    }
  }
  return changes;
}

function findInInstance(value: object): Conversions {
  const kind = tagOf(value);
  switch (kind) {
    case 'Number':
    case 'String':
    case 'Boolean':
      return findAfterToJson(value.valueOf());
    case 'Set':
    case 'Map': {
      const problem = `is a ${kind}, which JSON stores as {}; send ${kind === 'Set' ? 'an array' : 'a plain object'}`;
      return (value as Set<unknown>).size > 0 ? lost(problem) : converted(problem);
    }
    case 'Float16Array':
    case 'Float32Array':
    case 'Float64Array':
      return findInParts(value) ?? converted(BINARY_PROBLEM);
  }
  if (ArrayBuffer.isView(value) && kind !== 'DataView') return converted(BINARY_PROBLEM);
  return inheritsHiddenContent(value)
    ? lost(`is ${describeValue(value)}, whose content JSON does not store; send its data as plain fields`)
    : findInParts(value, Object.keys(value));
}

/** The class with the private fields may be a base class. */
function inheritsHiddenContent(value: object): boolean {
  if (hidesItsContent(value)) return true;
  if (hasNoClass(value) || Object.keys(value).length > 0) return false;
  return inheritsHiddenContent(Object.getPrototypeOf(value) as object);
}

function converted(problem: string): Conversions {
  return [{ path: [], problem, dropsContent: false }];
}

function lost(problem: string): Conversions {
  return [{ path: [], problem, dropsContent: true }];
}

export function describeConversion({ path, problem }: LossyJsonConversion): string {
  return `${['payload', ...path].join('.')} ${problem}`;
}
