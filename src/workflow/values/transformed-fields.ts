// Finds the fields to which a schema has given another value, and those that would get the same transform twice.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { parseOnce } from './parsed-values.js';
import { isContainer, valueAt, withValueAt, type ValuePath } from './value-paths.js';

export interface TransformedField {
  readonly path: ValuePath;
  readonly before: unknown;
  readonly after: unknown;
}

export function findTransformedFields(
  before: unknown,
  after: unknown,
  path: ValuePath = [],
): readonly TransformedField[] {
  if (isContainer(before) && isContainer(after)) {
    return Object.entries(before).flatMap(([name, part]) => findTransformedFields(part, after[name], [...path, name]));
  }
  return before === after || after === undefined ? [] : [{ path, before, after }];
}

/**
 * Finds the fields of `stored` that hold the output of an earlier transform, if `schema` has the same transform and would
 * change them again. Code may move a field, so fields are matched by their values.
 */
export async function findRepeatedTransforms(
  schema: StandardSchemaV1 | undefined,
  stored: unknown,
  earlier: readonly TransformedField[],
): Promise<readonly ValuePath[]> {
  if (earlier.length === 0) return [];
  const originalByOutput = new Map(earlier.map(({ before, after }) => [after, before]));
  const changed = findTransformedFields(stored, await outputOf(schema, stored));
  const suspects = changed.filter(({ before }) => originalByOutput.has(before));
  // Of the amounts 1 and 100, the second is also the first in cents. Code that has converted both back is right.
  const inputs = new Set(earlier.map(({ before }) => before));
  if (suspects.every(({ before }) => inputs.has(before))) return [];
  const originals = suspects.map(({ path, before }) => ({ path, before: originalByOutput.get(before) }));
  const output = await outputOf(schema, withoutTransforms(stored, originals));
  return suspects.flatMap(({ path, before }) => (valueAt(output, path) === before ? [path] : []));
}

function withoutTransforms(value: unknown, fields: readonly Omit<TransformedField, 'after'>[]): unknown {
  return fields.reduce((restored, { path, before }) => withValueAt(restored, path, before), value);
}

/** Continues a sentence about a value. */
export function describeSecondTransform(path: ValuePath, remedy: string): string {
  const subject = path.length === 0 ? 'would be' : `has the field ${JSON.stringify(path.join('.'))}, which would be`;
  return `${subject} transformed twice; ${remedy}`;
}

async function outputOf(schema: StandardSchemaV1 | undefined, stored: unknown): Promise<unknown> {
  const checked = await parseOnce(schema, stored);
  return 'parsed' in checked ? checked.parsed.value : undefined;
}
