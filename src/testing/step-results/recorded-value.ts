// Converts a step's result to the form that the file of step results keeps, and compares that form with a new result.
//
// Ids and times differ in every test run, so an exact copy would never match again. The file therefore has a
// placeholder for each such part. For example, `{ id: randomUUID(), cents: 150 }` becomes
// `{ id: '<any string>', cents: 150 }`. Any string then matches `id`, but only 150 matches `cents`.
//
// `placeholderOf` guesses these parts from one value: a time near the present, a string that contains such a time or a
// random id, and an object with a UUID as a key. A part that it misses is reported as changed, and a constant that it
// takes for random is compared only by its type. All functions here take values as `toStoredValue` returns them.
import { days } from '../../core/base/options.js';

/** An older time is taken for a constant of the test or a time of the virtual clock, and is recorded as it is. */
const MAX_AGE_MS = days(90);
/** A number that would be further in the future is not taken for a time. */
const MAX_LEAD_MS = days(3_660);
const TIME_PATTERN = /\d{4}-\d\d-\d\d|\b\d\d \w{3} \d{4}|\b\w{3} \d\d \d{4}/g;
const UUID_PATTERN = /[\da-f]{8}(-[\da-f]{4}){3}/i;
const RANDOM_ID_PATTERNS = [
  UUID_PATTERN,
  // Hexadecimal and similar ids have a digit before a letter, unlike `INV20240001`.
  /(?=[a-z\d]{8})[a-z]*\d+[a-z]/i,
  // In an id of `nanoid`, the letter case changes at random.
  /^(?=[\w-]{20,}$)(?=.*[a-z])(?!.*[a-z]{8})([^A-Z]*[A-Z]){5}/,
];

const TYPE_BY_PLACEHOLDER = new Map<unknown, (value: unknown) => boolean>([
  ['<undefined>', (value) => value === undefined],
  ['<any string>', (value) => typeof value === 'string'],
  ['<any number>', (value) => typeof value === 'number'],
  ['<any object>', isRecord],
  ['<time in milliseconds>', (value) => typeof value === 'number' && value >= 1e11],
  ['<time in seconds>', (value) => typeof value === 'number' && value >= 1e9 && value < 1e11],
]);

export interface Difference {
  readonly path: readonly string[];
  readonly before: unknown;
  readonly after: unknown;
}

/**
 * @param earlier the form that the file has. Its placeholders stay where they match, even if the guess would differ.
 */
export function toRecorded(value: unknown, nowMs: number, earlier?: unknown): unknown {
  if (TYPE_BY_PLACEHOLDER.get(earlier)?.(value) === true) return earlier;
  const placeholder = placeholderOf(value, nowMs);
  if (placeholder !== undefined || !isRecord(value)) return placeholder ?? value;
  const parts = Object.entries(value).map(
    ([name, part]) => [name, toRecorded(part, nowMs, isRecord(earlier) ? earlier[name] : undefined)] as const,
  );
  return Array.isArray(value) ? parts.map(([, part]) => part) : Object.fromEntries(parts);
}

/**
 * Lists the innermost parts that differ. An array of another length is one difference, and so is a tagged value such as
 * a `Date` or a `Map`.
 * @param before the recorded form
 */
export function findDifferences(before: unknown, after: unknown, path: readonly string[] = []): Difference[] {
  if (before === after || TYPE_BY_PLACEHOLDER.get(before)?.(after) === true) return [];
  if (!isRecord(before) || !isRecord(after) || lengthOf(before) !== lengthOf(after)) return [{ path, before, after }];
  const oldParts = new Map(Object.entries(before));
  const newParts = new Map(Object.entries(after));
  const inner = [...new Set([...oldParts.keys(), ...newParts.keys()])].flatMap((name) =>
    findDifferences(oldParts.get(name), newParts.get(name), [...path, name]),
  );
  const isTagged = '$pulsework' in before || '$pulsework' in after;
  return isTagged && inner.length > 0 ? [{ path, before, after }] : inner;
}

/** Whether a field has become null or is gone, alone or together with the object that had it. */
export function losesField({ path, before, after }: Difference): boolean {
  const hasBecomeNull = after === null && before !== undefined && before !== '<undefined>';
  return (path.length > 0 && (after === undefined || hasBecomeNull)) || (isRecord(before) && !isRecord(after));
}

function placeholderOf(value: unknown, nowMs: number): string | undefined {
  const isRecent = (atMs: number): boolean => atMs > nowMs - MAX_AGE_MS && atMs < nowMs + MAX_LEAD_MS;
  const varies = (text: string): boolean =>
    RANDOM_ID_PATTERNS.some((pattern) => pattern.test(text)) ||
    (text.match(TIME_PATTERN) ?? []).some((day) => isRecent(Date.parse(day))) ||
    (text.match(/\d{10,}/g) ?? []).some((digits) => placeholderOf(Number(digits), nowMs) !== undefined);
  if (value === undefined) return '<undefined>';
  if (typeof value === 'number' && isRecent(value)) return '<time in milliseconds>';
  if (typeof value === 'number' && isRecent(value * 1_000)) return '<time in seconds>';
  if (typeof value === 'string' && varies(value)) return '<any string>';
  return isRecord(value) && Object.keys(value).some((key) => UUID_PATTERN.test(key)) ? '<any object>' : undefined;
}

function lengthOf(value: object): number | undefined {
  return Array.isArray(value) ? value.length : undefined;
}

export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}
