// Finds the values in a payload that JSON does not preserve.
import { describeValue } from '../../core/base/errors.js';
import { hasNoClass, hasToJson, hidesItsContent, tagOf } from '../../core/base/hidden-content.js';
import { isPromiseLike } from './payload.js';

interface Conversion {
  /** Completes a sentence that starts with the field, and gives the fix. */
  readonly problem: string;
  /** Whether the content is dropped instead of converted. */
  readonly dropsContent: boolean;
}

type Key = string | number;

interface ConvertedPart {
  readonly key: Key;
  readonly found: LossyConversions;
}

/** The conversion of a value, or those of its parts. A list of paths could be far larger than the payload. */
export type LossyConversions = Conversion | ConvertedPart[];

/** Undefined if JSON preserves the value. */
type Conversions = LossyConversions | undefined;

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
  const loss = describeLoss(findAfterToJson(value.toJSON(String(key))), ['result'], undefined);
  if (loss === undefined) return converted('is stored as the result of its toJSON(); validate that form instead');
  return lost(`has a toJSON() whose ${loss}`);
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
  let changes: ConvertedPart[] | undefined;
  const { length } = names ?? (value as ArrayLike<unknown>);
  // An iterator would allocate for each part of each message.
  for (let index = 0; index < length; index++) {
    const key = names?.[index] ?? index;
    const found = findLossyConversions((value as Record<string, unknown>)[key], key);
    if (found !== undefined) (changes ??= []).push({ key, found });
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
  return { problem, dropsContent: false };
}

function lost(problem: string): Conversions {
  return { problem, dropsContent: true };
}

/**
 * Describes the first conversion that drops content.
 * @param kept the output of the validator. The fields that it lacks do not count.
 */
export function describeDroppedContent(found: Conversions, kept?: { readonly value: unknown }): string | undefined {
  return describeLoss(found, ['payload'], kept);
}

function describeLoss(
  found: Conversions,
  path: Key[],
  kept: { readonly value: unknown } | undefined,
): string | undefined {
  if (found === undefined || (kept !== undefined && kept.value === undefined)) return undefined;
  if (!Array.isArray(found)) return found.dropsContent ? `${path.join('.')} ${found.problem}` : undefined;
  for (const part of found) {
    const keptPart = kept && { value: (kept.value as Record<Key, unknown> | null)?.[part.key] };
    path.push(part.key);
    const loss = describeLoss(part.found, path, keptPart);
    path.pop();
    if (loss !== undefined) return loss;
  }
  return undefined;
}

/** Describes the first conversions, at most `count`. */
export function describeConversions(found: LossyConversions, count: number): readonly string[] {
  const descriptions: string[] = [];
  const path: Key[] = ['payload'];
  const visit = (each: LossyConversions): void => {
    if (!Array.isArray(each)) return void descriptions.push(`${path.join('.')} ${each.problem}`);
    for (const part of each) {
      if (descriptions.length === count) return;
      path.push(part.key);
      visit(part.found);
      path.pop();
    }
  };
  visit(found);
  return descriptions;
}
