// Compares a value that the new code produces with the one that the earlier code produced.
import { inspect, isDeepStrictEqual } from 'node:util';
import { isPlainData, isWildcard } from './stand-ins.js';

const MAX_DEPTH = 10;
const MAX_DIFFERENCES = 5;
/** What a template makes of a missing number, a missing field and an object. */
const BROKEN_TEXTS = ['NaN', 'undefined', '[object Object]', 'Invalid Date'];

/** The text of the flaw that a value is missing. */
export const UNDEFINED_FLAW = 'undefined';

type Path = readonly (string | number)[];

export interface Difference {
  readonly path: Path;
  readonly before: unknown;
  readonly after: unknown;
}

/** A part that no working code produces. */
export interface Flaw {
  readonly path: Path;
  /** Such as `NaN`. */
  readonly text: string;
}

/** A field that only `after` has is no difference, because its readers are not harmed. */
export function findDifferences(before: unknown, after: unknown, path: Path = []): Difference[] {
  if (isWildcard(after) || before === undefined || before === after || isDeepStrictEqual(before, after)) return [];
  const isComparable =
    isPlainData(before) &&
    isPlainData(after) &&
    Array.isArray(before) === Array.isArray(after) &&
    (!Array.isArray(before) || before.length === after['length']);
  if (!isComparable) return [{ path, before, after }];
  return partsOf(before)
    .flatMap(([name, part]) => findDifferences(part, after[name], [...path, name]))
    .slice(0, MAX_DIFFERENCES);
}

/** @param before undefined if the earlier value is not known. Only `NaN` then counts. */
export function findFlaw(before: unknown, after: unknown, path: Path = []): Flaw | undefined {
  const text = describeFlaw(before, after);
  if (text !== undefined) return { path, text };
  if (!isPlainData(after) || path.length >= MAX_DEPTH) return undefined;
  for (const [name, part] of partsOf(after)) {
    const flaw = findFlaw(isPlainData(before) ? before[name] : undefined, part, [...path, name]);
    if (flaw !== undefined) return flaw;
  }
  return undefined;
}

function describeFlaw(before: unknown, after: unknown): string | undefined {
  // JSON sends an invalid number or date as null, so the earlier code may have produced the same.
  if (isInvalid(after) && (before === null || isInvalid(before))) return undefined;
  if (isInvalid(after)) return after instanceof Date ? 'an invalid date' : 'NaN';
  if (before === undefined) return undefined;
  if (after === undefined) return before === null ? undefined : UNDEFINED_FLAW;
  if (typeof after !== 'string') return undefined;
  const broken = BROKEN_TEXTS.find((text) => after.includes(text) && !showValue(before).includes(text));
  return broken && `a string that contains "${broken}"`;
}

function isInvalid(value: unknown): boolean {
  return Number.isNaN(value instanceof Date ? value.getTime() : value);
}

/** Such as `lines[].cents`. */
export function describePath(path: Path): string {
  return path
    .map((name) => (typeof name === 'number' ? '[]' : `.${name}`))
    .join('')
    .replace(/^\./, '');
}

/** Shows a part as JSON inside its fields, because a `redact` pattern may need their names. */
export function showPart(path: Path, part: unknown): string {
  return path.reduceRight<string>(
    (text, name) => (typeof name === 'number' ? `[${text}]` : `{${JSON.stringify(name)}:${text}}`),
    showValue(part),
  );
}

function showValue(value: unknown): string {
  if (value === undefined) return 'undefined';
  try {
    return JSON.stringify(value, (_, part: unknown) => (part instanceof Map || part instanceof Set ? [...part] : part));
  } catch {
    return inspect(value, { breakLength: Infinity });
  }
}

function partsOf(value: Readonly<Record<string, unknown>>): (readonly [string | number, unknown])[] {
  return Array.isArray(value) ? [...(value as unknown[]).entries()] : Object.entries(value);
}
