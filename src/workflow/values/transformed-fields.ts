// Finds the fields to which a schema has given another value.
import { isContainer } from './value-paths.js';

export interface TransformedField {
  /** Without the positions in arrays. */
  readonly path: string;
  readonly before: unknown;
  readonly after: unknown;
}

export function findTransformedFields(
  before: unknown,
  after: unknown,
  names: readonly string[] = [],
): readonly TransformedField[] {
  if (isContainer(before) && isContainer(after)) {
    return Object.entries(before).flatMap(([name, part]) =>
      findTransformedFields(part, after[name], Array.isArray(before) ? names : [...names, name]),
    );
  }
  return before === after || after === undefined ? [] : [{ path: names.join('.'), before, after }];
}
